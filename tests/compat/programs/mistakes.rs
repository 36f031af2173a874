//! The problems that 0.1.7 reports for an event without a handler, and for a state that is lost through a link.

use std::time::Duration;

use starlings::inspection::{Cell, Query};
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::until;

struct Helper;

#[actor(name = "compat.mistakes.helper")]
impl Helper {
    fn init() -> Self {
        Self
    }
}

struct Owner;

#[actor(name = "compat.mistakes.owner")]
impl Owner {
    fn init() -> Self {
        Self
    }

    /// The actor has no handler for the `Down`.
    #[call]
    fn watch(&self, helper: Pid<Helper>, cx: &mut Cx<Self>) {
        cx.monitor(&helper);
    }

    #[call]
    async fn hire(&self, place: NodeId, cx: &mut Cx<Self>) {
        cx.node().on(&place).spawn::<Helper>(()).from(cx).linked().await.unwrap();
    }
}

async fn is_reported(node: &Node, kind: &str) -> bool {
    let problems = node.report(node.name(), Query::new("problems").filter(kind)).await.unwrap();
    problems.cell(0, "about") == Some(&Cell::from("compat.mistakes.owner"))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let network = MemoryNetwork::default();
    let start = |name: &str| {
        let builder = Node::builder(&format!("{name}@compat")).cookie("mistakes");
        builder
            .spawnable::<Helper>()
            .pipe(network.pipe(name))
            .listen(format!("memory:{name}"))
            .start()
    };
    let (a, b) = (start("a").await?, start("b").await?);
    a.connect(b.name(), b.address().as_deref()).await?;
    let owner = a.spawn::<Owner>(()).cluster_name("owner").await?;

    let helper = a.spawn::<Helper>(()).await?;
    owner.watch(helper.clone()).await?;
    a.kill(&helper);
    until(Duration::from_secs(60), async || is_reported(&a, "UnhandledEvent").await).await?;

    owner.hire(b.name().clone()).await?;
    b.shutdown().await;
    until(Duration::from_secs(60), async || is_reported(&a, "StateLostThroughLink").await).await?;

    a.shutdown().await;
    Ok(())
}
