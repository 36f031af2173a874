//! A node for local actors starts in one line.

use starlings::prelude::*;
use starlings_fixtures::secs;

struct Device;

#[actor]
impl Device {
    fn init() -> Self {
        Self
    }

    #[call]
    fn ping(&self) {}
}

struct Gateway(Ref<Device>);

#[actor]
impl Gateway {
    async fn init(cx: &mut Cx<Self>) -> anyhow::Result<Self> {
        cx.children_intensity(100, secs(5));
        Ok(Self(cx.child::<Device>((), ChildSpec::may_start_pending).await?))
    }

    #[call]
    fn device(&self) -> Ref<Device> {
        self.0.clone()
    }

    #[call]
    async fn remove(&mut self, cx: &mut Cx<Self>) {
        cx.stop_child(&self.0).await;
    }

    #[call]
    async fn count(&mut self, cx: &mut Cx<Self>) -> usize {
        cx.supervisor_of_children().which_children().await.unwrap().len()
    }
}

#[tokio::test(start_paused = true)]
async fn local_nodes_are_separate_and_their_actors_outlive_the_handle() {
    let start = async || Node::local().await.unwrap().spawn::<Device>(()).await.unwrap();
    let (one, other) = (start().await, start().await);
    assert_ne!(one.any().node(), other.any().node());
    tokio::time::sleep(secs(1)).await;
    one.ping().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_owner_controls_its_children() {
    let node = Node::local().await.unwrap();
    let gateway = node.spawn::<Gateway>(()).await.unwrap();
    let device = gateway.device().await.unwrap();
    for _ in 0..10 {
        let instance = device.pid().await.unwrap();
        node.kill(&instance);
        node.monitor(&instance).await;
        device.ping().await.unwrap();
    }

    assert_eq!(gateway.count().await, Ok(1));
    gateway.remove().await.unwrap();
    assert_eq!(gateway.count().await, Ok(0));
    device.ping().await.unwrap_err();
    assert!(node.is_alive(gateway.any()));
}
