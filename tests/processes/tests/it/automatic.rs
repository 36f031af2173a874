//! Automatic connections, tested with nodes in one process over loopback TCP.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use starlings::actors::{AnyPid, CallError, CastError};
use starlings::nodes::{AutoConnect, DownReason};
use starlings::prelude::*;
use starlings::spawning::SpawnError;
use starlings_fixtures::{Counter, CounterMethods as _, DEADLINE, tcp};
use tokio::sync::oneshot;
use tokio::time::timeout;

async fn start(name: &str, peer: Option<(&str, String)>) -> Node {
    let mut builder = tcp::builder(name);
    if let Some((peer, address)) = peer {
        builder = builder.peer(peer, address);
    }
    builder.spawnable::<Counter>().start().await.unwrap()
}

/// Spawns a counter on `b`. Its pid is passed through text, so that it is not bound to any node or session.
async fn counter_on(b: &Node) -> AnyPid {
    let counter = b.spawn::<Counter>(40).await.unwrap();
    format!("{:?}", counter.any()).parse().unwrap()
}

// promise: node.automatic: The first message to a node with a known address opens a session, unless `auto_connect`
// forbids it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_message_to_a_known_node_connects_to_it() {
    let b = start("b@localhost", None).await;
    let a = start("a@localhost", Some(("b@localhost", b.address().unwrap()))).await;
    let counter: Pid<Counter> = a.pid(&counter_on(&b).await);
    assert!(a.nodes().is_empty());
    // Casts are buffered while the session is established, and arrive before the call.
    counter.add(1).unwrap();
    counter.add(1).unwrap();
    assert_eq!(counter.get().await, Ok(42));
    assert_eq!(a.nodes(), [b.name().clone()]);
    // A spawn connects too.
    let mut events = a.node_events();
    assert!(a.disconnect(b.name()));
    assert!(matches!(events.recv().await, Ok(NodeEvent::Down { .. })));
    let spawned = a.on(b.name()).spawn::<Counter>(1).await.unwrap();
    assert_eq!(spawned.get().await, Ok(1));
}

/// Goal: a message triggers a connection even if a dial was cancelled just before.
/// Method: the runtime has one thread, so no task runs between the first cast, the disconnect and the second cast.
#[tokio::test]
async fn what_is_sent_right_after_a_disconnect_connects() {
    let b = start("b@localhost", None).await;
    let a = start("a@localhost", Some(("b@localhost", b.address().unwrap()))).await;
    let counter: Pid<Counter> = a.pid(&counter_on(&b).await);
    counter.add(100).unwrap();
    assert!(!a.disconnect(b.name()), "there was only a dial, no session");
    counter.add(2).unwrap();
    assert_eq!(counter.get().await, Ok(42));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_address_nobody_knows_is_no_connection_at_once() {
    let (a, b) = (start("a@localhost", None).await, start("b@localhost", None).await);
    let counter: Pid<Counter> = a.pid(&counter_on(&b).await);
    assert_eq!(counter.get().await, Err(CallError::NoConnection(b.name().clone())));
    let down = a.monitor(&counter).await;
    assert_eq!(down.reason, ExitReason::NoConnection);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_kept_for_a_node_that_cannot_be_reached_fails() {
    let b = start("b@localhost", None).await;
    let gone = b.address().unwrap();
    let pid = counter_on(&b).await;
    b.shutdown().await;
    let a = start("a@localhost", Some(("b@localhost", gone))).await;
    let counter: Pid<Counter> = a.pid(&pid);
    let (call, down) = (counter.get().send(), a.monitor(&counter));
    assert_eq!(call.await, Err(CallError::NoConnection("b@localhost".parse().unwrap())));
    assert_eq!(down.await.reason, ExitReason::NoConnection);
}

/// A pid of an earlier incarnation reaches no actor, even if using it connects to the later incarnation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_automatic_connect_that_finds_a_later_incarnation_is_no_proc() {
    let old = start("b@localhost", None).await;
    let pid = counter_on(&old).await;
    old.shutdown().await;
    let new = start("b@localhost", None).await;
    let same_serial = loop {
        let counter = new.spawn::<Counter>(7).await.unwrap();
        if counter.any().serial() >= pid.serial() {
            break counter;
        }
    };
    let a = start("a@localhost", Some(("b@localhost", new.address().unwrap()))).await;
    let counter: Pid<Counter> = a.pid(&pid);
    assert_eq!(counter.get().await, Err(CallError::NoProc));
    assert_eq!(same_serial.get().await, Ok(7));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_does_not_listen_can_connect_and_keeps_its_session() {
    let b = start("b@localhost", None).await;
    let builder = Node::builder("a@localhost").cookie(starlings_fixtures::COOKIE);
    let a = builder.peer("b@localhost", b.address().unwrap()).start().await.unwrap();
    a.connect(b.name(), None).await.unwrap();
    let counter = a.on(b.name()).spawn::<Counter>(1).await.unwrap();
    for n in 0..100 {
        counter.add(1).unwrap();
        assert_eq!(counter.get().timeout(Duration::from_secs(5)).await, Ok(n + 2));
    }
    assert_eq!((a.address(), b.nodes()), (None, vec![a.name().clone()]));
    a.shutdown().await;
    b.shutdown().await;
}

/// Starts two nodes, and a counter on the second. The first knows the second's address, and connects according to `rule`.
async fn ruled(rule: AutoConnect) -> (Node, Node, Pid<Counter>) {
    let b = start("b@localhost", None).await;
    let builder =
        Node::builder("a@localhost").cookie(starlings_fixtures::COOKIE).auto_connect(rule);
    let a = builder.peer("b@localhost", b.address().unwrap()).start().await.unwrap();
    let counter = a.pid(&counter_on(&b).await);
    (a, b, counter)
}

/// Asserts that every operation on `b` fails without opening a connection.
async fn nothing_goes(a: &Node, b: &Node, counter: &Pid<Counter>) {
    let node = || b.name().clone();
    assert_eq!(counter.add(100), Err(CastError::NoConnection(node())));
    assert_eq!(counter.get().await, Err(CallError::NoConnection(node())));
    assert_eq!(a.monitor(counter).await.reason, ExitReason::NoConnection);
    let spawned = a.on(b.name()).spawn::<Counter>(1).await.err();
    assert_eq!(spawned, Some(SpawnError::NoConnection(node())));
    assert!(a.nodes().is_empty() && b.nodes().is_empty());
}

/// Closes the session from `b`, and waits until both nodes have noticed.
async fn lose(a: &Node, b: &Node) {
    let mut events = a.node_events();
    assert!(b.disconnect(a.name()));
    while !matches!(events.recv().await, Ok(NodeEvent::Down { .. })) {}
    let over = async {
        while !b.nodes().is_empty() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(20), over).await.expect("the session should end on both nodes");
}

// promise: node.automatic
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_never_connect_where_they_must_not() {
    let (a, b, counter) = ruled(AutoConnect::Never).await;
    nothing_goes(&a, &b, &counter).await;
    a.connect(b.name(), None).await.unwrap();
    counter.add(1).unwrap();
    assert_eq!(counter.get().await, Ok(41), "the refused cast must not arrive");
    lose(&a, &b).await;
    nothing_goes(&a, &b, &counter).await;
    a.connect(b.name(), None).await.unwrap();
    assert_eq!(counter.get().await, Ok(41));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_connect_once_until_the_session_is_lost() {
    let (a, b, counter) = ruled(AutoConnect::Once).await;
    counter.add(1).unwrap();
    assert_eq!(counter.get().await, Ok(41));
    lose(&a, &b).await;
    nothing_goes(&a, &b, &counter).await;
    a.connect(b.name(), None).await.unwrap();
    assert_eq!(counter.get().await, Ok(41), "the refused cast must not arrive");
}

/// Goal: with `keep_connected`, a lost session is restored without any message being sent.
// promise: node.kept: A `keep_connected` peer is dialled until it answers, and is dialled again whenever the session is
// lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_is_kept_connected_is_there_again_after_a_loss() {
    let b = tcp::builder("b@localhost").full_mesh(false);
    let b = b.start().await.unwrap();
    let mut events = b.node_events();
    let a = Node::builder("a@localhost").cookie(starlings_fixtures::COOKIE).full_mesh(false);
    let a = a.keep_connected("b@localhost", b.address().unwrap()).start().await.unwrap();
    for _ in 0..3 {
        assert!(matches!(events.recv().await, Ok(NodeEvent::Up { .. })));
        assert!(b.disconnect(a.name()));
        assert!(matches!(events.recv().await, Ok(NodeEvent::Down { .. })));
    }
    assert!(matches!(events.recv().await, Ok(NodeEvent::Up { .. })));
}

/// Goal: a session that a node opens during start-up survives, whichever parts of the node are running by then.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_starts_connected_is_not_lost_at_once() {
    let b = tcp::builder("b@localhost").full_mesh(false);
    let b = b.start().await.unwrap();
    for number in 0..20 {
        let mut events = b.node_events();
        let a = Node::builder(&format!("a{number}@localhost"))
            .cookie(starlings_fixtures::COOKIE)
            .full_mesh(false);
        let a = a.keep_connected("b@localhost", b.address().unwrap()).start().await.unwrap();
        assert!(matches!(events.recv().await, Ok(NodeEvent::Up { .. })));
        assert_eq!(a.on(b.name()).whereis("nobody").await, Ok(None));
        a.shutdown().await;
        let down = events.recv().await.unwrap();
        let NodeEvent::Down { reason, .. } = down else { panic!("{down:?}") };
        assert_eq!(reason, DownReason::Shutdown, "{number}");
    }
}

/// Goal: the `allow_peers` callback runs without a lock held, and its messages use the session that it allows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_for_peers_may_send_to_the_one_it_is_asked_about() {
    let b = start("b@localhost", None).await;
    let counter = b.spawn::<Counter>(40).await.unwrap();
    let there = Arc::new(OnceLock::<Pid<Counter>>::new());
    let known = Arc::clone(&there);
    let sends = move |_: &NodeId| known.get().is_none_or(|there| there.add(1).is_ok());
    let a = Node::builder("a@localhost")
        .cookie(starlings_fixtures::COOKIE)
        .full_mesh(false)
        .allow_peers(sends);
    let a = a.peer("b@localhost", b.address().unwrap()).start().await.unwrap();
    there.set(a.pid(counter.any())).unwrap();
    let sender = Arc::clone(&there);
    // Use a separate thread, because a timer cannot interrupt a thread that has deadlocked.
    let (done, is_done) = oneshot::channel();
    std::thread::spawn(move || done.send(sender.get().unwrap().add(1)));
    assert_eq!(timeout(DEADLINE, is_done).await.expect("the cast should not deadlock"), Ok(Ok(())));
    let have_come = async { while there.get().unwrap().get().await.unwrap() < 42 {} };
    timeout(DEADLINE, have_come).await.expect("the callback's cast should arrive too");
}
