//! Cluster names: one actor under one name, found from every node.

use starlings::prelude::*;

struct Leader;

#[actor(name = "example.leader")]
impl Leader {
    fn init() -> Self {
        Self
    }
    #[call]
    fn whoami(&self, cx: &mut Cx<Self>) -> String {
        format!("{} on {}", cx.pid(), cx.node().name())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (a, b) = (start("a@localhost").await?, start("b@localhost").await?);
    let first = a.spawn::<Leader>(()).await?;
    a.names().register("leader", &first)?;
    // After this, each node knows the names of the other.
    b.connect(a.name(), a.address().as_deref()).await?;
    println!("{} finds {}", b.name(), b.names().find::<Leader>("leader").ok_or("nobody")?);

    let second = b.spawn::<Leader>(()).await?;
    let taken = b.names().register("leader", &second);
    println!("a second one is refused: {}", taken.err().ok_or("it was not")?);

    // A pid belongs to one actor. A name leads to whoever has it.
    let leader = b.names().get::<Leader>("leader");
    println!("the leader is {}", leader.whoami().await?);
    let end = b.monitor(&first);
    a.kill(&first);
    end.await;
    // On a node that knows of the end, the name is free.
    b.names().register("leader", &second)?;
    println!("the leader is {}", leader.whoami().await?);

    // For what anybody may start, and only one shall run.
    let started = b.names().find_or_start("deputy", b.spawn::<Leader>(())).await?;
    let found = b.names().find_or_start("deputy", b.spawn::<Leader>(())).await?;
    assert_eq!(started, found);
    a.shutdown().await;
    b.shutdown().await;
    Ok(())
}

async fn start(name: &str) -> Result<Node, starlings::StartNodeError> {
    Node::builder(name).listen("127.0.0.1:0").cookie("example cookie").start().await
}
