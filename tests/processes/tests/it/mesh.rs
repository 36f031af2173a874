//! The full mesh: nodes learn of each other through their peers, over loopback TCP or a network that can be partitioned.

use starlings::nodes::{AutoConnect, ConnectError};
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::{NodeBuilder, NodeId, until};
use starlings_fixtures::tcp::start;
use starlings_fixtures::{COOKIE, DEADLINE, Idle, connect, free_address, memory};

fn builder(name: &str) -> NodeBuilder {
    Node::builder(name).cookie(COOKIE).port_mapper(None)
}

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
    memory::builder(network, name).start().await.unwrap()
}

/// Goal: a node that connects to any one node of a cluster becomes connected to all, regardless of which side dials.
// promise: node.mesh: A node that connects to one node of a cluster is soon connected to all of them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_connects_with_one_is_connected_with_all() {
    let (a, b, c) =
        (start("a@localhost").await, start("b@localhost").await, start("c@localhost").await);
    connect(&a, &b).await;
    connect(&c, &b).await;
    meshed(&[&a, &b, &c]).await;
    let d = start("d@localhost").await;
    connect(&a, &d).await;
    meshed(&[&a, &b, &c, &d]).await;
    // One connection merges two clusters.
    let (e, f) = (start("e@localhost").await, start("f@localhost").await);
    connect(&e, &f).await;
    connect(&f, &c).await;
    meshed(&[&a, &b, &c, &d, &e, &f]).await;
}

/// Sequence: a session breaks as soon as it is up, before either node has announced its address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_that_breaks_at_once_is_made_again() {
    for _ in 0..20 {
        let network = MemoryNetwork::default();
        let (a, b) = (start_in(&network, "a").await, start_in(&network, "b").await);
        let mut events = a.node_events();
        connect(&a, &b).await;
        network.cut("a", "b");
        let is_lost = async { while !matches!(events.recv().await, Ok(NodeEvent::Down { .. })) {} };
        tokio::time::timeout(DEADLINE, is_lost).await.unwrap();
        meshed(&[&a, &b]).await;
    }
}

/// Goal: names are also replicated to nodes that were found through the mesh.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn names_reach_nodes_that_were_met_through_another() {
    let (a, b, c) =
        (start("a@localhost").await, start("b@localhost").await, start("c@localhost").await);
    connect(&a, &b).await;
    connect(&c, &b).await;
    let idle = a.spawn::<Idle>(()).await.unwrap();
    a.names().claim("boss", idle.any()).without_waiting().unwrap();
    until(DEADLINE, async || c.names().whereis("boss").is_some()).await.unwrap();
    b.shutdown().await;
    meshed(&[&a, &c]).await;
    assert_eq!(c.names().whereis("boss").as_ref(), Some(idle.any()));
}

/// Goal: a node that does not listen dials the nodes that join later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_does_not_listen_dials_those_that_come_later() {
    let (b, c) = (start("b@localhost").await, start("c@localhost").await);
    let a = builder("a@localhost").start().await.unwrap();
    connect(&a, &b).await;
    connect(&c, &b).await;
    meshed(&[&a, &b, &c]).await;
}

/// Goal: a node that listens on a wildcard address announces its advertised address instead.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_behind_a_wildcard_address_is_found_where_it_says() {
    let (b, c) = (start("b@localhost").await, start("c@localhost").await);
    let port = free_address().port();
    let a = builder("a@localhost").listen(format!("0.0.0.0:{port}"));
    let a = a.advertise(format!("localhost:{port}")).start().await.unwrap();
    connect(&a, &b).await;
    meshed(&[&a, &b]).await;
    connect(&c, &b).await;
    meshed(&[&a, &b, &c]).await;
}

/// Goal: some nodes stay out of the mesh: hidden nodes, and those that opt out, restrict automatic connections or close
/// idle sessions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_stay_apart_are_left_alone() {
    let (a, b) = (start("a@localhost").await, start("b@localhost").await);
    connect(&a, &b).await;
    let apart = [
        builder("h@localhost").hidden(),
        builder("i@localhost").full_mesh(false),
        builder("j@localhost").auto_connect(AutoConnect::Never),
        builder("l@localhost").auto_connect(AutoConnect::Once),
        builder("k@localhost").close_idle(DEADLINE),
    ];
    let mut kept = Vec::new();
    for builder in apart {
        let node = builder.listen("127.0.0.1:0").start().await.unwrap();
        connect(&node, &b).await;
        kept.push(node);
    }
    // A node that joins later learns of all members of the mesh.
    let c = start("c@localhost").await;
    connect(&c, &b).await;
    sees(&a, |found| found.contains(c.name())).await;
    sees(&c, |found| found.contains(a.name())).await;
    // Any announcement of the other nodes would have come before that of `c`.
    assert_eq!(a.nodes(), [b.name().clone(), c.name().clone()]);
    assert_eq!(c.nodes(), [a.name().clone(), b.name().clone()]);
    for node in kept {
        let (visible, hidden) = (node.nodes(), node.hidden_nodes());
        assert_eq!([visible, hidden].concat(), [b.name().clone()], "{}", node.name());
    }
}

/// Goal: a node without automatic connections joins the mesh if it sets `full_mesh(true)`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_asks_for_the_mesh_is_part_of_it() {
    let (b, c) = (start("b@localhost").await, start("c@localhost").await);
    let a = builder("a@localhost").auto_connect(AutoConnect::Never).full_mesh(true);
    let a = a.listen("127.0.0.1:0").start().await.unwrap();
    connect(&a, &b).await;
    connect(&c, &b).await;
    meshed(&[&a, &b, &c]).await;
}

/// Goal: a node that refuses one peer still connects to all others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_not_allowed_is_left_out_by_that_one_alone() {
    let (b, c) = (start("b@localhost").await, start("c@localhost").await);
    let a = builder("a@localhost").allow_peers(|peer| peer.name() != "c");
    let a = a.listen("127.0.0.1:0").start().await.unwrap();
    connect(&a, &b).await;
    connect(&c, &b).await;
    // The last node learns of both `a` and `c`, and no announcements follow.
    let d = start("d@localhost").await;
    connect(&d, &b).await;
    sees(&d, |found| found.len() == 3).await;
    sees(&a, |found| found == [b.name().clone(), d.name().clone()]).await;
    sees(&c, |found| found == [b.name().clone(), d.name().clone()]).await;
    let refused = a.connect(c.name(), c.address().as_deref()).await;
    assert_eq!(refused, Err(ConnectError::NotAllowed(c.name().clone())));
}

/// Goal: the minimum number of `connect` calls is enough to form a mesh of twenty nodes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn twenty_nodes_that_connect_in_a_row_are_one_mesh() {
    let network = MemoryNetwork::default();
    let mut nodes: Vec<Node> = Vec::new();
    for index in 0..20 {
        let node = start_in(&network, &format!("n{index}")).await;
        if let Some(before) = nodes.last() {
            connect(&node, before).await;
        }
        nodes.push(node);
    }
    meshed(&nodes.iter().collect::<Vec<_>>()).await;
}
