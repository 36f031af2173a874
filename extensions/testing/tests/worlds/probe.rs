//! `Probe` on plain nodes, with a real and with a paused clock, and on the nodes of a `World`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use starlings::NodeBuilder;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_testing::{Probe, ProbeError, World};
use tokio::time::Instant;

const MINUTE: Duration = Duration::from_secs(60);

struct Stock;

#[actor(name = "shop.stock")]
impl Stock {
    fn init() -> Self {
        panic!("a probe runs no code of the actor")
    }
    #[call]
    fn count(&self) -> u32 {
        panic!("a probe runs no code of the actor")
    }
    #[cast]
    fn add(&self, count: u32) {
        panic!("a probe runs no code of the actor, but got {count}")
    }
}

/// An actor that other nodes cannot reach.
struct Bell;

#[actor]
impl Bell {
    fn init() -> Self {
        Self
    }
    #[cast]
    fn ring(&self) {}
}

async fn node() -> Node {
    Node::builder("shop@test").start().await.unwrap()
}

async fn added(stock: &mut Probe<Stock>) -> u32 {
    let StockMessage::Add { count } = stock.next().await.unwrap() else { panic!("not a cast") };
    count
}

async fn answer(stock: &mut Probe<Stock>, count: u32) {
    let StockMessage::Count { reply } = stock.next().await.unwrap() else { panic!("not a call") };
    reply.send(count);
}

#[tokio::test(start_paused = true)]
async fn the_test_reads_messages_in_order_and_answers_calls() {
    let node = node().await;
    let mut stock = Probe::<Stock>::spawn(&node);
    node.register("stock", &stock.pid()).unwrap();
    let named = node.pid::<Stock>(&node.whereis("stock").unwrap());
    (0..1000).for_each(|count| named.add(count).unwrap());
    let call = named.count().send();
    for count in 0..1000 {
        assert_eq!(added(&mut stock).await, count);
    }
    answer(&mut stock, 3).await;
    assert_eq!(call.await, Ok(3));
}

/// `configure` chooses whether the transport has threads of its own.
async fn call_from_another_node(configure: fn(NodeBuilder) -> NodeBuilder) {
    let network = MemoryNetwork::default();
    let start = |name: &str| {
        let builder = Node::builder(&format!("{name}@test")).cookie("the cookie of the tests");
        configure(builder.pipe(network.pipe(name)).listen(format!("memory:{name}"))).start()
    };
    let (a, b) = (start("a").await.unwrap(), start("b").await.unwrap());
    a.connect(b.name(), b.address().as_deref()).await.unwrap();
    let mut stock = Probe::<Stock>::spawn(&b);
    let remote = a.pid::<Stock>(stock.pid().any());
    assert!(!remote.any().is_local());

    remote.add(7).unwrap();
    let (call, unanswered) = (remote.count().send(), remote.count().send());
    assert_eq!(added(&mut stock).await, 7);
    answer(&mut stock, 3).await;
    assert_eq!(call.await, Ok(3));

    let down = a.monitor(&remote);
    assert!(stock.expect_none(MINUTE).await.is_err());
    a.kill(&remote);
    assert_eq!(unanswered.await, Err(CallError::Down(ExitReason::Killed)));
    assert_eq!(down.await.reason, ExitReason::Killed);
}

#[tokio::test]
#[ignore = "real time"]
async fn another_node_can_call_monitor_and_kill_a_probe() {
    call_from_another_node(|builder| builder).await;
}

#[tokio::test(start_paused = true)]
async fn another_node_reaches_a_probe_under_a_paused_clock() {
    call_from_another_node(NodeBuilder::without_own_threads).await;
}

#[tokio::test(start_paused = true)]
async fn waiting_takes_its_time_on_the_clock_of_tokio_and_names_the_line() {
    let mut stock = Probe::<Stock>::spawn(&node().await);
    let start = Instant::now();
    stock.expect_none(MINUTE).await.unwrap();
    assert_eq!(start.elapsed(), MINUTE);
    let (line, error) = (line!(), stock.next().await.unwrap_err());
    assert!(matches!(error, ProbeError::Timeout { place, .. } if place.line() == line), "{error}");
    assert_eq!(start.elapsed(), MINUTE + Duration::from_secs(30));
}

#[tokio::test(start_paused = true)]
async fn a_message_fails_expect_none_and_stays_unread() {
    let node = node().await;
    let mut stock = Probe::<Stock>::spawn(&node);
    stock.pid().add(1).unwrap();
    let error = stock.expect_none(Duration::ZERO).await.unwrap_err();
    assert!(error.to_string().ends_with("expected no message, but received `add`"), "{error}");
    assert_eq!(added(&mut stock).await, 1);

    node.cast_after(&stock.pid(), MINUTE - Duration::from_secs(1), StockMessage::Add { count: 2 });
    assert!(matches!(stock.expect_none(MINUTE).await, Err(ProbeError::Unexpected { .. })));

    let mut bell = Probe::<Bell>::spawn(&node);
    bell.pid().ring().unwrap();
    let error = bell.expect_none(MINUTE).await;
    assert!(matches!(error, Err(ProbeError::Unexpected { method: None, .. })));
}

#[tokio::test(start_paused = true)]
async fn a_message_that_reaches_the_mailbox_at_the_deadline_fails_expect_none() {
    let mut stock = Probe::<Stock>::spawn(&node().await);
    let pid = stock.pid();
    let send = async {
        tokio::time::sleep(MINUTE).await;
        pid.add(1).unwrap();
    };
    let ((), expected) = tokio::join!(biased; send, stock.expect_none(MINUTE));
    assert!(matches!(expected, Err(ProbeError::Unexpected { .. })), "{expected:?}");
}

#[tokio::test(start_paused = true)]
async fn a_killed_probe_fails_its_calls_and_keeps_its_casts() {
    let node = node().await;
    let mut stock = Probe::<Stock>::spawn(&node);
    let call = stock.pid().count().send();
    stock.pid().add(1).unwrap();
    assert!(stock.expect_none(MINUTE).await.is_err());
    node.kill(&stock.pid());
    assert_eq!(call.await, Err(CallError::Down(ExitReason::Killed)));
    assert_eq!(stock.pid().count().await, Err(CallError::NoProc));
    assert_eq!(added(&mut stock).await, 1);
    assert!(matches!(stock.next().await, Err(ProbeError::Exited { .. })));
    assert!(matches!(stock.expect_none(MINUTE).await, Err(ProbeError::Exited { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_probe_delays_neither_a_drain_nor_a_shutdown_and_stops_when_dropped() {
    let node = Node::builder("shop@test").drain_within(MINUTE).start().await.unwrap();
    let start = Instant::now();
    let [dropped, drained, mut last] = [(); 3].map(|()| Probe::<Stock>::spawn(&node));
    let down = node.monitor(&dropped.pid());
    drop(dropped);
    assert_eq!(down.await.reason, ExitReason::Normal);
    assert_eq!(node.drain(&drained.pid(), MINUTE).await, ExitReason::Shutdown);
    node.shutdown_within(2 * MINUTE).await;
    assert!(matches!(last.next().await, Err(ProbeError::Exited { .. })));
    assert!(matches!(Probe::<Stock>::spawn(&node).next().await, Err(ProbeError::Exited { .. })));
    assert!(start.elapsed() < Duration::from_secs(1), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_probe_with_too_many_unread_messages_exits_and_says_so() {
    let node = node().await;
    let mut bell = Probe::<Bell>::spawn(&node);
    let (pid, down) = (bell.pid(), node.monitor(&bell.pid()));
    for _ in 0..=65_536 {
        pid.cast_wait(BellMessage::Ring {}).await.unwrap();
    }
    assert!(matches!(down.await.reason, ExitReason::Error(_)));
    for _ in 0..65_536 {
        bell.next().await.unwrap();
    }
    assert!(matches!(bell.next().await, Err(ProbeError::Overflow { .. })));
}

#[test]
fn a_probe_on_a_paused_or_crashed_node_fails_expect_none() {
    World::only_seed(1).run(async |world| {
        let [node] = world.start(["a"], async |builder: NodeBuilder| builder.start().await).await?;
        let mut stock = Probe::<Stock>::spawn(&node);
        stock.expect_none(MINUTE).await?;

        world.pause(&node);
        assert!(matches!(stock.expect_none(MINUTE).await, Err(ProbeError::Frozen { .. })));
        stock.pid().add(1)?;
        assert!(matches!(stock.expect_none(MINUTE).await, Err(ProbeError::Frozen { .. })));
        world.resume(&node);
        assert_eq!(added(&mut stock).await, 1);
        stock.expect_none(MINUTE).await?;

        world.crash(&node);
        assert!(matches!(stock.expect_none(MINUTE).await, Err(ProbeError::Frozen { .. })));
        Ok(())
    });
}
