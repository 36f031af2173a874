//! Sessions that are closed because they are idle: what keeps them open, and what happens to messages sent
//! meanwhile.

mod needs;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_runtime::internal::transport::Carrier;
use starlings_runtime::{
    BoxFuture, CallError, CastError, ConnectError, DownReason, ExitReason, Node, NodeEvent, NodeId,
    Pid, actor,
};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::aliases::{KeeperMethods as _, keeper, shelved};
use crate::bridge::Bridge;
use crate::fixture::{Counter, CounterMethods, DEADLINE, eventually, node};

/// Records its messages, in order.
#[derive(Debug)]
struct Log(Vec<u32>);

#[actor(name = "test.idle_log", spawnable = false, crate = starlings_runtime)]
impl Log {
    fn init() -> Self {
        Self(Vec::new())
    }

    #[cast]
    fn note(&mut self, number: u32, bytes: Vec<u8>) {
        drop(bytes);
        self.0.push(number);
    }

    #[call]
    fn all(&self) -> Vec<u32> {
        self.0.clone()
    }

    #[call]
    fn blank(&self, bytes: usize) -> String {
        " ".repeat(bytes)
    }

    #[cast]
    fn hear(&mut self, rumour: SendsWhileEncoded) {
        drop(rumour);
    }

    #[cast]
    fn fail(&mut self) -> starlings_runtime::Result<()> {
        Err(ExitReason::error("as told"))
    }
}

/// Sends a message of its own while it is encoded.
struct SendsWhileEncoded(Option<Pid<Log>>);

impl Serialize for SendsWhileEncoded {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.iter().for_each(|log| log.note(7, vec![]).unwrap());
        serializer.serialize_unit()
    }
}

impl<'de> Deserialize<'de> for SendsWhileEncoded {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <()>::deserialize(deserializer).map(|()| Self(None))
    }
}

/// Establishes a new session between two nodes each time one is requested.
#[derive(Debug)]
pub(crate) struct Rejoin {
    nodes: [Node; 2],
    bridges: Arc<Mutex<Vec<Arc<Bridge>>>>,
    may_connect: AtomicBool,
    /// How many sessions were requested.
    dials: AtomicUsize,
}

impl Carrier for Rejoin {
    fn connect(
        &self,
        _: NodeId,
        _: Option<String>,
    ) -> BoxFuture<'static, Result<(), ConnectError>> {
        self.dials.fetch_add(1, Ordering::SeqCst);
        let ([a, b], bridges) = (self.nodes.clone(), Arc::clone(&self.bridges));
        Box::pin(async move {
            let mut bridges = bridges.lock();
            bridges.iter().for_each(|bridge| bridge.await_end());
            bridges.push(Arc::new(Bridge::between(&a, &b)));
            Ok(())
        })
    }

    fn disconnect(&self, _: &NodeId) -> bool {
        false
    }

    fn may_connect(&self, _: &NodeId) -> bool {
        self.may_connect.load(Ordering::SeqCst)
    }

    fn knows(&self, _: &NodeId) -> bool {
        true
    }

    fn shutdown(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }
}

pub(crate) struct Pair {
    pub(crate) a: Node,
    pub(crate) b: Node,
    carrier: Arc<Rejoin>,
    /// The pid of an actor on `b`, as `a` sees it.
    log: Pid<Log>,
}

impl Pair {
    pub(crate) async fn new() -> Self {
        Self::of(node("a@h"), node("b@h")).await
    }

    pub(crate) async fn of(a: Node, b: Node) -> Self {
        let bridge = Arc::new(Bridge::between(&a, &b));
        let carrier = Arc::new(Rejoin {
            nodes: [a.clone(), b.clone()],
            bridges: Arc::new(Mutex::new(vec![bridge])),
            may_connect: AtomicBool::new(true),
            dials: AtomicUsize::new(0),
        });
        assert!(a.set_carrier(Arc::clone(&carrier) as Arc<dyn Carrier>));
        let log = b.spawn::<Log>(()).await.unwrap();
        let log = a.pid(log.any());
        Self { a, b, carrier, log }
    }

    /// Returns the most recent session.
    pub(crate) fn bridge(&self) -> Arc<Bridge> {
        Arc::clone(self.carrier.bridges.lock().last().unwrap())
    }

    fn note(&self, number: u32) {
        self.log.note(number, vec![]).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn what_is_sent_while_a_session_is_being_closed_goes_by_the_next() {
    let pair = Pair::new().await;
    let mut events = pair.a.node_events();
    pair.note(1);
    pair.bridge().freeze(&pair.a);
    pair.note(2);
    let (call, monitor) = (pair.log.all().send(), pair.a.monitor(&pair.log));
    pair.note(3);
    pair.bridge().end_idle();
    pair.note(4);
    assert_eq!(call.await, Ok(vec![1, 2]));
    assert_eq!(pair.log.all().await, Ok(vec![1, 2, 3, 4]));
    assert!(matches!(events.try_recv(), Ok(NodeEvent::Down { reason: DownReason::Idle, .. })));
    assert!(matches!(events.try_recv(), Ok(NodeEvent::Up { .. })));
    assert!(events.try_recv().is_err(), "one new session carries everything");
    pair.log.fail().unwrap();
    assert_eq!(
        monitor.await.reason,
        ExitReason::error("as told"),
        "the monitor survived the idle close"
    );
}

#[tokio::test(start_paused = true)]
async fn after_an_idle_close_the_next_message_connects() {
    let pair = Pair::new().await;
    for number in 0..3 {
        pair.note(number);
        pair.bridge().end_idle();
        assert!(pair.a.nodes().is_empty());
    }
    assert_eq!(pair.log.all().await, Ok(vec![0, 1, 2]));
}

/// Goal: a reply that no caller waits for does not reconnect a node from which the program has disconnected.
#[tokio::test(start_paused = true)]
async fn an_answer_to_a_lost_session_makes_no_other_one() {
    let pair = Pair::new().await;
    let callee = pair.a.spawn::<Counter>(0).await.unwrap();
    let call = pair.b.pid::<Counter>(callee.any()).get_later().send();
    eventually("it is called", async || pair.a.actor_info(callee.any()).unwrap().handled > 0).await;
    pair.bridge().cut();
    assert!(matches!(call.await, Err(CallError::NoConnection(_))));
    pair.a.stop_within(&callee, ExitReason::Shutdown, DEADLINE).await;
    assert_eq!(pair.carrier.dials.load(Ordering::SeqCst), 0);
    pair.note(1);
    assert_eq!(pair.carrier.dials.load(Ordering::SeqCst), 1, "a message opens a session");
}

/// Goal: a reply to a lost session does not use up the buffer space that the next message needs.
#[tokio::test(start_paused = true)]
async fn an_answer_to_a_lost_session_is_not_kept_for_the_next() {
    let pair = Pair::new().await;
    let (keeper, shelf) = keeper(&pair.b, &pair.a).await;
    let call = keeper.keep().send();
    shelved(&shelf, 1).await;
    pair.bridge().cut();
    assert!(matches!(call.await, Err(CallError::NoConnection(_))));
    pair.note(1);
    shelf.lock().remove(0).send(vec![0; 2 << 20]);
    pair.note(2);
    assert_eq!(pair.log.all().await, Ok(vec![1, 2]));
}

#[tokio::test(start_paused = true)]
async fn what_is_kept_goes_first_when_the_session_continues() {
    let pair = Pair::new().await;
    pair.bridge().freeze(&pair.a);
    pair.note(1);
    pair.note(2);
    let call = pair.log.all().send();
    pair.bridge().thaw(&pair.a);
    pair.note(3);
    assert_eq!(call.await, Ok(vec![1, 2]));
    assert_eq!(pair.log.all().await, Ok(vec![1, 2, 3]));
    assert_eq!(pair.carrier.bridges.lock().len(), 1);
}

/// Goal: the program's encoding code runs without any lock held, and a message that this code sends is buffered too.
/// Method: send from a separate thread, because a timeout cannot interrupt a thread that has deadlocked on itself.
#[tokio::test]
async fn what_sends_as_it_is_encoded_can_be_kept() {
    let pair = Pair::new().await;
    pair.bridge().freeze(&pair.a);
    let (log, (done, is_done)) = (pair.log.clone(), oneshot::channel());
    std::thread::spawn(move || done.send(log.hear(SendsWhileEncoded(Some(log.clone())))));
    let sent = timeout(DEADLINE, is_done).await.expect("the sender should not deadlock");
    assert_eq!(sent, Ok(Ok(())));
    pair.bridge().end_idle();
    let all = pair.log.all().await.unwrap();
    assert!(!all.is_empty() && all.iter().all(|note| *note == 7), "{all:?}");
}

#[tokio::test(start_paused = true)]
async fn what_is_kept_fails_with_a_session_that_is_lost() {
    let pair = Pair::new().await;
    pair.bridge().freeze(&pair.a);
    let (call, monitor) = (pair.log.all().send(), pair.a.monitor(&pair.log));
    pair.bridge().cut();
    let no_connection = || Err(CallError::NoConnection(pair.b.name().clone()));
    assert_eq!(call.await, no_connection());
    assert_eq!(monitor.await.reason, ExitReason::NoConnection);

    // The same happens if no new session can be made.
    assert_eq!(pair.log.all().await, Ok(vec![]));
    pair.bridge().freeze(&pair.a);
    let (call, monitor) = (pair.log.all().send(), pair.a.monitor(&pair.log));
    pair.carrier.may_connect.store(false, Ordering::SeqCst);
    pair.bridge().end_idle();
    assert_eq!(call.await, no_connection());
    assert_eq!(monitor.await.reason, ExitReason::NoConnection);
}

#[tokio::test(start_paused = true)]
async fn what_is_kept_is_bounded_but_one_message_and_signals_are_taken() {
    let pair = Pair::new().await;
    pair.bridge().freeze(&pair.a);
    pair.log.note(0, vec![0; 2 << 20]).unwrap();
    assert_eq!(pair.log.note(1, vec![0; 1 << 20]), Err(CastError::Overloaded));
    pair.bridge().thaw(&pair.a);
    assert_eq!(pair.log.all().await, Ok(vec![0]));
    pair.bridge().freeze(&pair.a);
    let taken = (1..10_000).take_while(|number| pair.log.note(*number, vec![]).is_ok()).count();
    assert_eq!(taken, 4096);
    let monitor = pair.a.monitor(&pair.log);
    pair.bridge().end_idle();
    eventually("all have come", async || {
        pair.log.all().await.is_ok_and(|all| all == (0..=4096).collect::<Vec<_>>())
    })
    .await;
    pair.log.fail().unwrap();
    assert_eq!(monitor.await.reason, ExitReason::error("as told"));
}

/// Goal: replies do not count against the smaller limit for signals, whose overflow closes the session.
#[tokio::test(start_paused = true)]
async fn large_replies_wait_without_ending_the_session() {
    const BYTES: usize = 20 << 20;
    let pair = Pair::new().await;
    pair.bridge().freeze(&pair.b);
    let kept = pair.log.blank(BYTES).send();
    let all = pair.b.pid::<Log>(pair.log.any()).all();
    assert_eq!(all.await, Ok(vec![]), "the actor has sent its first reply");
    assert_eq!(pair.bridge().closed_by(&pair.b), None);
    let second = pair.log.blank(BYTES).send();
    assert_eq!(pair.b.pid::<Log>(pair.log.any()).all().await, Ok(vec![]));
    assert_eq!(pair.bridge().closed_by(&pair.b), None);
    pair.bridge().cut();
    for call in [kept, second] {
        assert_eq!(call.await, Err(CallError::NoConnection(pair.b.name().clone())));
    }
}
