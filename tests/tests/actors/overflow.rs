//! Full mailboxes, and draining them.

mod remote;

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{CallError, CastError, Cx, ExitReason, Node, Pid, actor};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::bridge::Bridge;
use crate::fixture::{Watcher, WatcherMethods as _, eventually, node};

/// Declares an actor with one of the four overflow policies. It has a mailbox of four messages, and can be blocked.
macro_rules! keeper {
    ($name:ident, $methods:ident, $wire:literal, $overflow:ident) => {
        #[derive(Debug)]
        struct $name(Vec<u32>);

        #[actor(name = $wire, capacity = 4, overflow = $overflow, spawnable = false,
                                                                        crate = starlings_runtime)]
        impl $name {
            fn init() -> Self {
                Self(Vec::new())
            }

            #[cast]
            fn keep(&mut self, item: u32) {
                self.0.push(item);
            }

            #[call]
            fn kept(&self) -> Vec<u32> {
                self.0.clone()
            }

            #[cast]
            async fn wait(&mut self, millis: u64) {
                tokio::time::sleep(Duration::from_millis(millis)).await;
            }
        }
    };
}

keeper!(Refuses, RefusesMethods, "test.refuses", Refuse);
keeper!(Waits, WaitsMethods, "test.waits", Wait);
keeper!(DropsOldest, DropsOldestMethods, "test.drops_oldest", DropOldest);
keeper!(DropsNewest, DropsNewestMethods, "test.drops_newest", DropNewest);

/// Waits until the actor is in its first handler and its mailbox is empty.
async fn busy(node: &Node, pid: &impl AsRef<starlings_runtime::AnyPid>) {
    eventually("it is busy", async || {
        let info = node.actor_info(pid.as_ref()).unwrap();
        info.handled == 1 && info.mailbox_len == 0
    })
    .await;
}

// promise: message.overflow: An actor can choose what happens when its mailbox is full: calls from its own node wait
// for room, or the oldest message is dropped, or the newest message is dropped. With `DropOldest`, the actor takes all
// waiting messages as its next batch as soon as it has handled or answered the last message of a batch, and those are
// not dropped.
#[tokio::test(start_paused = true)]
async fn refuse_gives_back_what_is_too_much() {
    let node = node("a@h");
    let keeper = node.spawn::<Refuses>(()).await.unwrap();
    keeper.wait(1000).unwrap();
    busy(&node, &keeper).await;
    (0..4).for_each(|item| keeper.keep(item).unwrap());
    assert_eq!(keeper.keep(4), Err(CastError::Overloaded));
    assert_eq!(keeper.kept().await, Err(CallError::Overloaded));
    eventually("there is room", async || keeper.keep(5).is_ok()).await;
    assert_eq!(keeper.kept().await, Ok(vec![0, 1, 2, 3, 5]));
    assert!(node.counters().read().overflows >= 2);
}

/// The runtime has one thread, so the actor takes nothing while the exits are sent.
#[tokio::test(start_paused = true)]
async fn explicit_exit_signals_have_a_limit_of_their_own() {
    const ROOM: usize = 65_536;
    let node = node("a@h");
    let watcher = node.spawn::<Watcher>(true).capacity(10).await.unwrap();
    for _ in 0..10 + ROOM + 5 {
        node.exit(&watcher, ExitReason::Shutdown);
    }
    assert_eq!(node.counters().read().overflows, 5);
    assert_eq!(watcher.exits().await.unwrap().len(), 10 + ROOM);
    node.exit(&watcher, ExitReason::Shutdown);
    eventually("there is room again", async || {
        watcher.exits().await.unwrap().len() == 10 + ROOM + 1
    })
    .await;
}

// promise: message.overflow
#[tokio::test(start_paused = true)]
async fn wait_lets_calls_wait_for_room_within_their_time() {
    let node = node("a@h");
    let keeper = node.spawn::<Waits>(()).await.unwrap();
    keeper.wait(1000).unwrap();
    busy(&node, &keeper).await;
    (0..4).for_each(|item| keeper.keep(item).unwrap());
    assert_eq!(keeper.keep(4), Err(CastError::Overloaded), "a cast never waits");
    let early = keeper.kept().timeout(Duration::from_millis(10)).await;
    assert_eq!(early, Err(CallError::Overloaded));
    assert_eq!(keeper.kept().await, Ok(vec![0, 1, 2, 3]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn later_messages_stay_behind_calls_that_wait_for_room() {
    let node = node("a@h");
    let keeper = node.spawn::<Waits>(()).await.unwrap();

    let mut rounds = Vec::new();
    for item in 0..200 {
        rounds.push([(); 8].map(|()| keeper.kept().timeout(Duration::from_secs(60)).send()));
        if keeper.keep(item).is_err() {
            keeper.waiting().keep(item).await.unwrap();
        }
    }

    for (casts_before, calls) in rounds.into_iter().enumerate() {
        for call in calls {
            assert_eq!(call.await.unwrap().len(), casts_before);
        }
    }
}

/// An actor frees a slot for each message of a batch as it handles that message, not only at the end of the batch.
#[tokio::test(start_paused = true)]
async fn a_waiting_sender_gets_room_with_the_next_message_that_is_handled() {
    let node = node("a@h");
    let keeper = node.spawn::<Waits>(()).await.unwrap();
    keeper.wait(1000).unwrap();
    busy(&node, &keeper).await;
    (0..4).for_each(|_| keeper.wait(1000).unwrap());
    let handled = async |count| node.actor_info(keeper.any()).unwrap().handled == count;
    eventually("it has the others in hand", async || handled(2).await).await;
    keeper.keep(0).unwrap();
    let since = Instant::now();
    let call = keeper.kept().send();
    let cast = keeper.cast_wait(WaitsMessage::Keep { item: 1 });
    let (kept, ()) = tokio::join!(call, async {
        cast.await.unwrap();
        let waited = since.elapsed().as_millis();
        assert!((1900..2000).contains(&waited), "the call got the first free slot: {waited}");
    });
    assert_eq!(kept, Ok(vec![0]));
}

#[tokio::test(start_paused = true)]
async fn wait_ends_when_the_actor_exits() {
    let node = node("a@h");
    let keeper = node.spawn::<Waits>(()).await.unwrap();
    keeper.wait(60_000).unwrap();
    busy(&node, &keeper).await;
    (0..4).for_each(|item| keeper.keep(item).unwrap());
    let waiting = keeper.kept().send();
    node.kill(&keeper);
    assert_eq!(waiting.await, Err(CallError::NoProc));
}

// promise: message.overflow
#[tokio::test(start_paused = true)]
async fn drop_oldest_keeps_the_latest_and_answers_the_calls_it_drops() {
    let node = node("a@h");
    let keeper = node.spawn::<DropsOldest>(()).await.unwrap();
    keeper.wait(1000).unwrap();
    busy(&node, &keeper).await;
    let dropped = keeper.kept().send();
    (0..6).for_each(|item| keeper.keep(item).unwrap());
    assert_eq!(dropped.await, Err(CallError::Overloaded));
    let info = node.actor_info(keeper.any()).unwrap();
    assert_eq!((info.mailbox_len, info.dropped), (4, 3));
    eventually("it has caught up", async || {
        node.actor_info(keeper.any()).unwrap().mailbox_len == 0
    })
    .await;
    assert_eq!(keeper.kept().await, Ok(vec![2, 3, 4, 5]));
    assert_eq!(node.counters().read().overflows, 3);
}

/// Sequence: the answer wakes the caller, whose thread sends before the actor's thread has taken the full queue.
#[tokio::test(start_paused = true)]
async fn a_caller_that_has_its_answer_pushes_out_nothing_that_the_actor_is_free_to_take() {
    struct Caller(Pid<DropsOldest>);
    impl Wake for Caller {
        fn wake(self: Arc<Self>) {
            self.0.keep(4).unwrap();
        }
    }
    let node = node("a@h");
    let keeper = node.spawn::<DropsOldest>(()).await.unwrap();
    keeper.wait(1000).unwrap();
    let mut call = pin!(keeper.kept().send());
    let waker = Waker::from(Arc::new(Caller(keeper.clone())));
    assert!(call.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    let handled = async |count| node.actor_info(keeper.any()).unwrap().handled >= count;
    eventually("it has both in hand", async || handled(1).await).await;
    (0..4).for_each(|item| keeper.keep(item).unwrap());
    eventually("it has caught up", async || handled(6).await).await;
    assert_eq!(keeper.kept().await, Ok(vec![0, 1, 2, 3, 4]));
}

#[tokio::test(start_paused = true)]
async fn drop_newest_keeps_what_came_first() {
    let node = node("a@h");
    let keeper = node.spawn::<DropsNewest>(()).await.unwrap();
    keeper.wait(1000).unwrap();
    busy(&node, &keeper).await;
    (0..6).for_each(|item| keeper.keep(item).unwrap());
    assert_eq!(keeper.kept().await, Err(CallError::Overloaded));
    eventually("it has caught up", async || {
        node.actor_info(keeper.any()).unwrap().mailbox_len == 0
    })
    .await;
    assert_eq!(keeper.kept().await, Ok(vec![0, 1, 2, 3]));
    assert_eq!(node.counters().read().overflows, 3);
}

#[tokio::test(start_paused = true)]
async fn calls_from_other_nodes_that_are_dropped_answer_too() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let here = b.spawn::<DropsOldest>(()).await.unwrap();
    let there: Pid<DropsOldest> = a.pid(here.any());
    there.wait(1000).unwrap();
    busy(&b, &here).await;
    let dropped = there.kept().send();
    (0..4).for_each(|item| there.keep(item).unwrap());
    assert_eq!(dropped.await, Err(CallError::Overloaded));
}

/// The age of the oldest message is visible from outside, even the first time that a hung actor is inspected.
#[tokio::test]
#[ignore = "real time"]
async fn the_age_of_the_oldest_message_can_be_read() {
    let node = node("a@h");
    let keeper = node.spawn::<Refuses>(()).await.unwrap();
    assert_eq!(node.actor_info(keeper.any()).unwrap().oldest, None);
    keeper.wait(10_000).unwrap();
    busy(&node, &keeper).await;
    assert_eq!(node.actor_info(keeper.any()).unwrap().oldest, None, "no message is queued");
    keeper.keep(1).unwrap();
    let sent = Instant::now();
    eventually("time has passed", async || sent.elapsed() > Duration::from_millis(50)).await;
    keeper.keep(2).unwrap();
    let oldest = node.actor_info(keeper.any()).unwrap().oldest.unwrap();
    assert!(oldest >= Duration::from_millis(35), "{oldest:?}");
}

/// Records the messages that it receives, once it is released.
#[derive(Debug)]
struct Gated {
    gate: Arc<Notify>,
    count: u32,
}

#[actor(name = "test.gated", spawnable = false, crate = starlings_runtime)]
impl Gated {
    fn init(gate: Arc<Notify>) -> Self {
        Self { gate, count: 0 }
    }

    #[call]
    async fn pass(&mut self) -> u32 {
        self.gate.notified().await;
        self.count += 1;
        self.gate.notify_one();
        self.count
    }
}

// promise: end.drain
#[tokio::test(start_paused = true)]
async fn a_drained_actor_handles_what_is_queued_and_lets_nothing_more_in() {
    let (node, gate) = (node("a@h"), Arc::new(Notify::new()));
    let gated = node.spawn::<Gated>(Arc::clone(&gate)).await.unwrap();
    let queued: Vec<_> = (0..5).map(|_| gated.pass().send()).collect();
    let (drainer, pid) = (node.clone(), gated.clone());
    let drained = tokio::spawn(async move { drainer.drain(&pid, Duration::from_secs(30)).await });
    let refused = async || gated.pass().timeout(Duration::ZERO).await == Err(CallError::NoProc);
    eventually("nothing more is let in", refused).await;
    gate.notify_one();
    for call in queued {
        assert!(call.await.is_ok());
    }
    assert_eq!(drained.await.unwrap(), ExitReason::Shutdown);
}

/// An event that is always followed by another.
#[derive(Debug)]
struct Again;

/// Always has an event pending, like an actor whose timer fires faster than the actor can handle it.
struct Restless;

#[actor(crate = starlings_runtime)]
impl Restless {
    fn init(_args: (), cx: &mut Cx<Self>) -> Self {
        cx.node().notify(cx.pid().any(), Again);
        Self
    }
    #[info]
    fn again(&mut self, _: Again, cx: &mut Cx<Self>) {
        cx.node().notify(cx.pid().any(), Again);
    }
}

#[tokio::test(start_paused = true)]
async fn the_largest_capacity_is_as_good_as_any() {
    let node = node("a@h");
    let trapper = node.spawn::<Watcher>(true).capacity(usize::MAX).await.unwrap();
    node.exit(&trapper, ExitReason::error("by hand"));
    eventually("it has it", async || trapper.exits().await.unwrap().len() == 1).await;
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_always_has_events_can_be_drained() {
    let node = node("a@h");
    let restless = node.spawn::<Restless>(()).await.unwrap();
    assert_eq!(node.drain(&restless, Duration::from_secs(30)).await, ExitReason::Shutdown);
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_does_not_drain_or_stop_in_time_is_killed() {
    let (node, gate) = (node("a@h"), Arc::new(Notify::new()));
    for drains in [true, false] {
        let gated = node.spawn::<Gated>(Arc::clone(&gate)).await.unwrap();
        let hung = gated.pass().timeout(Duration::from_secs(60)).send();
        busy(&node, &gated).await;
        let within = Duration::from_secs(1);
        let reason = match drains {
            true => node.drain(&gated, within).await,
            false => node.stop_within(&gated, ExitReason::Shutdown, within).await,
        };
        assert_eq!(reason, ExitReason::Killed);
        assert!(matches!(
            hung.await,
            Err(CallError::Down(ExitReason::Killed)) | Err(CallError::NoProc)
        ));
    }
    let gone = node.spawn::<Gated>(gate).await.unwrap();
    let within = Duration::from_secs(1);
    assert_eq!(node.stop_within(&gone, ExitReason::Normal, within).await, ExitReason::Normal);
    assert_eq!(node.drain(&gone, within).await, ExitReason::NoProc, "the actor has already exited");
}

/// Goal: a producer can check for room first, and so avoid building a large event that would be refused.
#[tokio::test(start_paused = true)]
async fn room_for_an_event_is_known_before_the_event_is_made() {
    let node = node("a@h");
    let pid = node.spawn::<Refuses>(()).await.unwrap();
    assert!(node.has_room(pid.any()));
    pid.wait(60_000).unwrap();
    busy(&node, &pid).await;
    while node.has_room(pid.any()) {
        assert!(node.offer(pid.any(), "an event"), "there was room");
    }
    assert!(!node.offer(pid.any(), "an event"), "there was no room");
    let ended = node.monitor(&pid);
    node.kill(&pid);
    ended.await;
    assert!(!node.has_room(pid.any()), "the actor has exited");
}
