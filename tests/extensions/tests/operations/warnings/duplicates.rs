//! Processes that have the same node name, and addresses that only seem to belong to one.

use starlings::nodes::{NodeBuilder, NotWorkingKind};
use starlings::pipe::{MemoryNetwork, Pipe as _};
use starlings::prelude::*;
use starlings_fixtures::{paused, secs};
use starlings_runtime::internal::builder::NodeForBuilder;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional, join};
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
        assert!(why.to_string().contains("its own host name"), "{why}");
        assert!(why.to_string().contains("its clock is behind"), "{why}");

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

/// Both probe each other. The first pair has no common cookie, and the others are at neighbouring steps of a rotation.
#[tokio::test(start_paused = true)]
async fn only_a_process_with_a_common_cookie_is_a_duplicate() {
    const NEW: &str = "the next cookie of these replicas";
    for (of_earlier, of_later, is_duplicate) in [
        (&[COOKIE][..], &[NEW][..], false),
        (&[COOKIE], &[COOKIE, NEW], true),
        (&[COOKIE, NEW], &[NEW, COOKIE], true),
        (&[NEW, COOKIE], &[NEW], true),
        (&[COOKIE], &[NEW, COOKIE], true),
    ] {
        let network = MemoryNetwork::default();
        let builder = |place, cookies: &[&'static str]| {
            let builder = Node::builder("shop@h").cookies(cookies.to_vec()).port_mapper(None);
            let builder = builder.without_own_threads().pipe(network.pipe(place));
            builder.listen(format!("memory:{place}")).discover("hosts:memory:a,memory:b")
        };
        let earlier = builder("a", of_earlier).start().await.unwrap();
        let later = builder("b", of_later).start().await.unwrap();
        sleep(secs(5)).await;
        assert_eq!([!works(&earlier).await, has_problem(&earlier)], [is_duplicate; 2]);
        assert!(works(&later).await && !has_problem(&later));
    }
}

/// A tag fills half of a nonce, and leaves zeros in the rest. The handshake's nonces are random throughout.
#[tokio::test(start_paused = true)]
async fn neither_a_first_hello_nor_the_answer_to_another_cookie_has_a_tag() {
    let network = MemoryNetwork::default();
    let pipe = network.pipe("proxy");
    let proxy = pipe.listen("memory:proxy").await.unwrap();
    let _node = replica(&network, "a").start().await.unwrap();
    let other = replica(&network, "b").cookie("the cookie of another cluster");
    let _other = other.discover("hosts:memory:proxy").starting().start().await.unwrap();

    let mut tags = Vec::new();
    for _ in 0..2 {
        let mut near = proxy.accept().await.unwrap();
        let mut far = pipe.dial("memory:a").await.unwrap();
        for (read, write) in [(&mut near.read, &mut far.write), (&mut far.read, &mut near.write)] {
            let length = read.read_u32_le().await.unwrap();
            let mut message = vec![0; usize::try_from(length).unwrap()];
            read.read_exact(&mut message).await.unwrap();
            tags.push(message.ends_with(&[0; 16]));
            write.write_all(&[&length.to_le_bytes()[..], &message].concat()).await.unwrap();
            write.shutdown().await.unwrap();
        }
    }
    assert_eq!(tags, [false, false, true, false]);
}

#[tokio::test(start_paused = true)]
async fn a_hidden_node_is_no_duplicate() {
    for is_tool_later in [true, false] {
        let network = MemoryNetwork::default();
        let builder = |place, is_hidden| {
            let builder = replica(&network, place).discover("hosts:memory:a,memory:b");
            if is_hidden { builder.hidden() } else { builder }
        };
        let earlier = builder("a", !is_tool_later).start().await.unwrap();
        let later = builder("b", is_tool_later).start().await.unwrap();
        starlings::internal::shell::node_at(&later, "memory:a").await.unwrap();
        sleep(secs(5)).await;
        assert!(works(&earlier).await && !has_problem(&earlier));
    }
}

#[tokio::test(start_paused = true)]
async fn the_probes_of_a_duplicate_are_not_counted_as_refused_connections() {
    let network = MemoryNetwork::default();
    let earlier = start(&network, "a", "memory:a,memory:b").await;
    let later = start(&network, "b", "memory:a,memory:b").await;
    sleep(secs(60)).await;
    assert!(has_problem(&earlier));
    for node in [earlier, later] {
        assert_eq!(node.counters().read().refused_connections, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_replacement_starts_quietly_beside_a_predecessor_that_is_stopping() {
    let (network, warnings) = (MemoryNetwork::default(), Warnings::listen());
    let old = start(&network, "a", "memory:a,shop@h=memory:b").await;
    assert!(works(&old).await);
    // The runner does this at the signal.
    old.limit_shutdown(secs(300));
    let new = start(&network, "b", "memory:a,memory:b").await;
    assert!(works(&new).await);

    sleep(secs(180)).await;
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
    let node =
        replica(&network, "a").discover("hosts:memory:proxy").starting().start().await.unwrap();
    let near = proxy.accept().await.unwrap();
    let far = pipe.dial("memory:a").await.unwrap();
    let _ =
        copy_bidirectional(&mut join(near.read, near.write), &mut join(far.read, far.write)).await;

    assert!(works(&node).await);
    assert!(timeout(secs(600), proxy.accept()).await.is_err(), "one probe is enough");
    assert_eq!(warnings.containing(""), [""; 0]);
}
