//! A cluster singleton (leader election). Every node's supervisor has the leader as a child, but only one runs it. When
//! that node stops, the leader fails over to another.

use starlings::prelude::*;

struct Leader;

#[actor(name = "example.leader")]
impl Leader {
    fn init() -> Self {
        Self
    }
    #[call]
    fn whoami(&self, cx: &mut Cx<Self>) -> AnyPid {
        cx.pid().into()
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut nodes = Vec::new();
    for name in ["a@localhost", "b@localhost", "c@localhost", "d@localhost", "e@localhost"] {
        let node = start(name, &nodes).await?;
        let leader = spec::<Leader>(()).cluster_name("leader");
        Supervisor::one_for_one().child(leader).start(&node).await?;
        nodes.push(node);
    }
    let client = start("client@localhost", &nodes).await?;
    while !nodes.is_empty() {
        let leader = client.names().get::<Leader>("leader").whoami().await?;
        println!("{leader} leads {} nodes", nodes.len());
        let end = client.monitor(&leader);
        let its_node = nodes.extract_if(.., |node| node.name() == leader.node()).next();
        its_node.ok_or("the leader's node is unknown")?.shutdown().await;
        println!("{} has exited", end.await.pid);
    }
    Ok(())
}

/// Starts a node and connects it to the others, so that it knows their cluster names.
async fn start(name: &str, others: &[Node]) -> Result<Node, Box<dyn std::error::Error>> {
    let node = Node::builder(name).listen("127.0.0.1:0").cookie("example cookie").start().await?;
    for other in others {
        node.connect_to(other.name()).at(other.address().ok_or("not listening")?).await?;
    }
    Ok(node)
}
