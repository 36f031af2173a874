//! A second process with the name of a connected node, over loopback TCP.

use starlings::prelude::*;
use starlings_fixtures::tcp;

// promise: node.replaced-why: When two processes use one node name, the process that started earlier loses its sessions,
// and `DownReason::is_replaced` tells it why.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_that_a_later_one_replaces_learns_why() {
    let peer = tcp::start("peer@localhost").await;
    let (first, second) = (tcp::start("twin@localhost").await, tcp::start("twin@localhost").await);
    first.connect(peer.name(), peer.address().as_deref()).await.unwrap();
    let mut events = first.node_events();

    second.connect(peer.name(), peer.address().as_deref()).await.unwrap();
    let Ok(NodeEvent::Down { reason, .. }) = events.recv().await else {
        panic!("expected `NodeEvent::Down`")
    };
    assert!(reason.is_replaced(), "{reason}");
}
