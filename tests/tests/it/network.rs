//! In-process nodes on a network that a test can partition. They connect only when the test tells them to.

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::{NodeBuilder, until};

use crate::shell::DEADLINE;

/// The node `NAME@h`.
pub(crate) fn node(network: &MemoryNetwork, name: &str) -> NodeBuilder {
    let builder = Node::builder(&format!("{name}@h")).cookie("it");
    builder.listen(format!("memory:{name}")).pipe(network.pipe(name))
}

/// Starts a node that does not join a mesh by itself.
pub(crate) async fn start(network: &MemoryNetwork, name: &str) -> Node {
    node(network, name).full_mesh(false).start().await.unwrap()
}

pub(crate) async fn connect(from: &Node, to: &Node) {
    from.connect(to.name(), to.address().as_deref()).await.unwrap();
}

/// Starts fully connected nodes.
pub(crate) async fn cluster<const N: usize>(
    network: &MemoryNetwork,
    names: [&str; N],
) -> [Node; N] {
    let mut nodes = Vec::new();
    for name in names {
        let node = start(network, name).await;
        for other in &nodes {
            connect(&node, other).await;
        }
        nodes.push(node);
    }
    nodes.try_into().unwrap()
}

/// Waits until `holds` is true on each of these nodes.
#[track_caller]
pub(crate) fn on_all(nodes: &[Node], holds: impl Fn(&Node) -> bool) -> impl Future<Output = ()> {
    let held = until(DEADLINE, async move || nodes.iter().all(&holds));
    async move { held.await.unwrap() }
}
