//! An owner boots although its child cannot start, and removes that child, as in 0.1.5.

use std::time::Duration;

use starlings::prelude::*;

struct Device;

#[actor]
impl Device {
    fn init() -> Result<Self, &'static str> {
        Err("unreachable")
    }
}

struct Gateway(Ref<Device>);

#[actor]
impl Gateway {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, starlings::supervision::StartChildError> {
        cx.children_intensity(100, Duration::from_secs(5));
        let backoff =
            starlings::supervision::Backoff::new(Duration::from_secs(1), Duration::from_secs(10));
        Ok(Self(cx.child::<Device>((), |child| child.backoff(backoff).may_start_pending()).await?))
    }

    #[call]
    async fn remove(&mut self, cx: &mut Cx<Self>) -> Pid<Supervisor> {
        cx.stop_child(&self.0).await;
        cx.supervisor_of_children()
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("gateway@localhost").start().await?;
    let children = node.spawn::<Gateway>(()).await?.remove().await?;
    assert_eq!(children.count_children().await?.specs, 0);
    node.shutdown().await;
    Ok(())
}
