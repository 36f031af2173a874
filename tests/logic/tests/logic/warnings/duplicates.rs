//! Processes that have the same node name, and addresses that only seem to belong to one.

use starlings::nodes::{NodeBuilder, NotWorkingKind};
use starlings::pipe::{MemoryNetwork, Pipe as _};
use starlings::prelude::*;
use starlings_fixtures::{paused, secs};
use tokio::io::{copy_bidirectional, join};
use tokio::time::{sleep, timeout};

use super::Warnings;

/// A shorter one would cause a warning.
const COOKIE: &str = "the cookie of these replicas";

const LATER: &str = "a process that started later";

/// Configures `shop@h` at the address `memory:PLACE`.
fn replica(network: &MemoryNetwork, place: &str) -> NodeBuilder {
    let builder = Node::builder("shop@h").cookie(COOKIE).port_mapper(None).without_own_threads();
    builder.pipe(network.pipe(place)).listen(format!("memory:{place}"))
}

async fn start(network: &MemoryNetwork, place: &str, hosts: &str) -> Node {
    replica(network, place).discover(format!("hosts:{hosts}")).start().await.unwrap()
}

async fn works(node: &Node) -> bool {
    starlings::until(secs(3), async || node.check_working().is_ok()).await.is_ok()
}

fn has_problem(node: &Node) -> bool {
    node.problems().iter().any(|problem| problem.kind == "DuplicateNodeName")
}

#[tokio::test(start_paused = true)]
async fn of_replicas_that_start_together_only_the_latest_running_one_works() {
    for hosts in ["memory:a,memory:b,memory:c", "shop@h=memory:a,shop@h=memory:b,shop@h=memory:c"] {
        let network = MemoryNetwork::default();
        let a = start(&network, "a", hosts).await;
        let b = start(&network, "b", hosts).await;
        let c = start(&network, "c", hosts).await;
        sleep(secs(2)).await;
        assert_eq!([works(&a).await, works(&b).await, works(&c).await], [false, false, true]);
        let why = b.check_working().unwrap_err();
        assert_eq!(why.kind(), NotWorkingKind::Refused);
        assert!(why.to_string().contains("started later answers at memory:c"), "{why}");

        c.shutdown().await;
        assert_eq!([works(&a).await, works(&b).await], [false, true]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_common_peer_does_not_let_the_earlier_process_work() {
    let network = MemoryNetwork::default();
    let _peer = paused::builder(&network, "peer").cookie(COOKIE).start().await.unwrap();
    let earlier = start(&network, "a", "memory:peer,memory:b").await;
    let _later = replica(&network, "b").start().await.unwrap();
    sleep(secs(2)).await;
    assert_eq!(earlier.nodes().len(), 1);
    assert!(!works(&earlier).await);
}

/// In the first case, only the earlier process sends probes. In the second, only the later one does.
#[tokio::test(start_paused = true)]
async fn a_working_node_keeps_working_and_reports_a_later_process() {
    for (of_earlier, of_later) in [("shop@h=memory:b", "memory:b"), ("memory:a", "memory:a")] {
        let (network, warnings) = (MemoryNetwork::default(), Warnings::listen());
        let earlier = start(&network, "a", of_earlier).await;
        assert!(works(&earlier).await);
        let later = start(&network, "b", of_later).await;
        assert!(works(&later).await);

        sleep(secs(40)).await;
        assert!(works(&earlier).await && has_problem(&earlier) && !has_problem(&later));
        assert!(warnings.only("").contains("ERROR") && warnings.only(LATER).contains("shop@h"));
    }
}

#[tokio::test(start_paused = true)]
async fn the_later_process_warns_if_the_earlier_one_keeps_running() {
    let (network, warnings) = (MemoryNetwork::default(), Warnings::listen());
    let _earlier = replica(&network, "a").start().await.unwrap();
    let _later = start(&network, "b", "memory:a").await;
    sleep(secs(600)).await;
    assert!(warnings.only("an earlier process").contains("memory:a"));
}

#[tokio::test(start_paused = true)]
async fn a_probe_without_the_cookie_causes_no_error() {
    let network = MemoryNetwork::default();
    let earlier = replica(&network, "a").start().await.unwrap();
    let later = replica(&network, "b").cookie("the cookie of another cluster");
    let _later = later.discover("hosts:memory:a").start().await.unwrap();
    sleep(secs(5)).await;
    assert!(works(&earlier).await && !has_problem(&earlier));
}

#[tokio::test(start_paused = true)]
async fn a_replacement_starts_quietly_beside_a_predecessor_that_is_stopping() {
    let (network, warnings) = (MemoryNetwork::default(), Warnings::listen());
    let old = start(&network, "a", "memory:a,shop@h=memory:b").await;
    assert!(works(&old).await);
    // The runner does this at the signal.
    old.limit_shutdown(secs(30));
    let new = start(&network, "b", "memory:a,memory:b").await;
    assert!(works(&new).await);

    sleep(secs(20)).await;
    old.shutdown().await;
    sleep(secs(600)).await;
    assert_eq!(warnings.containing(""), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_stale_address_under_this_nodes_name_is_ignored() {
    let (network, warnings) = (MemoryNetwork::default(), Warnings::listen());
    network.swallow("frozen");
    let _other = paused::builder(&network, "reused").cookie(COOKIE).start().await.unwrap();
    let hosts = "shop@h=memory:gone,shop@h=memory:frozen,shop@h=memory:reused";
    let node = start(&network, "a", hosts).await;
    timeout(secs(1), node.ready()).await.unwrap();
    assert!(works(&node).await);

    sleep(secs(600)).await;
    assert!(node.nodes().is_empty());
    assert_eq!(warnings.containing(""), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_node_recognizes_itself_behind_a_proxy() {
    let (network, warnings) = (MemoryNetwork::default(), Warnings::listen());
    let pipe = network.pipe("proxy");
    let proxy = pipe.listen("memory:proxy").await.unwrap();
    let node = start(&network, "a", "memory:proxy").await;
    let near = proxy.accept().await.unwrap();
    let far = pipe.dial("memory:a").await.unwrap();
    let _ =
        copy_bidirectional(&mut join(near.read, near.write), &mut join(far.read, far.write)).await;

    assert!(works(&node).await);
    assert!(timeout(secs(600), proxy.accept()).await.is_err(), "one probe is enough");
    assert_eq!(warnings.containing(""), [""; 0]);
}
