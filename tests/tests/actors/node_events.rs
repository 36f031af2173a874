//! Subscribers to node events are independent of each other.

use std::pin::pin;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::task::{Context, Wake, Waker};

use starlings_runtime::{CallError, Cx, ExitReason, Node, NodeEvent, Pid, actor};
use tokio::sync::Notify;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};

use crate::bridge::Bridge;
use crate::fixture::{Counter, CounterMethods as _, eventually, node};

/// Enough rounds to produce more events than are buffered for a lagging subscriber.
const ROUNDS: usize = 600;

/// Records nodes going up (`true`) and down (`false`), and can be blocked.
#[derive(Debug)]
struct Subscriber {
    seen: Vec<bool>,
    gate: Arc<Notify>,
}

#[actor(crate = starlings_runtime)]
impl Subscriber {
    fn init(gate: Arc<Notify>, cx: &mut Cx<Self>) -> Self {
        cx.monitor_nodes();
        Self { seen: Vec::new(), gate }
    }

    #[cast]
    async fn wait(&mut self) {
        self.gate.notified().await;
    }

    /// Subscribes to node events once more.
    #[cast]
    fn ask_again(&mut self, asked: Sender<()>, cx: &mut Cx<Self>) {
        cx.monitor_nodes();
        asked.send(()).unwrap();
    }

    #[call]
    fn seen(&self) -> Vec<bool> {
        self.seen.clone()
    }

    #[info]
    fn node_event(&mut self, event: NodeEvent) {
        self.seen.push(matches!(event, NodeEvent::Up { .. }));
    }
}

fn meet_and_part(a: &Node, b: &Node, times: usize) {
    for _ in 0..times {
        Bridge::between(a, b).cut();
    }
}

/// Returns alternating ups and downs.
fn turns(times: usize) -> Vec<bool> {
    [true, false].repeat(times)
}

/// Goal: neither a blocked subscriber nor one that has exited affects a third, which sees every event immediately. The
/// blocked subscriber sees all events later.
#[tokio::test(start_paused = true)]
async fn actors_that_monitor_nodes_are_independent_of_each_other() {
    let (a, b) = (node("a@h"), node("b@h"));
    let gate = Arc::<Notify>::default();
    let spawn = async || a.spawn::<Subscriber>(Arc::clone(&gate)).await.unwrap();
    // The subscriber that is checked is not the first in order.
    let (ends, slow, quick) = (spawn().await, spawn().await, spawn().await);
    slow.wait().unwrap();
    eventually("it is held up", async || {
        a.actor_info(slow.any()).is_some_and(|info| info.handled == 1)
    })
    .await;
    meet_and_part(&a, &b, 1);
    assert_eq!(quick.seen().await, Ok(turns(1)));
    assert_eq!(ends.seen().await, Ok(turns(1)));
    a.stop(&ends, ExitReason::Normal);
    assert_eq!(a.monitor(&ends).await.pid, *ends.any());
    meet_and_part(&a, &b, ROUNDS);
    assert_eq!(quick.seen().await, Ok(turns(1 + ROUNDS)));
    gate.notify_one();
    assert_eq!(
        slow.seen().await,
        Ok(turns(1 + ROUNDS)),
        "the events arrive late, but none is missing"
    );
}

/// Makes an actor subscribe to node events again, and waits until it has.
struct AsksAgain(Pid<Subscriber>);

impl Wake for AsksAgain {
    fn wake(self: Arc<Self>) {
        let (asked, has_asked) = channel();
        self.0.ask_again(asked).unwrap();
        has_asked.recv().unwrap();
    }
}

/// Goal: an actor that resubscribes to node events while a node is going down still sees that node go down.
/// Method: a call to that node fails while the loss is being processed, and the call's waker makes the actor subscribe.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "real time"]
async fn who_monitors_nodes_again_as_one_goes_sees_it_go() {
    let (a, b) = (node("a@h"), node("b@h"));
    let bridge = Bridge::between(&a, &b);
    let subscriber = a.spawn::<Subscriber>(Arc::default()).await.unwrap();
    let far = a.on(b.name()).spawn::<Counter>(1).await.unwrap();
    let mut call = pin!(far.hang().send());
    let waker = Waker::from(Arc::new(AsksAgain(subscriber.clone())));
    assert!(call.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    bridge.cut();
    assert_eq!(call.await, Err(CallError::NoConnection(b.name().clone())));
    assert_eq!(subscriber.seen().await, Ok(turns(1)));
}

/// Goal: receivers outside of actors are independent too. A lagging receiver is told how many events it has missed.
#[tokio::test(start_paused = true)]
async fn receivers_of_node_events_are_independent_of_each_other() {
    let (a, b) = (node("a@h"), node("b@h"));
    let (mut lags, gone, mut reads) = (a.node_events(), a.node_events(), a.node_events());
    drop(gone);
    for _ in 0..ROUNDS {
        meet_and_part(&a, &b, 1);
        assert!(matches!(reads.try_recv(), Ok(NodeEvent::Up { .. })));
        assert!(matches!(reads.try_recv(), Ok(NodeEvent::Down { .. })));
        assert_eq!(reads.try_recv(), Err(TryRecvError::Empty));
    }
    let Err(RecvError::Lagged(missed)) = lags.recv().await else { panic!("it did not lag") };
    let mut kept = 0;
    while lags.try_recv().is_ok() {
        kept += 1;
    }
    assert_eq!(missed + kept, 2 * ROUNDS as u64);
    meet_and_part(&a, &b, 1);
    for receiver in [&mut lags, &mut reads] {
        assert!(matches!(receiver.try_recv(), Ok(NodeEvent::Up { .. })));
        assert!(matches!(receiver.try_recv(), Ok(NodeEvent::Down { .. })));
    }
}

/// Goal: a subscriber that gets an `Up` finds the node in the list; one that gets a `Down` does not.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn the_list_of_nodes_agrees_with_an_event_as_it_comes() {
    let (a, b) = (node("a@h"), node("b@h"));
    let (mut events, (asked, other)) = (a.node_events(), (a.clone(), b.name().clone()));
    let (is_seen, seen) = channel();
    let listener = std::thread::spawn(move || {
        while let Ok(event) = events.blocking_recv() {
            let is_up = matches!(event, NodeEvent::Up { .. });
            is_seen.send(is_up == asked.nodes().contains(&other)).unwrap();
            if !is_up && event.node().as_str() == "last@h" {
                return;
            }
        }
    });
    for _ in 0..1000 {
        let bridge = Bridge::between(&a, &b);
        assert_eq!(seen.recv(), Ok(true), "the node is listed after Up");
        bridge.cut();
        assert_eq!(seen.recv(), Ok(true), "the node is not listed after Down");
    }
    Bridge::between(&a, &node("last@h")).cut();
    tokio::task::spawn_blocking(|| listener.join().unwrap()).await.unwrap();
}
