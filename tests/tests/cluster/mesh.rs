//! The full mesh after partitions and disconnections.

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::{NodeId, until};
use starlings_fixtures::{DEADLINE, connect, paused};

/// Waits until each of these nodes is connected to all the others, and to no other node.
async fn meshed(nodes: &[&Node]) {
    for node in nodes {
        let others = nodes.iter().filter(|other| other.name() != node.name());
        let mut others: Vec<_> = others.map(|other| other.name().clone()).collect();
        others.sort();
        sees(node, |found| found == others).await;
    }
}

/// Waits until the list of a node's peers satisfies `is_met`.
async fn sees(node: &Node, is_met: impl Fn(&[NodeId]) -> bool) {
    let waited = until(DEADLINE, async || is_met(&node.nodes())).await;
    assert!(waited.is_ok(), "{} is connected to {:?}", node.name(), node.nodes());
}

/// A node at `memory:NAME`.
async fn start_in(network: &MemoryNetwork, name: &str) -> Node {
    paused::builder(network, name).start().await.unwrap()
}

/// Goal: the mesh recovers from a partition without any traffic from the program.
// promise: node.heal
#[tokio::test(start_paused = true)]
async fn a_mesh_that_was_parted_is_whole_again_by_itself() {
    let network = MemoryNetwork::default();
    let (a, b) = (start_in(&network, "a").await, start_in(&network, "b").await);
    let (c, d) = (start_in(&network, "c").await, start_in(&network, "d").await);
    connect(&a, &b).await;
    connect(&b, &c).await;
    connect(&c, &d).await;
    meshed(&[&a, &b, &c, &d]).await;
    let across = [("a", "c"), ("a", "d"), ("b", "c"), ("b", "d")];
    across.iter().for_each(|(one, other)| network.part(one, other));
    meshed(&[&a, &b]).await;
    meshed(&[&c, &d]).await;
    across.iter().for_each(|(one, other)| network.heal(one, other));
    meshed(&[&a, &b, &c, &d]).await;
}

/// Goal: two nodes that were explicitly disconnected stay apart, although their peers announce them to each other.
// promise: node.disconnected: The mesh does not reconnect nodes that the program has disconnected.
#[tokio::test(start_paused = true)]
async fn an_explicitly_disconnected_node_is_not_connected_by_the_mesh() {
    let network = MemoryNetwork::default();
    let (a, b) = (start_in(&network, "a").await, start_in(&network, "b").await);
    let c = start_in(&network, "c").await;
    connect(&a, &b).await;
    connect(&b, &c).await;
    meshed(&[&a, &b, &c]).await;
    assert!(a.disconnect(b.name()));
    sees(&a, |found| found == [c.name().clone()]).await;
    sees(&b, |found| found == [c.name().clone()]).await;
    // Both reconnect to `c`, which announces them to each other.
    network.cut("a", "c");
    network.cut("b", "c");
    let d = start_in(&network, "d").await;
    connect(&d, &c).await;
    let others = [c.name().clone(), d.name().clone()];
    sees(&a, |found| found == others).await;
    sees(&b, |found| found == others).await;
    connect(&b, &a).await;
    meshed(&[&a, &b, &c, &d]).await;
}
