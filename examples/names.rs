//! Cluster names: register an actor under a name, and find it from any node.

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
    a.names().claim("leader", &first).await?;
    // Once they are connected, each node knows the other's names.
    b.connect_to(a.name()).at(a.address().ok_or("a is not listening")?).await?;
    let leader = b.names().get::<Leader>("leader");
    println!("{} finds {}", b.name(), leader.pid().await?);

    let second = b.spawn::<Leader>(()).await?;
    let taken = b.names().claim("leader", &second).await;
    println!("a second owner is refused: {}", taken.err().ok_or("not refused")?);

    // A pid always refers to the same actor, whereas a name refers to its current owner.
    println!("the leader is {}", leader.whoami().await?);
    let end = b.monitor(&first);
    a.kill(&first);
    end.await;
    // Once a node has seen the owner exit, the name is free on that node.
    b.names().claim("leader", &second).await?;
    println!("the leader is {}", leader.whoami().await?);

    // Use `find_or_start` for an actor that any caller may start, but that should run only once.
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
