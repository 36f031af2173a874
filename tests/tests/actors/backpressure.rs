//! Tests of full mailboxes with senders on other nodes: no message is lost, no other sender is blocked, and no sender can
//! flood the mailbox.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use starlings_runtime::{CallError, CastError, ExitReason, Node, Pid, actor};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::bridge::Bridge;
use crate::fixture::{Counter, CounterMethods, DEADLINE, eventually, node};

/// Records its messages, and can be blocked.
#[derive(Debug)]
struct Slow {
    kept: Vec<u32>,
    gate: Arc<Notify>,
}

#[actor(name = "test.slow", capacity = 4, spawnable = false, crate = starlings_runtime)]
impl Slow {
    fn init(gate: Arc<Notify>) -> Self {
        Self { kept: Vec::new(), gate }
    }

    #[cast]
    async fn wait(&mut self) {
        self.gate.notified().await;
    }

    #[cast]
    fn keep(&mut self, item: u32) {
        self.kept.push(item);
    }

    #[call]
    fn kept(&self) -> Vec<u32> {
        self.kept.clone()
    }
}

/// Sends numbers starting at `first` until the receiver's mailbox is full. Returns the first number that was refused.
fn fill(slow: &Pid<Slow>, first: u32) -> u32 {
    let refused = (first..10_000).find(|item| slow.keep(*item).is_err());
    refused.expect("the mailbox should fill up, because it holds only four messages")
}

/// Spawns an actor on `b` that blocks in its first message until `gate` is notified. Returns its pid as `b` and as `a` see
/// it.
async fn held_up(a: &Node, b: &Node, gate: &Arc<Notify>) -> (Pid<Slow>, Pid<Slow>) {
    let here = b.spawn::<Slow>(Arc::clone(gate)).await.unwrap();
    let slow = a.pid::<Slow>(here.any());
    slow.wait().unwrap();
    (here, slow)
}

// promise: message.pause: The mailbox accepts messages that were in flight beyond its capacity.
#[tokio::test(start_paused = true)]
async fn senders_pause_and_nothing_that_was_accepted_is_lost() {
    let (a, b) = (node("a@h"), node("b@h"));
    let bridge = Bridge::between(&a, &b);
    let gate = Arc::<Notify>::default();
    let slow = b.spawn::<Slow>(Arc::clone(&gate)).await.unwrap();
    let other = b.spawn::<Counter>(0).await.unwrap();
    let (slow, other) = (a.pid::<Slow>(slow.any()), a.pid::<Counter>(other.any()));

    slow.wait().unwrap();
    let next = fill(&slow, 0);
    assert_eq!(slow.keep(next), Err(CastError::Overloaded), "further casts are refused too");
    assert_eq!(slow.kept().await, Err(CallError::Overloaded));
    other.add(1).unwrap();
    assert_eq!(other.get().await, Ok(1), "other actors are not blocked");

    let waiter = tokio::spawn({
        let slow = slow.clone();
        async move { slow.cast_wait(SlowMessage::Keep { item: next }).await }
    });
    assert!(!waiter.is_finished());
    gate.notify_one();
    assert_eq!(waiter.await.unwrap(), Ok(()));
    assert_eq!(slow.kept().await, Ok((0..=next).collect()), "in order, without a gap");
    drop(bridge);
}

#[tokio::test(start_paused = true)]
async fn what_was_under_way_when_the_mailbox_filled_up_is_taken() {
    let (a, b) = (node("a@h"), node("b@h"));
    let bridge = Bridge::between(&a, &b);
    let gate = Arc::<Notify>::default();
    let (_, slow) = held_up(&a, &b, &gate).await;
    bridge.hold(&a);
    (0..100).for_each(|item| slow.keep(item).unwrap());
    bridge.release(&a);
    assert_eq!(slow.keep(100), Err(CastError::Overloaded));
    assert_eq!(b.counters().read().refused, 0);
    gate.notify_one();
    eventually("it takes more", async || slow.keep(100).is_ok()).await;
    assert_eq!(slow.kept().await, Ok((0..=100).collect()));
}

/// The message that is sent on the actor's own node.
const OWN: u32 = 99;

/// Goal: if the mailbox gets room while the pause is being sent, the resume is still sent, and follows the pause.
/// Method: delay the pause until the actor has handled all its messages on another thread.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn room_that_is_made_as_the_pause_is_sent_is_told_after_it() {
    let (a, b) = (node("a@h"), node("b@h"));
    let bridge = Bridge::between(&a, &b);
    let gate = Arc::<Notify>::default();
    let (here, slow) = held_up(&a, &b, &gate).await;
    eventually("it waits", async || b.actor_info(here.any()).is_some_and(|info| info.handled == 1))
        .await;
    bridge.hold(&a);
    // The last message does not fit, and no later message follows that could trigger another pause.
    (0..5).for_each(|item| slow.keep(item).unwrap());
    let is_worked_off = Arc::new(AtomicBool::new(false));
    let (node, worked_off) = (b.clone(), Arc::clone(&is_worked_off));
    bridge.before_next(&b, move || {
        gate.notify_one();
        let (deadline, is_busy) = (Instant::now() + DEADLINE, || {
            node.actor_info(here.any()).is_some_and(|info| info.mailbox_len > 0)
        });
        let work_off = || {
            while is_busy() {
                assert!(Instant::now() < deadline, "the actor should empty its mailbox");
                std::thread::yield_now();
            }
        };
        work_off();
        // Once the actor has received this message, it has asked for its next batch and seen that there is room.
        here.keep(OWN).unwrap();
        work_off();
        worked_off.store(true, Ordering::SeqCst);
    });
    tokio::task::block_in_place(|| bridge.release(&a));
    assert!(is_worked_off.load(Ordering::SeqCst), "a pause was sent");
    let waits = slow.cast_wait(SlowMessage::Keep { item: 5 });
    assert_eq!(timeout(DEADLINE, waits).await, Ok(Ok(())), "no sender stays paused forever");
    let kept = slow.kept().await.unwrap().into_iter().filter(|item| *item != OWN);
    assert_eq!(kept.collect::<Vec<_>>(), (0..=5).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn senders_to_a_name_pause_too() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let gate = Arc::<Notify>::default();
    let slow = b.spawn::<Slow>(Arc::clone(&gate)).await.unwrap();
    b.register("slow", &slow).unwrap();
    slow.wait().unwrap();
    let on_b = a.on(b.name());
    let keep = |item| on_b.cast_named::<Slow>("slow", SlowMessage::Keep { item });
    let next = (0..10_000).find(|item| keep(*item).is_err()).unwrap();
    assert_eq!(keep(next), Err(CastError::Overloaded));
    gate.notify_one();
    eventually("it takes more", async || keep(next).is_ok()).await;
    eventually("all are there", async || slow.kept().await == Ok((0..=next).collect())).await;
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_exits_with_a_full_mailbox_blocks_no_sender() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let (here, slow) = held_up(&a, &b, &Arc::default()).await;
    let next = fill(&slow, 0);
    b.kill(&here);
    assert_eq!(slow.cast_wait(SlowMessage::Keep { item: next }).await, Ok(()));
    assert_eq!(slow.kept().await, Err(CallError::NoProc));
    eventually("it is counted", async || b.counters().read().undeliverable == 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_session_takes_its_pauses_along() {
    let (a, b) = (node("a@h"), node("b@h"));
    let bridge = Bridge::between(&a, &b);
    let gate = Arc::<Notify>::default();
    let (here, slow) = held_up(&a, &b, &gate).await;
    let first = fill(&slow, 0);
    bridge.cut();
    let waits = slow.cast_wait(SlowMessage::Keep { item: 0 }).await;
    assert!(matches!(waits, Err(CastError::NoConnection(_))), "{waits:?}");

    let _again = Bridge::between(&a, &b);
    assert_eq!(slow.keep(first), Ok(()), "the new session is not paused yet");
    assert_eq!(slow.keep(first + 1), Err(CastError::Overloaded), "the sender was paused again");
    gate.notify_one();
    eventually("it takes more", async || slow.keep(first + 1).is_ok()).await;
    assert_eq!(slow.kept().await, Ok((0..=first + 1).collect()));
    b.stop(&here, ExitReason::Normal);
}

/// Answers with as many bytes as the call asks for.
struct Archive;

#[actor(name = "test.archive", spawnable = false, crate = starlings_runtime)]
impl Archive {
    fn init() -> Self {
        Self
    }

    #[call]
    fn read(&self, bytes: usize) -> Vec<u8> {
        vec![0; bytes]
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_is_told_if_there_is_no_room_for_the_answer() {
    let (a, b) = (node("a@h"), node("b@h"));
    let bridge = Bridge::between(&a, &b);
    let there = a.pid::<Archive>(b.spawn::<Archive>(()).await.unwrap().any());
    bridge.refuse_above(&b, 1000);
    let refused = there.read(1000).await;
    assert!(matches!(&refused, Err(CallError::BadMessage(why)) if why.contains("the reply")));
    assert_eq!(there.read(100).await.map(|bytes| bytes.len()), Ok(100));
}
