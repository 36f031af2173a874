//! Tests of replies that arrive late, race with the callee's exit, or are lost. Each call gets at most one reply.

use std::future::Future as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use starlings_runtime::internal::inspection::NodeForInspection;
use starlings_runtime::{CallError, ExitReason, Node, PendingCall, Pid, Reply, actor};

use crate::bridge::Bridge;
use crate::fixture::eventually;
use crate::puppet::{ExitKind, PuppetMethods as _, both, busy, end, puppet, script, two_nodes};

const SECOND: Duration = Duration::from_secs(1);

/// The replies of pending calls. They are not serialized, so another node receives an empty shelf.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Shelf {
    #[serde(skip)]
    replies: Arc<Mutex<Vec<Reply<Vec<u8>>>>>,
}

impl Shelf {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Vec<Reply<Vec<u8>>>> {
        self.replies.lock()
    }
}

/// Stores the reply of each call on a shelf, where the test can take it.
#[derive(Debug)]
pub(crate) struct Keeper {
    shelf: Shelf,
    count: u64,
}

#[actor(name = "test.keeper", crate = starlings_runtime)]
impl Keeper {
    fn init(shelf: Shelf) -> Self {
        Self { shelf, count: 0 }
    }

    #[call]
    fn keep(&mut self, reply: Reply<Vec<u8>>) {
        self.shelf.lock().push(reply);
    }

    #[call]
    fn count(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    /// Replies, and then panics in the same handler.
    #[call]
    fn reply_and_panic(&mut self, reply: Reply<u64>) {
        reply.send(42);
        panic!("boom");
    }

    #[cast]
    fn crash(&mut self) {
        panic!("boom");
    }
}

/// Spawns a keeper on `b`. Returns its pid as `a` sees it, and its shelf.
pub(crate) async fn keeper(a: &Node, b: &Node) -> (Pid<Keeper>, Shelf) {
    let shelf = Shelf::default();
    let keeper = b.spawn::<Keeper>(shelf.clone()).await.unwrap();
    (a.pid(keeper.any()), shelf)
}

async fn is_pending<R>(call: &mut PendingCall<R>) -> bool {
    std::future::poll_fn(|cx| Poll::Ready(Pin::new(&mut *call).poll(cx).is_pending())).await
}

pub(crate) async fn shelved(shelf: &Shelf, count: usize) {
    eventually("the questions are there", async || shelf.lock().len() == count).await;
}

/// Checks that no call or timer is pending, and that later calls are answered as usual.
async fn nothing_waits(a: &Node, keeper: &Pid<Keeper>) {
    assert_eq!((a.answers_awaited(), a.timers_count()), (0, 0));
    let before = keeper.count().await.unwrap();
    assert_eq!(keeper.count().await, Ok(before + 1));
    assert_eq!((a.answers_awaited(), a.timers_count()), (0, 0));
}

/// process_SUITE: monitor_alias; erpc_SUITE: call_reqtmo
#[tokio::test(start_paused = true)]
async fn a_late_answer_is_never_seen() {
    for nodes in both() {
        let (keeper, shelf) = keeper(&nodes.a, &nodes.b).await;
        assert_eq!(keeper.keep().timeout(SECOND).await, Err(CallError::Timeout));
        assert_eq!((nodes.a.answers_awaited(), nodes.a.timers_count()), (0, 0));
        let mut next = keeper.keep().send();
        assert!(is_pending(&mut next).await);
        shelved(&shelf, 2).await;
        let late = shelf.lock().remove(0);
        late.send(vec![1]);
        assert!(is_pending(&mut next).await, "the late reply must not answer the next call");
        shelf.lock().remove(0).send(vec![2]);
        assert_eq!(next.await, Ok(vec![2]));
        nothing_waits(&nodes.a, &keeper).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_answer_comes_whole() {
    for nodes in both() {
        let (keeper, shelf) = keeper(&nodes.a, &nodes.b).await;
        let mut call = keeper.keep().send();
        assert!(is_pending(&mut call).await);
        shelved(&shelf, 1).await;
        let large: Vec<u8> = (0..1_u32 << 20).map(|n| n.to_le_bytes()[0]).collect();
        shelf.lock().remove(0).send(large.clone());
        assert_eq!(call.await, Ok(large));
    }
}

/// Goal: a reply that is in flight when the caller times out is dropped.
#[tokio::test(start_paused = true)]
async fn a_large_answer_that_is_late_is_never_seen() {
    let nodes = two_nodes();
    let (keeper, shelf) = keeper(&nodes.a, &nodes.b).await;
    let mut call = keeper.keep().timeout(SECOND).send();
    assert!(is_pending(&mut call).await);
    shelved(&shelf, 1).await;
    nodes.bridge().hold(&nodes.b);
    shelf.lock().remove(0).send(vec![7; 1 << 20]);
    assert_eq!(nodes.bridge().held(&nodes.b), 1);
    assert_eq!(call.await, Err(CallError::Timeout));
    let mut next = keeper.keep().send();
    assert!(is_pending(&mut next).await);
    nodes.bridge().release(&nodes.b);
    assert!(is_pending(&mut next).await);
    shelved(&shelf, 1).await;
    shelf.lock().remove(0).send(vec![8]);
    assert_eq!(next.await, Ok(vec![8]));
    nothing_waits(&nodes.a, &keeper).await;
}

/// process_SUITE: monitor_alias, with a session that is lost and re-established
// promise: call.late: A reply that arrives after its call has timed out or otherwise ended is discarded.
#[tokio::test(start_paused = true)]
async fn an_answer_of_an_earlier_session_is_never_seen() {
    let nodes = two_nodes();
    let (keeper, shelf) = keeper(&nodes.a, &nodes.b).await;
    let call = keeper.keep().send();
    shelved(&shelf, 1).await;
    nodes.bridge().cut();
    assert_eq!(call.await, Err(CallError::NoConnection(nodes.b.name().clone())));
    let _again = Bridge::between(&nodes.a, &nodes.b);
    let mut next = keeper.keep().send();
    assert!(is_pending(&mut next).await);
    shelved(&shelf, 2).await;
    let late = shelf.lock().remove(0);
    late.send(vec![1]);
    assert!(is_pending(&mut next).await);
    shelf.lock().remove(0).send(vec![2]);
    assert_eq!(next.await, Ok(vec![2]));
    nothing_waits(&nodes.a, &keeper).await;
}

/// process_SUITE: demonitor_aliasmonitor: the caller gives up before its timeout
#[tokio::test(start_paused = true)]
async fn a_call_that_is_dropped_waits_for_nothing() {
    for nodes in both() {
        let (keeper, shelf) = keeper(&nodes.a, &nodes.b).await;
        let mut call = keeper.keep().send();
        assert!(is_pending(&mut call).await);
        let remote = usize::from(nodes.a.name() != nodes.b.name());
        assert_eq!((nodes.a.answers_awaited(), nodes.a.timers_count()), (remote, 1));
        shelved(&shelf, 1).await;
        drop(call);
        assert_eq!((nodes.a.answers_awaited(), nodes.a.timers_count()), (0, 0));
        shelf.lock().remove(0).send(vec![1]);
        nothing_waits(&nodes.a, &keeper).await;
    }
}

/// process_SUITE: alias_process_exit: the caller exits while it waits
#[tokio::test(start_paused = true)]
async fn a_caller_that_exits_waits_for_nothing() {
    for nodes in both() {
        let (keeper, shelf) = keeper(&nodes.a, &nodes.b).await;
        let (caller, asked) = (puppet(&nodes.a).await, keeper.clone());
        let ask = script(move |_| {
            Box::pin(async move {
                let _ = asked.keep().await;
                Ok(())
            })
        });
        caller.play(ask).unwrap();
        shelved(&shelf, 1).await;
        end(&nodes.a, &caller, ExitKind::Kill).await;
        assert_eq!((nodes.a.answers_awaited(), nodes.a.timers_count()), (0, 0));
        shelf.lock().remove(0).send(vec![1]);
        nothing_waits(&nodes.a, &keeper).await;
    }
}

/// process_SUITE: down_aliasmonitor: the callee replies before it exits
#[tokio::test(start_paused = true)]
async fn an_answer_before_the_exit_is_the_answer() {
    for nodes in both() {
        let (keeper, _shelf) = keeper(&nodes.a, &nodes.b).await;
        assert_eq!(keeper.reply_and_panic().await, Ok(42));
        eventually("it ends", async || nodes.b.actors_count() == 0).await;
        assert_eq!(keeper.reply_and_panic().await, Err(CallError::NoProc));
        assert_eq!(nodes.a.answers_awaited(), 0);
    }
}

/// process_SUITE: down_aliasmonitor: another actor holds the reply when the callee exits
#[tokio::test(start_paused = true)]
async fn a_question_in_other_hands_is_answered_or_down() {
    for nodes in both() {
        let (keeper, shelf) = keeper(&nodes.a, &nodes.b).await;
        let [answered, dropped] = [keeper.keep().send(), keeper.keep().send()];
        shelved(&shelf, 2).await;
        keeper.crash().unwrap();
        eventually("it ends", async || nodes.b.actors_count() == 0).await;
        let mut shelf = std::mem::take(&mut *shelf.lock());
        drop(shelf.pop());
        shelf.remove(0).send(vec![1]);
        assert_eq!(answered.await, Ok(vec![1]));
        let down = CallError::Down(ExitReason::Panic("boom".to_owned()));
        assert_eq!(dropped.await, Err(down));
        assert_eq!(nodes.a.answers_awaited(), 0);
    }
}

/// process_SUITE: down_aliasmonitor: the reply and the exit race on two threads
// promise: call.answered-once
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn an_answer_that_races_the_exit_is_one_of_the_two() {
    for nodes in both() {
        for _ in 0..200 {
            let (keeper, _shelf) = keeper(&nodes.a, &nodes.b).await;
            let (node, victim) = (nodes.b.clone(), keeper.any().clone());
            let call = keeper.count().timeout(Duration::from_secs(60)).send();
            let killing = tokio::spawn(async move { node.kill(&victim) });
            let answer = call.await;
            let allowed = [Ok(1), Err(CallError::Down(ExitReason::Killed)), Err(CallError::NoProc)];
            assert!(allowed.contains(&answer), "{answer:?}");
            killing.await.unwrap();
        }
        eventually("all are gone", async || nodes.b.actors_count() == 0).await;
        assert_eq!(nodes.a.answers_awaited(), 0);
    }
}

/// process_SUITE: down_aliasmonitor: many calls are in the mailbox of an actor that exits
// promise: call.answered-once
#[tokio::test(start_paused = true)]
async fn calls_in_a_row_to_one_that_exits_are_all_answered() {
    for nodes in both() {
        let (keeper, shelf) = keeper(&nodes.a, &nodes.b).await;
        let before: Vec<_> = (0..500).map(|_| keeper.count().send()).collect();
        let kept: Vec<_> = (0..500).map(|_| keeper.keep().send()).collect();
        keeper.crash().unwrap();
        let after: Vec<_> = (0..500).map(|_| keeper.count().send()).collect();
        for (n, call) in before.into_iter().enumerate() {
            assert_eq!(call.await, Ok(n as u64 + 1));
        }
        let down = || CallError::Down(ExitReason::Panic("boom".to_owned()));
        for call in after {
            assert_eq!(call.await, Err(down()));
        }
        shelf.lock().clear();
        for call in kept {
            assert_eq!(call.await, Err(down()));
        }
        assert_eq!(keeper.count().await, Err(CallError::NoProc));
        assert_eq!((nodes.a.answers_awaited(), nodes.a.timers_count()), (0, 0));
    }
}

/// erpc_SUITE: call_reqtmo: a timeout of 500 ms fires after 500 to 700 ms, even if the peer never responds
#[tokio::test(start_paused = true)]
async fn a_timeout_is_kept_when_the_way_is_blocked() {
    let nodes = two_nodes();
    let (keeper, _shelf) = keeper(&nodes.a, &nodes.b).await;
    nodes.bridge().hold(&nodes.a);
    let began = tokio::time::Instant::now();
    let answer = keeper.count().timeout(Duration::from_millis(500)).await;
    let took = began.elapsed().as_millis();
    assert_eq!(answer, Err(CallError::Timeout));
    assert!((500..=700).contains(&took), "{took}");
    assert_eq!((nodes.a.answers_awaited(), nodes.a.timers_count()), (0, 0));
    nodes.bridge().release(&nodes.a);
    assert_eq!(keeper.count().await, Ok(2), "the call that timed out was still handled");
}

/// When it is dropped without being handled, checks whether a call already reports that its callee has exited.
struct Probe {
    node: Node,
    call: PendingCall<u64>,
    told: Arc<Mutex<Option<(bool, bool)>>>,
}

impl Drop for Probe {
    fn drop(&mut self) {
        let mut cx = Context::from_waker(Waker::noop());
        let is_ended = Pin::new(&mut self.call).poll(&mut cx).is_ready();
        *self.told.lock() = Some((is_ended, self.node.whereis("callee").is_some()));
    }
}

/// A call fails with `Down` only after the callee has been fully cleaned up, never in the middle of its exit.
///
/// process_SUITE: bad_register; gen_server: a name is free when its `DOWN` is seen
#[tokio::test(start_paused = true)]
async fn a_call_is_down_only_when_the_name_of_its_callee_is_free() {
    let (nodes, told) = (crate::puppet::one_node(), Arc::default());
    let callee = puppet(&nodes.a).await;
    nodes.a.register("callee", &callee).unwrap();
    let go = busy(&callee, |_| {}).await;
    let probe =
        Probe { node: nodes.a.clone(), call: callee.park().send(), told: Arc::clone(&told) };
    callee
        .play(script(move |_| {
            drop(probe);
            Box::pin(std::future::ready(Ok(())))
        }))
        .unwrap();
    end(&nodes.a, &callee, ExitKind::Kill).await;
    drop(go);
    assert_eq!(
        *told.lock(),
        Some((false, true)),
        "the call was still pending while the name was held"
    );
    assert_eq!(nodes.a.whereis("callee"), None);
}
