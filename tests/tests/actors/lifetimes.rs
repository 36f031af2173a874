//! Tests of exits at every stage of an actor's lifecycle, and of the resources that an exit releases.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Waker};
use std::time::Duration;

use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{CallError, ExitReason, Node, Pid, RegisterError, SpawnError};
use tokio::sync::Notify;

use crate::fixture::{asked, eventually, node};
use crate::links::link;
use crate::puppet::{
    EXIT_KINDS, ExitKind, Puppet, PuppetMethods as _, Script, Seen, both, busy, end, links, on,
    one_node, puppet, script, trapper, watchers,
};

/// A spawn in progress.
trait Spawned: Future<Output = Result<Pid<Puppet>, SpawnError>> + Send + Unpin + 'static {}

impl<F> Spawned for F where
    F: Future<Output = Result<Pid<Puppet>, SpawnError>> + Send + Unpin + 'static
{
}

/// Begins to spawn a named puppet. Returns its pid before its `init` has run.
fn begin(node: &Node, first: Script) -> (impl Spawned + use<>, Pid<Puppet>) {
    let spawning = asked(node.spawn::<Puppet>(first).name("child"));
    (spawning, node.pid(&node.whereis("child").unwrap()))
}

/// Returns an `init` script that signals when it has begun, and then waits.
fn waiting() -> (Script, Arc<Notify>, Arc<Notify>) {
    let (begun, gate) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    let (begins, waits) = (Arc::clone(&begun), Arc::clone(&gate));
    let first = script(move |_| {
        Box::pin(async move {
            begins.notify_one();
            waits.notified().await;
            Ok(())
        })
    });
    (first, begun, gate)
}

fn no_child(spawned: &Result<Pid<Puppet>, SpawnError>, node: &Node, reason: ExitReason) {
    assert_eq!(*spawned, Err(SpawnError::InitFailed(reason)));
    assert_eq!((node.actors_count(), node.registered()), (0, vec![]));
}

/// process_SUITE: t_exit_1, in `init`
#[tokio::test(start_paused = true)]
async fn an_init_that_fails_or_panics_leaves_nothing() {
    let node = node("a@h");
    let fails = script(|_| Box::pin(async { Err(ExitReason::custom("Odd", "start")) }));
    let spawned = node.spawn::<Puppet>(fails).name("child").await;
    no_child(&spawned, &node, ExitReason::custom("Odd", "start"));
    let panics = script(|_| Box::pin(async { panic!("boom") }));
    let spawned = node.spawn::<Puppet>(panics).name("child").await;
    no_child(&spawned, &node, ExitReason::Panic("boom".to_owned()));
}

/// process_SUITE: t_exit_2_catch: a kill or an exit signal arrives while the actor starts
#[tokio::test(start_paused = true)]
async fn a_kill_and_an_exit_reach_an_init() {
    for (kills, reason) in [(true, ExitReason::Killed), (false, ExitReason::error("enough"))] {
        let node = node("a@h");
        let (first, begun, _gate) = waiting();
        let (spawning, new_child) = begin(&node, first);
        let spawning = tokio::spawn(spawning);
        begun.notified().await;
        let down = node.monitor(&new_child);
        if kills {
            node.kill(&new_child);
        } else {
            node.exit(&new_child, reason.clone());
        }
        assert_eq!(down.await.reason, reason, "a monitor created during init sees the exit");
        no_child(&spawning.await.unwrap(), &node, reason);
    }
}

/// process_SUITE: exit_and_timeout: the actor is killed before it has run at all
#[tokio::test(start_paused = true)]
async fn a_kill_before_the_first_poll_lets_nothing_run() {
    let (node, ran) = (node("a@h"), Arc::new(AtomicBool::new(false)));
    let runs = Arc::clone(&ran);
    let first = script(move |_| {
        runs.store(true, Ordering::Release);
        Box::pin(async { Ok(()) })
    });
    let (spawning, new_child) = begin(&node, first);
    node.kill(&new_child);
    no_child(&spawning.await, &node, ExitReason::Killed);
    assert!(!ran.load(Ordering::Acquire));
}

/// gen_server: a stop while `init` runs
#[tokio::test(start_paused = true)]
async fn a_stop_during_init_takes_effect_after_it() {
    let node = node("a@h");
    let (first, begun, gate) = waiting();
    let (spawning, new_child) = begin(&node, first);
    let spawning = tokio::spawn(spawning);
    begun.notified().await;
    node.stop(&new_child, ExitReason::custom("Moved", ""));
    new_child.hear(1).unwrap();
    let down = node.monitor(&new_child);
    gate.notify_one();
    assert_eq!(spawning.await.unwrap(), Ok(new_child));
    assert_eq!(down.await.reason, ExitReason::custom("Moved", ""));
}

/// process_SUITE: spawn_request_link_child_exit: `init` stops its own actor
#[tokio::test(start_paused = true)]
async fn an_actor_may_stop_itself_from_init() {
    let node = node("a@h");
    let first = script(|cx| {
        cx.stop(ExitReason::custom("Brief", ""));
        Box::pin(async { Ok(()) })
    });
    let (spawning, new_child) = begin(&node, first);
    let down = node.monitor(&new_child);
    assert_eq!(spawning.await, Ok(new_child));
    assert_eq!(down.await.reason, ExitReason::custom("Brief", ""));
    let me = script(|cx| {
        let me = cx.pid();
        cx.exit(&me, ExitReason::error("me"));
        Box::pin(std::future::pending())
    });
    let spawned = node.spawn::<Puppet>(me).await;
    no_child(&spawned, &node, ExitReason::error("me"));
}

/// process_SUITE: spawn_request_link_parent_exit: a link made in `init`
#[tokio::test(start_paused = true)]
async fn an_actor_that_links_in_init_exits_with_its_partner() {
    for nodes in both() {
        for traps in [false, true] {
            let other = puppet(&nodes.b).await;
            let (to, begun) = (other.any().clone(), Arc::new(Notify::new()));
            let (gate, begins) = (Arc::new(Notify::new()), Arc::clone(&begun));
            let waits = Arc::clone(&gate);
            let first = script(move |cx| {
                cx.trap_exits(traps);
                cx.link(&to);
                Box::pin(async move {
                    begins.notify_one();
                    waits.notified().await;
                    Ok(())
                })
            });
            let spawning = tokio::spawn(nodes.a.spawn::<Puppet>(first).into_future());
            begun.notified().await;
            let reason = end(&nodes.b, &other, ExitKind::Error).await;
            gate.notify_one();
            let spawned = spawning.await.unwrap();
            if traps {
                let expected = vec![Seen::Exit(other.any().clone(), reason)];
                assert_eq!(spawned.unwrap().seen().await, Ok(expected));
            } else {
                assert_eq!(spawned, Err(SpawnError::InitFailed(reason)));
            }
        }
    }
}

/// signal_SUITE: pending_exit_exit: a panic in `terminate` is the exit reason
#[tokio::test(start_paused = true)]
async fn a_panic_in_terminate_becomes_the_reason() {
    for nodes in both() {
        let (one, trapping) = (puppet(&nodes.b).await, trapper(&nodes.a).await);
        link(&trapping, &one).await;
        one.at_last(Some(Box::new(|| panic!("late"))), None).await.unwrap();
        let down = nodes.a.monitor(&one);
        ExitKind::Normal.trigger(&nodes.b, &one);
        let late = ExitReason::Panic("late".to_owned());
        assert_eq!(down.await.reason, late);
        assert_eq!(trapping.seen().await, Ok(vec![Seen::Exit(one.any().clone(), late)]));
    }
}

/// signal_SUITE: pending_exit_gc: a panic while the state is dropped
// promise: end.frees: This holds even if dropping the actor's state panics.
#[tokio::test(start_paused = true)]
async fn a_panic_while_the_state_is_dropped_leaves_nothing() {
    for how in [ExitKind::Normal, ExitKind::Error, ExitKind::Panic, ExitKind::Kill, ExitKind::Exit]
    {
        for nodes in both() {
            let (one, trapping) = (puppet(&nodes.b).await, trapper(&nodes.a).await);
            link(&trapping, &one).await;
            nodes.b.register("one", &one).unwrap();
            one.at_last(None, Some(Box::new(|| panic!("in drop")))).await.unwrap();
            let (down, parked) = (nodes.a.monitor(&one), one.park().send());
            let own = how.trigger(&nodes.b, &one);
            let cut_off = matches!(how, ExitKind::Kill | ExitKind::Exit);
            let reason = if cut_off { own } else { ExitReason::Panic("in drop".to_owned()) };
            assert_eq!(down.await.reason, reason, "{how:?}");
            assert_eq!(parked.await, Err(CallError::Down(reason.clone())));
            assert_eq!(trapping.seen().await, Ok(vec![Seen::Exit(one.any().clone(), reason)]));
            assert_eq!((nodes.b.whereis("one"), nodes.b.is_alive(one.any())), (None, false));
        }
    }
}

/// process_SUITE: processes_bif, otp_7738: a dead actor leaves nothing behind. Process groups belong to the registry,
/// which has its own tests for this.
// promise: end.frees
#[tokio::test(start_paused = true)]
async fn an_actor_that_exits_frees_all_it_held() {
    for (nodes, how) in EXIT_KINDS.into_iter().flat_map(|how| both().map(|nodes| (nodes, how))) {
        let timers = nodes.a.timers_count();
        let (one, other) = (puppet(&nodes.a).await, trapper(&nodes.b).await);
        let (watched, task) = (other.any().clone(), Arc::new(()));
        let held = Arc::clone(&task);
        on(&one, move |cx| {
            cx.monitor(&watched);
            cx.link(&watched);
            cx.monitor_nodes();
            cx.send_after(Duration::from_secs(3600), 1_u8);
            cx.send_every(Duration::from_secs(3600), || 2_u8);
            cx.task(async move {
                std::future::pending::<()>().await;
                drop(held);
            });
        })
        .await;
        nodes.a.register("one", &one).unwrap();
        assert_eq!((nodes.a.timers_count(), Arc::strong_count(&task)), (timers + 2, 2));
        let parked = [one.park().send(), one.park().send()];
        let go = busy(&one, |_| {}).await;
        let queued = one.park().send();
        let outside = nodes.a.monitor(&one);
        let reason = how.trigger(&nodes.a, &one);
        drop(go);
        assert_eq!(outside.await.reason, reason, "{how:?}");
        for call in parked.into_iter().chain([queued]) {
            assert_eq!(call.await, Err(CallError::Down(reason.clone())), "{how:?}");
        }
        assert_eq!(one.seen().await, Err(CallError::NoProc));
        assert_eq!((watchers(&nodes.b, &other), links(&nodes.b, &other)), (0, vec![]));
        assert_eq!(other.seen().await, Ok(vec![Seen::Exit(one.any().clone(), reason)]));
        assert_eq!((nodes.a.timers_count(), Arc::strong_count(&task)), (timers, 1), "{how:?}");
        assert_eq!(nodes.a.register("one", &one), Err(RegisterError::NoProc));
        let heir = puppet(&nodes.a).await;
        nodes.a.register("one", &heir).unwrap();
    }
}

/// process_SUITE: bad_register, otp_4725: an exit is reported only after cleanup is complete
#[tokio::test(start_paused = true)]
async fn the_name_is_free_once_the_exit_is_reported() {
    let nodes = one_node();
    let (one, heir) = (puppet(&nodes.a).await, puppet(&nodes.a).await);
    nodes.a.register("one", &one).unwrap();
    let (watched, node, taken) = (one.any().clone(), nodes.a.clone(), Arc::new(Notify::new()));
    let (heirs, takes) = (heir.clone(), Arc::clone(&taken));
    on(&heir, move |cx| {
        let down = cx.node().monitor(&watched);
        cx.task(async move {
            down.await;
            node.register("one", &heirs).unwrap();
            takes.notify_one();
        });
    })
    .await;
    end(&nodes.a, &one, ExitKind::Kill).await;
    taken.notified().await;
    assert_eq!(nodes.a.whereis("one").as_ref(), Some(heir.any()));
}

/// Goal: if a monitor is created while the node's services are being told of the exit, its `Down` waits until they are
/// done.
// promise: end.known: Once a node has received an actor's `Down`, that node shows the actor's names as free and lists
// the actor in no group.
#[tokio::test(start_paused = true)]
async fn a_monitor_of_an_actor_that_is_exiting_waits_until_it_has_given_up_what_it_held() {
    let node = node("a@h");
    let one = puppet(&node).await;
    node.register("one", &one).unwrap();
    let (sender, monitors) = std::sync::mpsc::channel();
    let (there, ending) = (node.clone(), one.any().clone());
    node.at_end(one.any(), move || {
        let mut down = Box::pin(there.monitor(&ending));
        let is_early = down.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready();
        sender.send((is_early, there.whereis("one"), down)).unwrap();
    });
    node.kill(&one);
    assert_eq!(node.monitor(&one).await.pid, *one.any());
    let (is_early, named, down) = monitors.recv().unwrap();
    assert!(!is_early && named.is_none());
    assert_eq!(down.await.reason, ExitReason::NoProc);
}

/// process_SUITE: spawn_request_link_parent_exit: while the child starts
#[tokio::test(start_paused = true)]
async fn a_parent_that_exits_takes_a_child_along_that_is_still_starting() {
    for how in [ExitKind::Kill, ExitKind::Exit] {
        let node = node("a@h");
        let parent = puppet(&node).await;
        let (first, begun, _gate) = waiting();
        let spawns = script(move |cx| {
            let child = cx.spawn::<Puppet>(first).linked().timeout(Duration::from_secs(3600));
            Box::pin(async move {
                let _ = child.await;
                Ok(())
            })
        });
        parent.play(spawns).unwrap();
        begun.notified().await;
        assert_eq!(node.actors_count(), 2);
        end(&node, &parent, how).await;
        eventually("the child is gone", async || node.actors_count() == 0).await;
    }
}

/// signal_SUITE: exit_before_pending_exit: the actor exits by itself just as an exit signal arrives
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn an_exit_that_races_an_exit_signal_has_one_of_the_two_reasons() {
    let nodes = one_node();
    for _ in 0..200 {
        let (one, other) = (puppet(&nodes.a).await, trapper(&nodes.a).await);
        link(&other, &one).await;
        let (node, victim) = (nodes.a.clone(), one.clone());
        let exiting = tokio::spawn(async move { ExitKind::Exit.trigger(&node, &victim) });
        let own = ExitKind::Custom.trigger(&nodes.a, &one);
        let by_hand = exiting.await.unwrap();
        let seen = || async { other.seen().await.unwrap() };
        eventually("an exit", async || !seen().await.is_empty()).await;
        let reasons = [own, by_hand].map(|reason| vec![Seen::Exit(one.any().clone(), reason)]);
        let seen = seen().await;
        assert!(reasons.contains(&seen), "{seen:?}");
    }
}
