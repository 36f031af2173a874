//! Tests of which nodes are dialled, when, and whether they are reconnected.

use std::time::Duration;

use starlings_runtime::{Backoff, ConnectError, DownReason, NodeId};
use tokio::time::{Instant, timeout};

use crate::AutoConnect;
use crate::dial;
use crate::hub::MESH_DIALS_MAX;
use crate::keep::keep;
use crate::pipe::MemoryNetwork;
use crate::proto::book::ANSWER_MAX;
use crate::testing::{DEADLINE, Event, Net, Node, test_on_each_net};
use crate::transport::AllowPeers;

fn backoff() -> Backoff {
    Backoff::new(Duration::from_millis(1), Duration::from_millis(20))
}

/// Makes `a` stay connected to `b`.
fn stay(a: &Node, b: &Node) {
    a.hub.book(|book| book.give(&b.id(), b.address.clone()));
    assert!(a.hub.keep(&b.id()));
    a.hub.spawn("keep", Box::pin(keep(a.hub.clone(), b.id(), backoff())));
}

fn ups(node: &Node) -> usize {
    node.events().iter().filter(|event| matches!(event, Event::Up(_))).count()
}

test_on_each_net!(kept_peer_is_connected_again_until_it_is_disconnected_from);
async fn kept_peer_is_connected_again_until_it_is_disconnected_from(net: Net) {
    let a = Node::start(&net, "a").await;
    let b = Node::start(&net, "b").await;
    stay(&a, &b);
    assert!(!a.hub.keep(&b.id()), "once");
    for round in 1..=3 {
        for end in [&b, &a] {
            end.sees("the session", |events| {
                events.iter().filter(|event| matches!(event, Event::Up(_))).count() == round
            })
            .await;
        }
        if round < 3 {
            assert!(b.disconnect(&a), "the peer closes the session");
        }
    }
    assert!(a.disconnect(&b), "this node closes the session");
    a.sees_down(&b, DownReason::Disconnected).await;
    assert!(!a.hub.book(|book| book.is_kept(&b.id())));
    a.connect(&b).await.unwrap();
    assert_eq!(ups(&a), 4, "the node reconnects only on request");
}

/// Method: virtual time; the peer starts a minute later.
// promise: node.kept
#[tokio::test(start_paused = true)]
async fn peer_that_is_not_there_yet_is_dialled_until_it_is() {
    let net = Net::memory();
    let a = Node::start(&net, "a").await;
    let b: NodeId = "b@h".parse().unwrap();
    a.hub.book(|book| book.give(&b, "memory:b".to_owned()));
    assert!(a.hub.keep(&b));
    a.hub.spawn("keep", Box::pin(keep(a.hub.clone(), b, backoff())));
    tokio::time::advance(Duration::from_secs(60)).await;
    let b = Node::start(&net, "b").await;
    a.sees_up(&b).await;
    assert_eq!(ups(&a), 1);
}

/// Sequence: a node hangs, and its session is lost. An actor then monitors an actor of that node, or sends to
/// it, again and again.
/// Method: virtual time.
#[tokio::test(start_paused = true)]
async fn a_send_to_a_node_that_was_found_silent_fails_soon() {
    let network = MemoryNetwork::default();
    let net = Net::Memory(network.clone());
    let a = Node::start(&net, "a").await;
    let b = Node::start(&net, "b").await;
    a.connect(&b).await.unwrap();
    let reach = async || {
        let start = Instant::now();
        let reached = timeout(DEADLINE, dial::reach(a.hub.clone(), b.id())).await.unwrap();
        (reached, start.elapsed())
    };
    network.swallow("b");
    network.silence("a", "b");
    a.sees_down(&b, DownReason::HeartbeatTimeout).await;
    for _ in 0..100 {
        let (reached, waited) = reach().await;
        assert_eq!(reached, Err(ConnectError::Timeout(b.id())));
        assert!(waited <= ANSWER_MAX + Duration::from_millis(1), "{waited:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    // An explicit connect by the program gets the full timeout.
    let start = Instant::now();
    assert_eq!(a.connect(&b).await, Err(ConnectError::Timeout(b.id())));
    assert!(start.elapsed() > ANSWER_MAX);
    // The dial in progress may be lost; the next one is not.
    network.heal("a", "b");
    let healed = async {
        while reach().await.0.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(DEADLINE, healed).await.unwrap();
}

/// Makes `a` follow `b`, as a mesh does.
fn follow(a: &Node, b: &Node, address: Option<&str>) {
    if a.hub.book(|book| book.follow(&b.id(), address.map(ToOwned::to_owned))) {
        a.hub.spawn("keep", Box::pin(keep(a.hub.clone(), b.id(), backoff())));
    }
}

/// Goal: a lost session is re-established, but one that either end closed gracefully is not.
#[tokio::test(start_paused = true)]
async fn peer_of_the_mesh_is_connected_again_unless_it_was_left_gracefully() {
    let network = MemoryNetwork::default();
    let net = Net::Memory(network.clone());
    let a = Node::start(&net, "a").await;
    let b = Node::start(&net, "b").await;
    let sees_ups = |count| {
        let is_up = move |event: &&Event| matches!(event, Event::Up(_));
        a.sees("the session", move |events| events.iter().filter(is_up).count() == count)
    };
    follow(&a, &b, Some(&b.address));
    sees_ups(1).await;
    network.cut("a", "b");
    sees_ups(2).await;
    for (end, other) in [(&a, &b), (&b, &a)] {
        end.sees("the session", |_| end.hub.is_connected(&other.id())).await;
        assert!(end.disconnect(other));
        a.hub.wait_until_disconnected(&b.id()).await;
        assert!(!a.hub.book(|book| book.is_kept(&b.id())));
        follow(&a, &b, Some(&b.address));
        assert!(
            !a.hub.book(|book| book.is_kept(&b.id())),
            "another node's report does not make it follow the peer again"
        );
        let before = ups(&a);
        a.connect(&b).await.unwrap();
        assert_eq!(ups(&a), before + 1, "only an explicit connect reconnects them");
        follow(&a, &b, None);
        assert!(a.hub.book(|book| book.is_kept(&b.id())));
    }
    b.shut_down().await;
    a.sees_down(&b, DownReason::Shutdown).await;
    assert!(!a.hub.book(|book| book.is_kept(&b.id())));
}

/// Sequence: the program disconnects from a peer of the mesh while the dial to that peer is waiting for a permit.
#[tokio::test(start_paused = true)]
async fn peer_that_is_disconnected_before_its_turn_is_not_dialled() {
    let net = Net::memory();
    let a = Node::start(&net, "a").await;
    let b = Node::start(&net, "b").await;
    let mut turns = Vec::new();
    for _ in 0..MESH_DIALS_MAX {
        turns.push(a.hub.mesh_dial_permit().await);
    }
    assert!(a.hub.book(|book| book.follow(&b.id(), Some(b.address.clone()))));
    let kept = tokio::spawn(keep(a.hub.clone(), b.id(), backoff()));
    tokio::time::sleep(Duration::from_secs(1)).await;
    a.hub.disconnect(&b.id());
    drop(turns);
    timeout(Duration::from_secs(60), kept).await.expect("the keep task should finish").unwrap();
    assert_eq!(a.events(), []);
}

/// Goal: a dial that is in progress when the program disconnects does not connect.
#[tokio::test(start_paused = true)]
async fn peer_that_is_disconnected_while_it_is_dialled_is_not_connected() {
    let network = MemoryNetwork::default();
    let net = Net::Memory(network.clone());
    let a = Node::start(&net, "a").await;
    let b = Node::start(&net, "b").await;
    network.swallow("b");
    assert!(a.hub.book(|book| book.follow(&b.id(), Some(b.address.clone()))));
    let kept = tokio::spawn(keep(a.hub.clone(), b.id(), backoff()));
    let waits = tokio::spawn(dial::connect(a.hub.clone(), b.id(), None));
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(!a.disconnect(&b), "there is no session yet");
    assert_eq!(waits.await.unwrap(), Err(ConnectError::Disconnected(b.id())));
    network.heal("a", "b");
    kept.await.unwrap();
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(a.events(), []);
    a.connect(&b).await.unwrap();
}

/// Goal: a node stays disconnected if the program sends to it and then disconnects, before the dial is
/// polled.
#[tokio::test(start_paused = true)]
async fn peer_that_is_disconnected_before_its_dial_is_polled_is_not_connected() {
    let net = Net::memory();
    let a = Node::start(&net, "a").await;
    let b = Node::start(&net, "b").await;
    let connected = dial::connect(a.hub.clone(), b.id(), Some(b.address.clone()));
    assert!(!a.disconnect(&b));
    assert_eq!(connected.await, Err(ConnectError::Disconnected(b.id())));
    assert!(!a.hub.is_connected(&b.id()));
}

#[tokio::test(start_paused = true)]
async fn messages_connect_as_the_rules_say() {
    for (rule, before, after) in [
        (AutoConnect::Never, false, false),
        (AutoConnect::Once, true, false),
        (AutoConnect::Always, true, true),
    ] {
        let net = Net::memory();
        let a = Node::start_as(&net, "a", 1, |config, _| config.auto_connect = rule).await;
        let b = Node::start(&net, "b").await;
        assert!(!a.hub.may_connect(&b.id()), "its address is not known");
        a.hub.book(|book| book.give(&b.id(), b.address.clone()));
        assert_eq!(a.hub.may_connect(&b.id()), before, "{rule:?}");
        a.connect(&b).await.unwrap();
        b.sees_up(&a).await;
        b.disconnect(&a);
        a.sees_down(&b, DownReason::Closed).await;
        a.hub.wait_until_disconnected(&b.id()).await;
        assert_eq!(a.hub.may_connect(&b.id()), after, "{rule:?}");
        a.connect(&b).await.unwrap();
    }
}

// promise: node.peers
test_on_each_net!(peers_that_are_not_allowed_neither_get_in_nor_are_dialled);
async fn peers_that_are_not_allowed_neither_get_in_nor_are_dialled(net: Net) {
    let allows = |node: &NodeId| match node.name() {
        "panics" => panic!("a rule of the program's"),
        name => name == "friend",
    };
    let only = AllowPeers::new(allows);
    let a = Node::start_as(&net, "a", 1, |config, _| config.allow_peers = Some(only)).await;
    let friend = Node::start(&net, "friend").await;
    friend.connect(&a).await.unwrap();
    for name in ["stranger", "panics"] {
        let other = Node::start(&net, name).await;
        let refused = other.connect(&a).await;
        let Err(ConnectError::HandshakeFailed { why, .. }) = refused else {
            panic!("{refused:?}");
        };
        assert!(why.contains("not allowed"), "{why}");
        let dialled = a.connect(&other).await;
        assert_eq!(dialled, Err(ConnectError::NotAllowed(other.id())));
        assert_eq!((other.events(), ups(&a)), (vec![], 1));
    }
    a.talks_to(&friend, "undisturbed").await;
}

test_on_each_net!(hundreds_of_failed_connects_leave_nothing);
/// Goal: failed connects leave nothing behind.
/// Source: OTP `erl_distribution_SUITE`, many failed connects.
async fn hundreds_of_failed_connects_leave_nothing(net: Net) {
    let a = Node::start(&net, "a").await;
    let b = Node::start(&net, "b").await;
    // A socket that is bound but does not listen refuses connections, and keeps its port from other tests.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let nobody = match &net {
        Net::Tcp => socket.local_addr().unwrap().to_string(),
        Net::Memory(_) => "memory:nobody".to_owned(),
    };
    let connects = (0..256).map(|n| {
        let node = format!("n{n}@h").parse().unwrap();
        // Every other one reaches a node, but not the wanted one.
        let address = if n % 2 == 0 { &nobody } else { &b.address };
        tokio::spawn(dial::connect(a.hub.clone(), node, Some(address.clone())))
    });
    for connect in connects.collect::<Vec<_>>() {
        let outcome = connect.await.unwrap();
        assert!(
            matches!(
                outcome,
                Err(ConnectError::Unreachable { .. } | ConnectError::HandshakeFailed { .. })
            ),
            "{outcome:?}"
        );
    }
    let nothing_is_left = async {
        while !(a.hub.holds_nothing() && b.hub.holds_nothing()) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(DEADLINE, nothing_is_left).await.expect("both nodes should forget the failed connects");
    assert_eq!((a.events(), b.events()), (vec![], vec![]));
    a.connect(&b).await.unwrap();
}

/// Goal: a program that asks for a node again with another address does not wait for the backoff of the last dial.
/// Method: nothing listens at the first address, or nothing answers there, so that a dial is in progress.
#[tokio::test(start_paused = true)]
async fn peer_that_is_kept_again_is_dialled_at_once() {
    for address in ["memory:nobody", "memory:hole"] {
        let net = Net::memory();
        let a = Node::start(&net, "a").await;
        let b = Node::start(&net, "b").await;
        let _takes_no_connection = net.pipe("hole").listen("memory:hole").await.unwrap();
        let hour = Duration::from_secs(3600);
        a.hub.book(|book| book.give(&b.id(), address.to_owned()));
        assert!(a.hub.keep(&b.id()));
        let keeps = keep(a.hub.clone(), b.id(), Backoff::new(hour, hour));
        a.hub.spawn("keep", Box::pin(keeps));
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(!a.disconnect(&b));
        let asked = Instant::now();
        a.hub.book(|book| book.give(&b.id(), b.address.clone()));
        assert!(!a.hub.keep(&b.id()), "a keep task is already running");
        a.sees_up(&b).await;
        assert!(asked.elapsed() < Duration::from_secs(1), "{address}");
    }
}
