//! Panics of the program's own types while they are decoded or dropped.

use std::future::{Future as _, IntoFuture as _};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use starlings_runtime::internal::inspection::NodeForInspection;
use starlings_runtime::{
    CallError, CastError, ExitReason, Node, Pid, RunError, SpawnError, actor, remote,
};

use crate::bridge::Bridge;
use crate::captured_log::{Log, lines_containing};
use crate::fixture::{
    Counter, CounterMethods as _, Watcher, WatcherMethods as _, empty_parts, eventually, node,
};

const PANICS: u8 = 101;
const ARMED: u8 = 102;
const LIVE: u8 = 103;
const MUTE: u8 = 104;

/// Panics when it is encoded or decoded, or becomes a value that panics when it is dropped.
#[derive(Debug, PartialEq)]
struct Panicky(u8);

impl serde::Serialize for Panicky {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        assert!(self.0 != MUTE, "encoded");
        serializer.serialize_u8(self.0)
    }
}

impl<'de> serde::Deserialize<'de> for Panicky {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match u8::deserialize(deserializer)? {
            PANICS => panic!("decoded"),
            ARMED => Ok(Self(LIVE)),
            other => Ok(Self(other)),
        }
    }
}

impl Drop for Panicky {
    fn drop(&mut self) {
        assert!(self.0 != LIVE, "dropped");
    }
}

#[derive(Debug)]
struct Host;

#[actor(name = "test.host_of_touchy", crate = starlings_runtime)]
impl Host {
    fn init(_first: Panicky) -> Self {
        Self
    }

    #[call]
    fn take(&self, value: Panicky) -> u8 {
        value.0
    }

    #[cast]
    fn swallow(&self, value: Panicky) {
        drop(value);
    }

    #[call]
    fn give(&self, value: u8) -> Panicky {
        Panicky(value)
    }

    #[call]
    async fn be_busy(&self) {
        std::future::pending::<()>().await;
    }
}

#[remote(name = "test.touch", crate = starlings_runtime)]
fn touch(value: Panicky) -> Panicky {
    Panicky(value.0.saturating_sub(10))
}

fn host_node() -> Node {
    let mut parts = empty_parts("b@h", 1);
    parts.add_spawnable::<Host>().unwrap();
    parts.add_function::<touch>().unwrap();
    parts.start()
}

/// Returns a host on the other node, and a local watcher that notices if the session closes.
async fn host_and_watcher(a: &Node, b: &Node) -> (Pid<Host>, Pid<Watcher>) {
    let host = a.on(b.name()).spawn::<Host>(Panicky(0)).await.unwrap();
    let watcher = a.spawn::<Watcher>(false).await.unwrap();
    watcher.watch(host.any().clone()).await.unwrap();
    (host, watcher)
}

// promise: message.panic: A panic while a message is encoded, decoded or dropped does not end the session.
#[tokio::test(start_paused = true)]
async fn a_panic_while_decoding_is_answered_and_the_session_continues() {
    let (a, b) = (node("a@h"), host_node());
    let _bridge = Bridge::between(&a, &b);
    let (host, watcher) = host_and_watcher(&a, &b).await;
    let there = a.on(b.name());
    let spawned = there.spawn::<Host>(Panicky(PANICS)).await;
    assert!(matches!(spawned, Err(SpawnError::BadArguments(_))), "{spawned:?}");
    assert!(matches!(host.take(Panicky(PANICS)).await, Err(CallError::BadMessage(_))));
    host.swallow(Panicky(PANICS)).unwrap();
    assert!(
        matches!(host.give(PANICS).await, Err(CallError::BadMessage(_))),
        "the reply fails to decode"
    );
    assert!(matches!(there.run(touch, Panicky(PANICS)).await, Err(RunError::BadArguments(_))));
    assert!(matches!(there.run(touch, Panicky(10 + PANICS)).await, Err(RunError::BadOutput(_))));
    assert_eq!(host.take(Panicky(7)).await, Ok(7));
    assert_eq!(b.counters().read().refused, 1, "the cast was refused");
    assert_eq!(watcher.downs().await, Ok(vec![]), "the session stays open");
}

#[tokio::test(start_paused = true)]
async fn a_panic_while_encoding_is_answered_and_leaves_nothing() {
    let (a, b) = (node("a@h"), host_node());
    let _bridge = Bridge::between(&a, &b);
    let (host, _) = host_and_watcher(&a, &b).await;
    let there = a.on(b.name());
    assert!(matches!(host.take(Panicky(MUTE)).await, Err(CallError::BadMessage(_))));
    assert!(matches!(host.swallow(Panicky(MUTE)), Err(CastError::BadMessage(_))));
    assert!(
        matches!(host.give(MUTE).await, Err(CallError::BadMessage(_))),
        "the reply fails to encode"
    );
    let spawned = there.spawn::<Host>(Panicky(MUTE)).await;
    assert!(matches!(spawned, Err(SpawnError::BadArguments(_))), "{spawned:?}");
    assert!(matches!(there.run(touch, Panicky(MUTE)).await, Err(RunError::BadArguments(_))));
    assert!(matches!(there.run(touch, Panicky(10 + MUTE)).await, Err(RunError::BadOutput(_))));
    assert_eq!(host.take(Panicky(7)).await, Ok(7), "the host is still running");
    assert_eq!(a.answers_awaited(), 0);
}

// promise: message.panic
#[tokio::test(start_paused = true)]
async fn a_message_that_panics_when_it_is_dropped_unhandled_spares_the_session() {
    let (a, b) = (node("a@h"), host_node());
    let _bridge = Bridge::between(&a, &b);
    let (host, watcher) = host_and_watcher(&a, &b).await;
    let _busy = host.be_busy().send();
    let (node, pid) = (b.clone(), b.pid::<Host>(host.any()));
    let draining = tokio::spawn(async move { node.drain(&pid, Duration::from_secs(30)).await });
    let soon = Duration::from_millis(20);
    let closed = async || host.take(Panicky(ARMED)).timeout(soon).await == Err(CallError::NoProc);
    eventually("nothing more is let in", closed).await;
    for _ in 0..3 {
        host.swallow(Panicky(ARMED)).unwrap();
        assert_eq!(host.take(Panicky(ARMED)).await, Err(CallError::NoProc));
    }
    assert_eq!(watcher.downs().await, Ok(vec![]), "the session stays open");
    draining.abort();
}

/// Keeps the latest of its messages.
struct Latest;

#[actor(capacity = 2, overflow = DropOldest, crate = starlings_runtime)]
impl Latest {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn swallow(&self, value: Panicky) {
        drop(value);
    }
}

#[tokio::test(start_paused = true)]
async fn messages_that_panic_when_they_are_dropped_are_logged_with_whose_they_were() {
    let (node, log) = (node("a@h"), Log::default());
    let latest = node.spawn::<Latest>(()).await.unwrap();
    let _listening = log.listen();
    // The runtime has one thread, so the actor handles none of them.
    (0..3).for_each(|_| latest.swallow(Panicky(LIVE)).unwrap());
    let lines = lines_containing(
        &log,
        &format!("the `Drop` of a discarded message panicked node=a@h pid={latest}"),
    );
    assert_eq!(lines.len(), 1, "{}", log.text());
    node.kill(&latest);
    assert_eq!(node.monitor(&latest).await.reason, ExitReason::Killed);
    let lines = lines_containing(
        &log,
        &format!("caught a panic while dropping a value or waking a task pid={latest}"),
    );
    assert_eq!(lines.len(), 2, "{}", log.text());
}

/// Panics when it is dropped, as does the value that its handler holds.
struct Fragile(#[expect(dead_code, reason = "it is dropped")] Panicky);

#[actor(crate = starlings_runtime)]
impl Fragile {
    fn init() -> Self {
        Self(Panicky(LIVE))
    }

    #[call]
    async fn hold(&self, _value: Panicky) {
        std::future::pending::<()>().await;
    }
}

/// Goal: a second panic while the first one unwinds terminates the actor, but not the process.
#[tokio::test(start_paused = true)]
async fn an_actor_that_panics_twice_as_it_is_killed_exits_alone() {
    let node = node("a@h");
    let fragile = node.spawn::<Fragile>(()).await.unwrap();
    let held = fragile.hold(Panicky(LIVE)).send();
    eventually("it holds it", async || node.actor_info(fragile.any()).unwrap().handled == 1).await;
    node.kill(&fragile);
    assert_eq!(node.monitor(&fragile).await.reason, ExitReason::Killed);
    assert_eq!(held.await, Err(CallError::Down(ExitReason::Killed)));
}

#[tokio::test(start_paused = true)]
async fn arguments_that_panic_when_their_spawn_is_refused_spare_the_session() {
    let (a, b) = (node("a@h"), host_node());
    let _bridge = Bridge::between(&a, &b);
    let (host, watcher) = host_and_watcher(&a, &b).await;
    b.register("taken", &b.bind(host.any())).unwrap();
    let refused = a.on(b.name()).spawn::<Host>(Panicky(ARMED)).name("taken").await;
    assert_eq!(refused.err(), Some(SpawnError::NameTaken("taken".to_owned())));
    assert_eq!(watcher.downs().await, Ok(vec![]), "the session stays open");
}

/// An executor that is gone, and panics when one of its tasks is woken.
struct Gone;

impl Wake for Gone {
    fn wake(self: Arc<Self>) {
        panic!("woken");
    }
}

/// Goal: a caller whose own executor panics harms neither the callee nor the timers of others.
#[tokio::test(start_paused = true)]
async fn a_waker_that_panics_harms_nobody_else() {
    let node = node("a@h");
    let counter = node.spawn::<Counter>(7).await.unwrap();
    let waker = Waker::from(Arc::new(Gone));
    let soon = Duration::from_millis(10);
    let mut answered = counter.get().into_future();
    let mut late = counter.get_later().timeout(soon).into_future();
    let mut gone = node.monitor(&counter);
    let mut context = Context::from_waker(&waker);
    for call in [&mut answered, &mut late] {
        assert!(Pin::new(call).poll(&mut context).is_pending());
    }
    assert!(Pin::new(&mut gone).poll(&mut context).is_pending());
    let mut forgotten = counter.forget().into_future();
    assert!(Pin::new(&mut forgotten).poll(&mut context).is_pending());
    assert_eq!(counter.get().await, Ok(7));
    assert_eq!(counter.get_later().timeout(2 * soon).await, Err(CallError::Timeout));
    assert_eq!(Pin::new(&mut answered).await, Ok(7));
    drop(late);
    let told = node.monitor(&counter);
    node.stop(&counter, ExitReason::Shutdown);
    assert_eq!(
        [gone.await.reason, told.await.reason],
        [ExitReason::Shutdown, ExitReason::Shutdown]
    );
}
