//! Nodes in a simulated [`World`]. As in [`crate::network`], the test chooses which nodes are connected.

use starlings::prelude::*;
use starlings::{NodeBuilder, StartNodeError};
use starlings_testing::World;
pub(crate) use starlings_tests::simulate;

use crate::network::connect;

/// Starts the node `NAME@h`, which does not connect to any running node by itself.
pub(crate) async fn start(world: &World, name: &str) -> Node {
    start_with(world, name, |builder| builder).await
}

/// Like [`start`], with further settings.
pub(crate) async fn start_with(
    world: &World,
    name: &str,
    configure: impl Fn(NodeBuilder) -> NodeBuilder + 'static,
) -> Node {
    let others = world.nodes();
    let startup = async move |builder: NodeBuilder| {
        let node = configure(builder.full_mesh(false)).start().await?;
        // A world keeps each node connected to the earlier ones. This cancels that before the first dial.
        for other in &others {
            assert!(!node.disconnect(other.name()), "the nodes have already met");
        }
        Ok::<_, StartNodeError>(node)
    };
    let [node] = world.start([&format!("{name}@h")], startup).await.unwrap();
    node
}

/// Starts nodes, and connects each with all others.
pub(crate) async fn cluster<const N: usize>(world: &World, names: [&str; N]) -> [Node; N] {
    let mut nodes = Vec::new();
    for name in names {
        let node = start(world, name).await;
        for other in &nodes {
            connect(&node, other).await;
        }
        nodes.push(node);
    }
    nodes.try_into().unwrap()
}

/// Partitions two nodes until [`World::heal`], and breaks their connections so that both notice at once.
pub(crate) fn sever(world: &World, one: &Node, other: &Node) {
    world.partition(&[one], &[other]);
    world.reset(one, other);
}
