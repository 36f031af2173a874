//! Tests of misbehaving programs, which may harm themselves but not other actors.

mod guests;
#[cfg(target_os = "linux")]
mod memory;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use starlings_runtime::internal::inspection::NodeForInspection;
use starlings_runtime::{
    AnyPid, CallError, CastError, ExitReason, Node, Pid, Reply, SupervisorMethods as _,
    SupervisorSpec, actor, spec,
};
use tokio::sync::oneshot;

use crate::fixture::{Counter, CounterMethods as _, eventually, node};
use crate::links::link;
use crate::puppet::{
    ExitKind, PuppetMethods as _, Seen, both, end, on, one_node, puppet, script, trapper, watchers,
};

/// process_SUITE: low_prio, yield
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn an_actor_that_never_yields_holds_up_no_other_and_can_be_killed_later() {
    let nodes = one_node();
    let (stuck, trapping) = (puppet(&nodes.a).await, trapper(&nodes.a).await);
    link(&trapping, &stuck).await;
    let (goes_on, stands) = (Arc::new(AtomicBool::new(false)), oneshot::channel());
    let (held, (enters, entered)) = (Arc::clone(&goes_on), stands);
    let spin = script(move |_| {
        let _ = enters.send(());
        while !held.load(Ordering::Acquire) {
            std::thread::yield_now();
        }
        Box::pin(std::future::pending())
    });
    stuck.play(spin).unwrap();
    entered.await.unwrap();
    for n in 0..1000 {
        let other = nodes.a.spawn::<Counter>(n).await.unwrap();
        assert_eq!(other.get().await, Ok(n));
        nodes.a.kill(&other);
    }
    let down = nodes.a.monitor(&stuck);
    nodes.a.kill(&stuck);
    assert_eq!(trapping.seen().await, Ok(vec![]), "the killed actor is still blocking its thread");
    goes_on.store(true, Ordering::Release);
    assert_eq!(down.await.reason, ExitReason::Killed);
    assert_eq!(
        trapping.seen().await,
        Ok(vec![Seen::Exit(stuck.any().clone(), ExitReason::Killed)])
    );
}

/// Panics at every message.
#[derive(Debug)]
struct Doomed;

#[actor(crate = starlings_runtime)]
impl Doomed {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn hear(&mut self) {
        panic!("cast");
    }

    #[call]
    fn answer(&mut self) {
        panic!("call");
    }

    #[info]
    fn happen(&mut self, _: u8) {
        panic!("info");
    }
}

/// supervisor_SUITE: permanent_abnormal: a child that fails at every message
#[tokio::test(start_paused = true)]
async fn a_child_that_panics_in_every_handler_makes_its_supervisor_give_up() {
    let node = node("a@h");
    let spec = SupervisorSpec::one_for_one().child(spec::<Doomed>(()).id("bad"));
    let supervisor = spec.start(&node).await.unwrap();
    let mut down = node.monitor(&supervisor);
    let (mut crashed, mut reasons) = (Vec::<AnyPid>::new(), Vec::new());
    let reason = loop {
        tokio::select! {
            down = &mut down => break down.reason,
            children = supervisor.which_children() => {
                let running = children.ok().and_then(|children| children[0].pid.clone());
                if let Some(child) = running.filter(|child| !crashed.contains(child)) {
                    let (ended, doomed) = (node.monitor(&child), node.pid::<Doomed>(&child));
                    match crashed.len() % 3 {
                        0 => doomed.hear().unwrap(),
                        1 => drop(tokio::spawn(doomed.answer().send())),
                        _ => assert!(node.notify(&child, 1_u8)),
                    }
                    crashed.push(child);
                    reasons.push(ended.await.reason);
                }
            }
        }
    };
    assert_eq!(reason, ExitReason::Shutdown);
    let panics = ["cast", "call", "info", "cast"].map(|what| ExitReason::Panic(what.to_owned()));
    assert_eq!(reasons, panics, "three restarts, and no more");
    assert_eq!(node.actors_count(), 0);
}

/// process_SUITE: spawn_opt_heap_size, with the smallest mailbox
#[tokio::test(start_paused = true)]
async fn a_mailbox_of_no_capacity_holds_one_message() {
    let node = node("a@h");
    let counter = node.spawn::<Counter>(0).capacity(0).await.unwrap();
    let sent = [counter.add(1), counter.add(1), counter.add(1)];
    assert_eq!(sent, [Ok(()), Err(CastError::Overloaded), Err(CastError::Overloaded)]);
    eventually("there is room", async || counter.get().await == Ok(1)).await;
}

/// monitor_SUITE: list_cleanup, mixer
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_hundred_thousand_monitors_and_demonitors_leave_nothing() {
    for nodes in both() {
        let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        let watched = target.any().clone();
        let most = on(&watcher, move |cx| {
            for _ in 0..100 {
                let monitors: Vec<_> = (0..1000).map(|_| cx.monitor(&watched)).collect();
                assert!(monitors.into_iter().all(|monitor| cx.demonitor(monitor)));
            }
            cx.monitor(&watched)
        })
        .await;
        assert_eq!(watchers(&nodes.b, &target), 1);
        assert_eq!(nodes.a.actor_info(watcher.any()).unwrap().monitors, 1);
        let reason = end(&nodes.b, &target, ExitKind::Error).await;
        assert_eq!(watcher.seen().await, Ok(vec![Seen::Down(most, reason)]));
    }
}

/// erpc_SUITE: call_reqtmo, a hundred thousand times
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_hundred_thousand_calls_that_time_out_leave_no_timers_and_no_slots() {
    for nodes in both() {
        let hung = nodes.b.spawn::<Counter>(0).capacity(200_000).await.unwrap();
        let seen: Pid<Counter> = nodes.a.pid(hung.any());
        let call = || Box::pin(seen.hang().timeout(Duration::from_secs(1)).send());
        let mut calls: Vec<_> = (0..100_000).map(|_| call()).collect();
        let pending = std::future::poll_fn(|cx| {
            let pending = calls.iter_mut().filter_map(|call| match call.as_mut().poll(cx) {
                Poll::Pending => Some(()),
                Poll::Ready(_) => None,
            });
            Poll::Ready(pending.count())
        });
        assert_eq!(pending.await, 100_000);
        let slots = if nodes.a.name() == nodes.b.name() { 0 } else { 100_000 };
        assert_eq!((nodes.a.timers_count(), nodes.a.answers_awaited()), (100_000, slots));
        for call in calls {
            assert_eq!(call.await, Err(CallError::Timeout));
        }
        assert_eq!((nodes.a.timers_count(), nodes.a.answers_awaited()), (0, 0));
        nodes.b.kill(&hung);
        eventually("it ends", async || nodes.b.actors_count() == 0).await;
        assert_eq!(nodes.b.timers_count(), 0);
    }
}

/// A value that panics when it is dropped.
struct Bomb(u64);

impl Drop for Bomb {
    fn drop(&mut self) {
        panic!("bomb {}", self.0);
    }
}

/// Receives `Bomb` messages.
#[derive(Debug)]
struct Target;

#[actor(crate = starlings_runtime)]
impl Target {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn bomb(&mut self, bomb: Bomb) {
        drop(bomb);
    }

    #[call]
    fn ask(&mut self) -> u64 {
        1
    }

    #[cast]
    async fn wait(&mut self, gate: oneshot::Receiver<()>, entered: oneshot::Sender<()>) {
        let _ = entered.send(());
        let _ = gate.await;
    }
}

async fn target(node: &Node) -> (Pid<Target>, oneshot::Sender<()>) {
    let target = node.spawn::<Target>(()).name("target").await.unwrap();
    let ((go, gate), (enters, entered)) = (oneshot::channel(), oneshot::channel());
    target.wait(gate, enters).unwrap();
    entered.await.unwrap();
    (target, go)
}

/// process_SUITE: otp_6237: queued messages that panic when they are dropped
#[tokio::test(start_paused = true)]
async fn messages_that_panic_when_they_are_dropped_keep_no_exit_from_being_reported() {
    for how in [ExitReason::Shutdown, ExitReason::Killed, ExitReason::error("by hand")] {
        let node = node("a@h");
        let (target, go) = target(&node).await;
        (0..3).for_each(|n| target.bomb(Bomb(n)).unwrap());
        let (asked, down) = (target.ask().send(), node.monitor(&target));
        if how == ExitReason::Shutdown {
            node.stop(&target, how.clone());
        } else if how == ExitReason::Killed {
            node.kill(&target);
        } else {
            node.exit(&target, how.clone());
        }
        drop(go);
        assert_eq!(down.await.reason, how);
        assert_eq!(asked.await, Err(CallError::Down(how.clone())), "{how:?}");
        assert_eq!((node.whereis("target"), node.actors_count()), (None, 0));
    }
}

/// process_SUITE: otp_6237: messages that the actor has already taken from its mailbox
#[tokio::test(start_paused = true)]
async fn current_messages_that_panic_when_they_are_dropped_stop_only_their_actor() {
    let node = node("a@h");
    let (target, go) = target(&node).await;
    (0..3).for_each(|n| target.bomb(Bomb(n)).unwrap());
    let (asked, down) = (target.ask().send(), node.monitor(&target));
    go.send(()).unwrap();
    let reason = ExitReason::Panic("bomb 0".to_owned());
    assert_eq!(down.await.reason, reason);
    assert_eq!(asked.await, Err(CallError::Down(reason)));
    assert_eq!((node.whereis("target"), node.actors_count()), (None, 0));
}

/// process_SUITE: process_info_lock_reschedule: an actor is killed while it holds a lock on another actor's replies
#[tokio::test(start_paused = true)]
async fn a_kill_frees_the_lock_that_its_victim_held() {
    for nodes in both() {
        let holder = puppet(&nodes.b).await;
        let shelf = Arc::new(tokio::sync::Mutex::new(Vec::<Reply<u64>>::new()));
        let (reply, answered) = asking(&nodes.b, &shelf).await;
        let (held, (enters, entered)) = (Arc::clone(&shelf), oneshot::channel());
        let hold = script(move |_| {
            Box::pin(async move {
                let _lock = held.lock().await;
                let _ = enters.send(());
                std::future::pending().await
            })
        });
        holder.play(hold).unwrap();
        entered.await.unwrap();
        assert!(shelf.try_lock().is_err());
        end(&nodes.b, &holder, ExitKind::Kill).await;
        shelf.lock().await.remove(0).send(7);
        assert_eq!(answered.await.unwrap(), Ok(7));
        drop(reply);
    }
}

/// Calls a new actor, which stores the reply on the shelf.
async fn asking(
    node: &Node,
    shelf: &Arc<tokio::sync::Mutex<Vec<Reply<u64>>>>,
) -> (Pid<Shelver>, tokio::task::JoinHandle<Result<u64, CallError>>) {
    let shelver = node.spawn::<Shelver>(Arc::clone(shelf)).await.unwrap();
    let asked = tokio::spawn(shelver.shelve().send());
    eventually("it is asked", async || shelf.lock().await.len() == 1).await;
    (shelver, asked)
}

#[derive(Debug)]
struct Shelver(Arc<tokio::sync::Mutex<Vec<Reply<u64>>>>);

#[actor(crate = starlings_runtime)]
impl Shelver {
    fn init(shelf: Arc<tokio::sync::Mutex<Vec<Reply<u64>>>>) -> Self {
        Self(shelf)
    }

    #[call]
    async fn shelve(&mut self, reply: Reply<u64>) {
        self.0.lock().await.push(reply);
    }
}

/// process_SUITE: down_aliasmonitor: the reply is held by another actor, which is killed
#[tokio::test(start_paused = true)]
async fn a_call_that_is_dropped_with_another_actor_fails_with_a_timeout_or_the_exit_of_the_callee()
{
    for ends in [false, true] {
        let nodes = one_node();
        let (holder, shelf) = (puppet(&nodes.a).await, Arc::default());
        let (shelver, answered) = asking(&nodes.a, &shelf).await;
        let reply = shelf.lock().await.remove(0);
        let hold = script(move |_| {
            Box::pin(async move {
                let _reply = reply;
                std::future::pending().await
            })
        });
        holder.play(hold).unwrap();
        end(&nodes.a, &holder, ExitKind::Kill).await;
        if ends {
            nodes.a.kill(&shelver);
            let down = CallError::Down(ExitReason::Killed);
            assert_eq!(answered.await.unwrap(), Err(down));
        } else {
            assert_eq!(answered.await.unwrap(), Err(CallError::Timeout));
        }
    }
}
