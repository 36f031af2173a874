//! Tests of monitors with every kind of exit, and with signals that race with the exit.

use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::{AnyPid, Cx, ExitReason};

use crate::bridge::Bridge;
use crate::fixture::{node, node_at};
use crate::puppet::{
    EXIT_KINDS, ExitKind, Puppet, PuppetMethods as _, Seen, both, busy, end, on, one_node, puppet,
    two_nodes, watchers,
};

/// monitor_SUITE: mon_1, mon_2
// promise: monitor.reason
#[tokio::test(start_paused = true)]
async fn a_monitor_made_before_the_exit_has_its_reason() {
    for (nodes, how) in EXIT_KINDS.into_iter().flat_map(|how| both().map(|nodes| (nodes, how))) {
        let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        let watched = target.any().clone();
        let monitor = on(&watcher, move |cx| cx.monitor(&watched)).await;
        assert_eq!(watchers(&nodes.b, &target), 1);
        let reason = end(&nodes.b, &target, how).await;
        assert_eq!(watcher.seen().await, Ok(vec![Seen::Down(monitor, reason)]), "{how:?}");
        assert_eq!(nodes.a.actor_info(watcher.any()).unwrap().monitors, 0);
    }
}

/// monitor_SUITE: mon_1, "Monitor fails because process is dead"
// promise: monitor.reason
#[tokio::test(start_paused = true)]
async fn a_monitor_made_after_the_exit_is_no_proc_whatever_the_exit_was() {
    for (nodes, how) in EXIT_KINDS.into_iter().flat_map(|how| both().map(|nodes| (nodes, how))) {
        let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        end(&nodes.b, &target, how).await;
        let watched = target.any().clone();
        let monitor = on(&watcher, move |cx| cx.monitor(&watched)).await;
        let seen = watcher.seen().await;
        assert_eq!(seen, Ok(vec![Seen::Down(monitor, ExitReason::NoProc)]), "{how:?}");
    }
}

/// monitor_SUITE: mon_2
#[tokio::test(start_paused = true)]
async fn a_monitor_that_arrives_after_the_exit_is_no_proc() {
    let nodes = two_nodes();
    let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
    nodes.bridge().hold(&nodes.a);
    let watched = target.any().clone();
    let monitor = on(&watcher, move |cx| cx.monitor(&watched)).await;
    assert_eq!(nodes.bridge().held(&nodes.a), 1);
    end(&nodes.b, &target, ExitKind::Panic).await;
    nodes.bridge().release(&nodes.a);
    assert_eq!(watcher.seen().await, Ok(vec![Seen::Down(monitor, ExitReason::NoProc)]));
}

/// monitor_SUITE: mon_1
#[tokio::test(start_paused = true)]
async fn a_monitor_made_while_the_target_exits_gets_the_reason() {
    for nodes in both() {
        let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        let go = busy(&target, |cx| cx.stop(ExitReason::error("late"))).await;
        nodes.b.stop(&target, ExitReason::Shutdown);
        let watched = target.any().clone();
        // The actor was asked to stop, and handles its last message.
        let monitor = on(&watcher, move |cx| cx.monitor(&watched)).await;
        let ended = nodes.b.monitor(&target);
        drop(go);
        assert_eq!(ended.await.reason, ExitReason::Shutdown, "the first stop decides the reason");
        assert_eq!(watcher.seen().await, Ok(vec![Seen::Down(monitor, ExitReason::Shutdown)]));
    }
}

/// monitor_SUITE: mon_1
#[tokio::test(start_paused = true)]
async fn a_monitor_made_in_terminate_has_the_reason() {
    let nodes = one_node();
    let target = puppet(&nodes.b).await;
    let (node, told) = (nodes.a.clone(), Arc::new(Mutex::new(None)));
    let (watched, tell) = (target.any().clone(), Arc::clone(&told));
    let last = Box::new(move || *tell.lock() = Some(node.monitor(&watched)));
    target.at_last(Some(last), None).await.unwrap();
    end(&nodes.b, &target, ExitKind::Custom).await;
    let monitor = told.lock().take().unwrap();
    assert_eq!(monitor.await.reason, ExitReason::custom("Moved", "elsewhere"));
}

/// monitor_SUITE: mon_e_1
#[tokio::test(start_paused = true)]
async fn a_monitor_of_a_pid_never_used_is_no_proc() {
    for nodes in both() {
        let watcher = puppet(&nodes.a).await;
        let nobody = nodes.a.parse_pid(&format!("<{}.999999>", nodes.b.name())).unwrap();
        let monitor = on(&watcher, move |cx| cx.monitor(&nobody)).await;
        assert_eq!(watcher.seen().await, Ok(vec![Seen::Down(monitor, ExitReason::NoProc)]));
    }
}

/// The pid came from a third node, which connected to the new incarnation before this node lost the old one.
#[tokio::test(start_paused = true)]
async fn a_monitor_of_a_later_incarnation_than_is_connected_is_no_connection() {
    let (a, old, new) = (node("a@h"), node_at("b@h", 1), node_at("b@h", 2));
    let _bridge = Bridge::between(&a, &old);
    let later = puppet(&new).await;
    assert_eq!(a.monitor(&later).await.reason, ExitReason::NoConnection);
}

/// distribution_SUITE: pids of an earlier incarnation of a node
#[tokio::test(start_paused = true)]
async fn a_monitor_of_an_earlier_incarnation_is_no_proc() {
    let (a, old, new) = (node("a@h"), node_at("b@h", 1), node_at("b@h", 2));
    let (watcher, before, after) = (puppet(&a).await, puppet(&old).await, puppet(&new).await);
    let _bridge = Bridge::between(&a, &new);
    assert_eq!(before.any().serial(), after.any().serial());
    let gone = before.any().clone();
    let monitor = on(&watcher, move |cx| cx.monitor(&gone)).await;
    assert_eq!(watcher.seen().await, Ok(vec![Seen::Down(monitor, ExitReason::NoProc)]));
    assert_eq!(watchers(&new, &after), 0);
}

/// monitor_SUITE: mon_2, "Monitor fails because other node is dead"
#[tokio::test(start_paused = true)]
async fn a_monitor_of_a_node_that_is_not_connected_is_no_connection() {
    let (a, b) = (node("a@h"), node("b@h"));
    let (watcher, target) = (puppet(&a).await, puppet(&b).await);
    let unknown: AnyPid = "<c@h#7.3>".parse().unwrap();
    for pid in [target.any().clone(), unknown] {
        let monitor = on(&watcher, move |cx| cx.monitor(&pid)).await;
        let seen = watcher.seen().await.unwrap();
        assert_eq!(seen.last(), Some(&Seen::Down(monitor, ExitReason::NoConnection)));
    }
    assert_eq!(watcher.seen().await.unwrap().len(), 2);
}

/// monitor_SUITE: mixer, list_cleanup
// promise: monitor.once
#[tokio::test(start_paused = true)]
async fn monitors_stack_and_each_fires_once_in_their_order() {
    for nodes in both() {
        let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        let watched = target.any().clone();
        let monitors = on(&watcher, move |cx| [(); 100].map(|()| cx.monitor(&watched))).await;
        assert_eq!(watchers(&nodes.b, &target), 100);
        let reason = end(&nodes.b, &target, ExitKind::Error).await;
        let expected = monitors.map(|monitor| Seen::Down(monitor, reason.clone()));
        assert_eq!(watcher.seen().await.unwrap(), expected);
    }
}

/// monitor_SUITE: demon_2, "Demonitor before 'DOWN'"
#[tokio::test(start_paused = true)]
async fn after_demonitor_no_down_comes() {
    for nodes in both() {
        let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        let watched = target.any().clone();
        let was_there = on(&watcher, move |cx| {
            let monitor = cx.monitor(&watched);
            cx.demonitor(monitor)
        })
        .await;
        assert!(was_there);
        assert_eq!(watchers(&nodes.b, &target), 0);
        end(&nodes.b, &target, ExitKind::Kill).await;
        assert_eq!(watcher.seen().await, Ok(vec![]));
    }
}

/// monitor_SUITE: demonitor_flush
// promise: monitor.demonitor: After `demonitor` returns, the actor sees no `Down` from that monitor.
#[tokio::test(start_paused = true)]
async fn demonitor_takes_back_the_down_that_waits_and_no_other() {
    for nodes in both() {
        let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        let watched = target.any().clone();
        let [first, second, third] =
            on(&watcher, move |cx| [(); 3].map(|()| cx.monitor(&watched))).await;
        let go = busy(&watcher, move |cx| assert!(cx.demonitor(second))).await;
        let reason = end(&nodes.b, &target, ExitKind::Error).await;
        drop(go);
        let expected = vec![Seen::Down(first, reason.clone()), Seen::Down(third, reason)];
        assert_eq!(watcher.seen().await, Ok(expected));
    }
}

/// monitor_SUITE: demon_3, "'DOWN' before demonitor", with the session lost
#[tokio::test(start_paused = true)]
async fn demonitor_takes_back_the_down_of_a_lost_session() {
    let nodes = two_nodes();
    let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
    let watched = target.any().clone();
    let monitor = on(&watcher, move |cx| cx.monitor(&watched)).await;
    let go = busy(&watcher, move |cx| assert!(cx.demonitor(monitor))).await;
    nodes.bridge().cut();
    drop(go);
    assert_eq!(watcher.seen().await, Ok(vec![]));
}

/// monitor_SUITE: remove_monitor, with the `Down` and the demonitor in flight at the same time
// promise: monitor.demonitor
#[tokio::test(start_paused = true)]
async fn a_demonitor_that_crosses_the_down_wins() {
    let nodes = two_nodes();
    let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
    let watched = target.any().clone();
    let monitor = on(&watcher, move |cx| cx.monitor(&watched)).await;
    nodes.bridge().hold(&nodes.a);
    nodes.bridge().hold(&nodes.b);
    end(&nodes.b, &target, ExitKind::Panic).await;
    assert!(on(&watcher, move |cx| cx.demonitor(monitor)).await);
    assert_eq!((nodes.bridge().held(&nodes.a), nodes.bridge().held(&nodes.b)), (1, 1));
    nodes.bridge().release(&nodes.b);
    nodes.bridge().release(&nodes.a);
    assert_eq!(watcher.seen().await, Ok(vec![]));
}

/// monitor_SUITE: demon_2, "Extra demonitor"
#[tokio::test(start_paused = true)]
async fn a_second_demonitor_and_one_after_the_down_say_that_there_is_none() {
    for nodes in both() {
        let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        let watched = target.any().clone();
        let monitor = on(&watcher, move |cx| cx.monitor(&watched)).await;
        let twice = on(&watcher, move |cx| [cx.demonitor(monitor), cx.demonitor(monitor)]).await;
        assert_eq!(twice, [true, false]);
        let watched = target.any().clone();
        let monitor = on(&watcher, move |cx| cx.monitor(&watched)).await;
        let reason = end(&nodes.b, &target, ExitKind::Kill).await;
        assert_eq!(watcher.seen().await, Ok(vec![Seen::Down(monitor, reason)]));
        assert!(!on(&watcher, move |cx| cx.demonitor(monitor)).await);
    }
}

/// monitor_SUITE: demon_e_1, case_2: a ref of the target, and of a third actor
#[tokio::test(start_paused = true)]
async fn demonitor_of_anothers_ref_does_nothing() {
    for nodes in both() {
        let (watcher, target) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        let (third, watched) = (puppet(&nodes.a).await, target.any().clone());
        let monitor = on(&watcher, move |cx| cx.monitor(&watched)).await;
        for other in [&third, &target] {
            assert!(!on(other, move |cx| cx.demonitor(monitor)).await);
        }
        let reason = end(&nodes.b, &target, ExitKind::Normal).await;
        assert_eq!(watcher.seen().await, Ok(vec![Seen::Down(monitor, reason)]));
    }
}

/// Refs are unique only within a node, so the same number from another node is a different monitor.
///
/// monitor_SUITE: demon_e_1, "Demonitor with ref created at other node"
#[tokio::test(start_paused = true)]
async fn the_same_ref_of_two_nodes_names_two_monitors() {
    let nodes = two_nodes();
    let target = puppet(&nodes.b).await;
    let (far, near) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
    let watched = target.any().clone();
    let mut theirs = on(&far, move |cx| cx.monitor(&watched)).await;
    let watched = target.any().clone();
    let mut ours = on(&near, move |cx| cx.monitor(&watched)).await;
    while theirs != ours {
        let (behind, watched) = (if theirs < ours { &far } else { &near }, target.any().clone());
        let old = theirs.min(ours);
        let next = move |cx: &mut Cx<Puppet>| (cx.demonitor(old), cx.monitor(&watched)).1;
        let next = on(behind, next).await;
        *if theirs < ours { &mut theirs } else { &mut ours } = next;
    }
    assert_eq!(watchers(&nodes.b, &target), 2);
    assert!(on(&near, move |cx| cx.demonitor(ours)).await);
    let reason = end(&nodes.b, &target, ExitKind::Error).await;
    assert_eq!(far.seen().await, Ok(vec![Seen::Down(theirs, reason)]));
    assert_eq!(near.seen().await, Ok(vec![]));
}
