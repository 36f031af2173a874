//! Tests of monitors whose watcher exits first or whose session is lost, and of monitors in cycles and in large numbers.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use parking_lot::Mutex;
use starlings_runtime::{ExitReason, MonitorRef, Pid};

use crate::bridge::Bridge;
use crate::fixture::eventually;
use crate::puppet::{
    ExitKind, Puppet, PuppetMethods as _, Seen, both, busy, end, on, one_node, puppet, script,
    trapper, two_nodes, watchers,
};

/// Makes one puppet monitor another.
async fn watch(watcher: &Pid<Puppet>, target: &Pid<Puppet>) -> MonitorRef {
    let watched = target.any().clone();
    on(watcher, move |cx| cx.monitor(&watched)).await
}

/// monitor_SUITE: case_1, list_cleanup
#[tokio::test(start_paused = true)]
async fn a_watcher_that_exits_first_leaves_nothing() {
    for how in [ExitKind::Normal, ExitKind::Panic, ExitKind::Kill] {
        for nodes in both() {
            let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
            watch(&watcher, &target).await;
            watch(&watcher, &target).await;
            assert_eq!(watchers(&nodes.b, &target), 2);
            end(&nodes.a, &watcher, how).await;
            assert_eq!(watchers(&nodes.b, &target), 0, "{how:?}");
        }
    }
}

/// monitor_SUITE: case_1: "A monitors B, B kills A and then exits"
#[tokio::test(start_paused = true)]
async fn the_target_may_kill_its_watcher() {
    for nodes in both() {
        let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        watch(&watcher, &target).await;
        let (victim, ended) = (watcher.any().clone(), nodes.a.monitor(&watcher));
        on(&target, move |cx| {
            cx.exit(&victim, ExitReason::error("foo"));
            cx.stop(ExitReason::Normal);
        })
        .await;
        assert_eq!(ended.await.reason, ExitReason::error("foo"));
        eventually("both are gone", async || nodes.a.actors_count() + nodes.b.actors_count() == 0)
            .await;
    }
}

/// Goal: the loss of a node is not reported before the local services know of it, even to a link or monitor that is made
/// at that moment.
// promise: end.known
#[tokio::test(start_paused = true)]
async fn a_bond_that_is_made_while_the_session_ends_waits_for_its_loss() {
    let nodes = two_nodes();
    let (target, watcher) = (puppet(&nodes.b).await, trapper(&nodes.a).await);
    let (bridge, linked) = (nodes.bridge(), target.any().clone());
    bridge.close();
    let mut down = pin!(nodes.a.monitor(&target));
    assert!(down.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    on(&watcher, move |cx| cx.link(&linked)).await;
    assert_eq!(watcher.seen().await, Ok(vec![]));
    bridge.cut();
    assert_eq!(down.await.reason, ExitReason::NoConnection);
    let exit = Seen::Exit(target.any().clone(), ExitReason::NoConnection);
    assert_eq!(watcher.seen().await, Ok(vec![exit]));
}

/// monitor_SUITE: demon_2: `monitor(process, self())`
#[tokio::test(start_paused = true)]
async fn an_actor_that_monitors_itself_gets_nothing_and_leaves_nothing() {
    let nodes = one_node();
    let puppet = puppet(&nodes.a).await;
    let watched = puppet.any().clone();
    let monitors = on(&puppet, move |cx| [cx.monitor(&watched), cx.monitor(&watched)]).await;
    assert!(on(&puppet, move |cx| cx.demonitor(monitors[0])).await);
    assert_eq!(puppet.seen().await, Ok(vec![]));
    end(&nodes.a, &puppet, ExitKind::Error).await;
    assert_eq!(nodes.a.actors_count(), 0);
}

/// erl_link_SUITE: dist_process_monitors
// promise: monitor.reason: `Down` carries the actor's actual exit reason. It carries `NoProc` instead if the actor had
// exited before the monitor was set, and `NoConnection` if the session was lost.
#[tokio::test(start_paused = true)]
async fn a_cut_session_is_one_down_for_each_monitor() {
    let nodes = two_nodes();
    let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
    let monitors = [watch(&watcher, &target).await, watch(&watcher, &target).await];
    nodes.bridge().cut();
    let expected = monitors.map(|monitor| Seen::Down(monitor, ExitReason::NoConnection));
    assert_eq!(watcher.seen().await.unwrap(), expected);
    assert_eq!(watchers(&nodes.b, &target), 0, "the other side forgot the watcher");
    end(&nodes.b, &target, ExitKind::Kill).await;
    let _again = Bridge::between(&nodes.a, &nodes.b);
    assert_eq!(
        watcher.seen().await.unwrap(),
        expected,
        "no further Down arrives over the next session"
    );
}

/// distribution_SUITE, erl_link_SUITE: otp_5772_dist_monitor: the exit is reported, and then the session is lost
#[tokio::test(start_paused = true)]
async fn a_down_that_came_before_the_cut_is_the_only_one() {
    let nodes = two_nodes();
    let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
    let monitor = watch(&watcher, &target).await;
    let go = busy(&watcher, |_| {}).await;
    let reason = end(&nodes.b, &target, ExitKind::Panic).await;
    nodes.bridge().cut();
    drop(go);
    assert_eq!(watcher.seen().await, Ok(vec![Seen::Down(monitor, reason)]));
}

/// erl_link_SUITE: otp_5772_dist_monitor: the session is lost while the `Down` is in flight
#[tokio::test(start_paused = true)]
async fn a_down_that_is_lost_with_its_session_is_one_no_connection() {
    let nodes = two_nodes();
    let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
    let monitor = watch(&watcher, &target).await;
    nodes.bridge().hold(&nodes.b);
    end(&nodes.b, &target, ExitKind::Panic).await;
    assert_eq!(nodes.bridge().held(&nodes.b), 1);
    assert_eq!(watcher.seen().await, Ok(vec![]));
    nodes.bridge().cut();
    let expected = vec![Seen::Down(monitor, ExitReason::NoConnection)];
    assert_eq!(watcher.seen().await, Ok(expected));
}

/// The loss of the session races with the actor's exit on two threads. Each monitor gets one `Down`, whichever comes
/// first.
///
/// erl_link_SUITE: otp_5772_dist_monitor
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn a_cut_that_races_the_exit_is_one_down() {
    for _ in 0..50 {
        let nodes = two_nodes();
        let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        let monitors = [watch(&watcher, &target).await, watch(&watcher, &target).await];
        let (node, victim) = (nodes.b.clone(), target.clone());
        let killing = tokio::spawn(async move { node.kill(&victim) });
        nodes.bridge().cut();
        killing.await.unwrap();
        eventually("it is gone", async || !nodes.b.is_alive(target.any())).await;
        let seen = watcher.seen().await.unwrap();
        let downs = seen.iter().filter_map(|seen| match seen {
            Seen::Down(monitor, ExitReason::Killed | ExitReason::NoConnection) => Some(*monitor),
            Seen::Down(..) | Seen::Heard(_) | Seen::Exit(..) => None,
        });
        assert_eq!((downs.collect::<Vec<_>>(), seen.len()), (monitors.to_vec(), 2));
    }
}

/// The monitor request is in flight when the session is lost.
///
/// monitor_SUITE: mon_2, "Other node goes down"
#[tokio::test(start_paused = true)]
async fn a_monitor_that_never_arrives_is_no_connection_and_is_not_known_there() {
    let nodes = two_nodes();
    let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
    nodes.bridge().hold(&nodes.a);
    let monitor = watch(&watcher, &target).await;
    nodes.bridge().cut();
    let expected = vec![Seen::Down(monitor, ExitReason::NoConnection)];
    assert_eq!(watcher.seen().await, Ok(expected));
    assert_eq!(watchers(&nodes.b, &target), 0);
}

/// erl_link_SUITE: process_monitors
#[tokio::test(start_paused = true)]
async fn a_monitor_from_outside_that_is_dropped_leaves_nothing() {
    for nodes in both() {
        let target = puppet(&nodes.b).await;
        let watched = target.any().clone();
        let early = nodes.a.monitor(&watched);
        let late = nodes.a.monitor(&watched);
        assert_eq!(watchers(&nodes.b, &target), 2);
        drop(early);
        assert_eq!(watchers(&nodes.b, &target), 1);
        end(&nodes.b, &target, ExitKind::Custom).await;
        assert_eq!(late.await.reason, ExitReason::custom("Moved", "elsewhere"));
    }
}

/// monitor_SUITE: mon_2, from outside of actors
#[tokio::test(start_paused = true)]
async fn a_monitor_from_outside_fires_once_when_its_session_ends() {
    let nodes = two_nodes();
    let target = puppet(&nodes.b).await;
    let mut down = nodes.a.monitor(&target);
    nodes.bridge().hold(&nodes.b);
    end(&nodes.b, &target, ExitKind::Panic).await;
    nodes.bridge().cut();
    assert_eq!((&mut down).await.reason, ExitReason::NoConnection);
    let gone = nodes.a.monitor(&target).await;
    assert_eq!(gone.reason, ExitReason::NoConnection, "a later monitor gets the same reason");
}

/// signal_SUITE: contended_signal_handling; monitor_SUITE: mixer
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn ten_thousand_watchers_hear_of_the_exit_once_each() {
    for nodes in both() {
        let target = puppet(&nodes.b).await;
        let downs: Vec<_> = (0..10_000).map(|_| nodes.a.monitor(&target)).collect();
        assert_eq!(watchers(&nodes.b, &target), 10_000);
        let reason = ExitKind::Error.trigger(&nodes.b, &target);
        for down in downs {
            assert_eq!(down.await.reason, reason);
        }
        assert_eq!(nodes.b.actors_count(), 0);
    }
}

/// process_SUITE: spawn_request_monitor_demonitor: the monitor is created in `init`
#[tokio::test(start_paused = true)]
async fn a_monitor_made_in_init_holds() {
    for nodes in both() {
        let target = puppet(&nodes.b).await;
        let (watched, told) = (target.any().clone(), Arc::new(Mutex::new(None)));
        let tell = Arc::clone(&told);
        let first = script(move |cx| {
            *tell.lock() = Some(cx.monitor(&watched));
            Box::pin(async { Ok(()) })
        });
        let watcher = nodes.a.spawn::<Puppet>(first).await.unwrap();
        let monitor = told.lock().unwrap();
        let reason = end(&nodes.b, &target, ExitKind::Shutdown).await;
        assert_eq!(watcher.seen().await, Ok(vec![Seen::Down(monitor, reason)]));
    }
}

/// process_SUITE: spawn_request_monitor_demonitor: the child does not start
#[tokio::test(start_paused = true)]
async fn a_monitor_made_in_an_init_that_fails_leaves_nothing() {
    for nodes in both() {
        let target = puppet(&nodes.b).await;
        let watched = target.any().clone();
        let first = script(move |cx| {
            cx.monitor(&watched);
            Box::pin(async { Err(ExitReason::error("no")) })
        });
        nodes.a.spawn::<Puppet>(first).await.unwrap_err();
        assert_eq!(watchers(&nodes.b, &target), 0);
    }
}

/// signal_SUITE: monitor_order
// promise: end.last
#[tokio::test(start_paused = true)]
async fn a_down_comes_after_all_that_the_dead_sent_before() {
    for nodes in both() {
        let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        let listener = nodes.a.spawn::<Ear>(()).await.unwrap();
        let to = listener.any().clone();
        let (watched, ear) = (target.any().clone(), listener.clone());
        ear.watch(watched).await.unwrap();
        let speak = script(move |cx| {
            let ear: Pid<Ear> = cx.node().pid(&to);
            (0..100).for_each(|n| ear.hear(n).unwrap());
            panic!("done");
        });
        target.play(speak).unwrap();
        eventually("the down", async || listener.heard().await.unwrap().contains(&u64::MAX)).await;
        let expected: Vec<_> = (0..100).chain([u64::MAX]).collect();
        assert_eq!(listener.heard().await, Ok(expected));
        drop(watcher);
    }
}

/// Records the numbers that it receives from any sender, and records a `Down` as `u64::MAX`.
#[derive(Debug)]
struct Ear(Vec<u64>);

#[starlings_runtime::actor(name = "test.ear", crate = starlings_runtime)]
impl Ear {
    fn init() -> Self {
        Self(Vec::new())
    }

    #[cast]
    fn hear(&mut self, what: u64) {
        self.0.push(what);
    }

    #[call]
    fn watch(&mut self, whom: starlings_runtime::AnyPid, cx: &mut starlings_runtime::Cx<Self>) {
        cx.monitor(&whom);
    }

    #[call]
    fn heard(&self) -> Vec<u64> {
        self.0.clone()
    }

    #[info]
    fn down(&mut self, _down: starlings_runtime::Down) {
        self.0.push(u64::MAX);
    }
}

/// erl_link_SUITE: dist_process_monitors: two actors monitor each other, and the session is lost
#[tokio::test(start_paused = true)]
async fn two_that_watch_each_other_hear_once_of_the_cut() {
    let nodes = two_nodes();
    let (one, other) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
    let (to, back) = (watch(&one, &other).await, watch(&other, &one).await);
    nodes.bridge().cut();
    let lost = |monitor| Ok(vec![Seen::Down(monitor, ExitReason::NoConnection)]);
    assert_eq!((one.seen().await, other.seen().await), (lost(to), lost(back)));
    assert_eq!((watchers(&nodes.a, &one), watchers(&nodes.b, &other)), (0, 0));
}

/// erl_link_SUITE: dist_process_monitors: two actors monitor each other, and both exit
#[tokio::test(start_paused = true)]
async fn two_that_watch_each_other_may_exit_at_once() {
    for nodes in both() {
        let (one, other) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        watch(&one, &other).await;
        watch(&other, &one).await;
        let ends = [nodes.a.monitor(&one), nodes.b.monitor(&other)];
        ExitKind::Panic.trigger(&nodes.a, &one);
        ExitKind::Kill.trigger(&nodes.b, &other);
        let [first, second] = ends;
        assert_eq!(first.await.reason, ExitReason::Panic("boom".to_owned()));
        assert_eq!(second.await.reason, ExitReason::Killed);
        assert_eq!(nodes.a.actors_count() + nodes.b.actors_count(), 0);
    }
}

/// monitor_SUITE: large_exit
#[tokio::test(start_paused = true)]
async fn a_large_reason_is_cut_and_the_same_for_all() {
    for nodes in both() {
        let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        let monitor = watch(&watcher, &target).await;
        let (near, text) = (nodes.b.monitor(&target), "é".repeat(100_000));
        nodes.b.stop(&target, ExitReason::Error(text.clone()));
        let cut = ExitReason::Error("é".repeat(starlings_runtime::REASON_BYTES_MAX / 2));
        assert_eq!(near.await.reason, cut);
        assert_eq!(watcher.seen().await, Ok(vec![Seen::Down(monitor, cut)]));
        drop(text);
    }
}
