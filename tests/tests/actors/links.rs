//! Links and explicit exits, on one node and on two.

use starlings_runtime::{AnyPid, ExitReason, Pid};

use crate::bridge::Bridge;
use crate::fixture::{eventually, node, node_at};
use crate::puppet::{
    EXIT_KINDS, ExitKind, Puppet, PuppetMethods as _, Seen, both, busy, end, links, on, one_node,
    puppet, trapper, two_nodes,
};

/// Makes one puppet link itself with another.
pub(crate) async fn link(one: &Pid<Puppet>, other: &Pid<Puppet>) {
    let other = other.any().clone();
    on(one, move |cx| cx.link(&other)).await;
}

/// Makes one puppet unlink itself from another.
pub(crate) async fn unlink(one: &Pid<Puppet>, other: &Pid<Puppet>) {
    let other = other.any().clone();
    on(one, move |cx| cx.unlink(&other)).await;
}

fn exits(of: &Pid<Puppet>, reason: ExitReason) -> Vec<Seen> {
    vec![Seen::Exit(of.any().clone(), reason)]
}

/// erl_link_SUITE: links, dist_links
#[tokio::test(start_paused = true)]
async fn a_link_is_symmetric() {
    for nodes in both() {
        let (one, other) = (trapper(&nodes.a).await, trapper(&nodes.b).await);
        link(&one, &other).await;
        assert_eq!(links(&nodes.a, &one), [other.any().clone()]);
        assert_eq!(links(&nodes.b, &other), [one.any().clone()]);
    }
    for nodes in both() {
        let (one, other) = (trapper(&nodes.a).await, trapper(&nodes.b).await);
        link(&one, &other).await;
        let reason = end(&nodes.a, &one, ExitKind::Error).await;
        assert_eq!(
            other.seen().await,
            Ok(exits(&one, reason)),
            "the linked actor receives the exit"
        );
    }
}

/// process_SUITE: t_exit_1; erl_link_SUITE: dist_links
// promise: link.trap: An actor that traps exits receives an `Exit` event instead of exiting. A kill cannot be trapped.
#[tokio::test(start_paused = true)]
async fn a_trapped_exit_has_the_reason_for_every_kind_of_exit() {
    for (nodes, how) in EXIT_KINDS.into_iter().flat_map(|how| both().map(|nodes| (nodes, how))) {
        let (one, other) = (trapper(&nodes.a).await, puppet(&nodes.b).await);
        link(&one, &other).await;
        let reason = end(&nodes.b, &other, how).await;
        assert_eq!(one.seen().await, Ok(exits(&other, reason)), "{how:?}");
        assert_eq!(links(&nodes.a, &one), []);
    }
}

/// process_SUITE: t_exit_1; signal_SUITE: pending_exit_test
// promise: link.exit: The linked actors exit with the same reason.
#[tokio::test(start_paused = true)]
async fn every_exit_but_a_normal_one_takes_the_linked_along() {
    for (nodes, how) in EXIT_KINDS.into_iter().flat_map(|how| both().map(|nodes| (nodes, how))) {
        let (one, other) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        link(&one, &other).await;
        let ended = nodes.a.monitor(&one);
        let reason = end(&nodes.b, &other, how).await;
        if how == ExitKind::Normal {
            assert_eq!(one.seen().await, Ok(vec![]));
            assert_eq!(links(&nodes.a, &one), []);
        } else {
            assert_eq!(ended.await.reason, reason, "{how:?}");
        }
    }
}

/// erl_link_SUITE: links: "link is idempotent"
#[tokio::test(start_paused = true)]
async fn links_do_not_stack() {
    for nodes in both() {
        let (one, other) = (trapper(&nodes.a).await, trapper(&nodes.b).await);
        link(&one, &other).await;
        link(&one, &other).await;
        link(&other, &one).await;
        assert_eq!(links(&nodes.a, &one).len(), 1);
        unlink(&other, &one).await;
        assert_eq!((links(&nodes.a, &one), links(&nodes.b, &other)), (vec![], vec![]));
        end(&nodes.b, &other, ExitKind::Kill).await;
        assert_eq!(one.seen().await, Ok(vec![]));
    }
}

/// erl_link_SUITE: links
#[tokio::test(start_paused = true)]
async fn a_link_that_was_made_twice_is_one_exit() {
    for nodes in both() {
        let (one, other) = (trapper(&nodes.a).await, trapper(&nodes.b).await);
        link(&one, &other).await;
        link(&other, &one).await;
        let reason = end(&nodes.b, &other, ExitKind::Panic).await;
        assert_eq!(one.seen().await, Ok(exits(&other, reason)));
    }
}

/// erl_link_SUITE: links: `link(self())`
#[tokio::test(start_paused = true)]
async fn a_link_with_oneself_is_none() {
    let nodes = one_node();
    let one = trapper(&nodes.a).await;
    link(&one, &one).await;
    assert_eq!(links(&nodes.a, &one), []);
    unlink(&one, &one).await;
    assert_eq!(one.seen().await, Ok(vec![]));
}

/// erl_link_SUITE: otp_5772_link, otp_5772_dist_link
#[tokio::test(start_paused = true)]
async fn a_link_with_the_dead_is_an_exit_with_no_proc() {
    for nodes in both() {
        let (one, other) = (trapper(&nodes.a).await, puppet(&nodes.b).await);
        end(&nodes.b, &other, ExitKind::Error).await;
        link(&one, &other).await;
        assert_eq!(one.seen().await, Ok(exits(&other, ExitReason::NoProc)));
        let (non_trapping, ended) = (puppet(&nodes.a).await, nodes.a.monitor(&one));
        link(&one, &non_trapping).await;
        on(&one, |cx| cx.trap_exits(false)).await;
        let watched = nodes.a.monitor(&non_trapping);
        let dead = other.any().clone();
        one.play(crate::puppet::script(move |cx| {
            cx.link(&dead);
            Box::pin(std::future::pending())
        }))
        .unwrap();
        assert_eq!(
            ended.await.reason,
            ExitReason::NoProc,
            "an actor that does not trap exits is terminated"
        );
        assert_eq!(watched.await.reason, ExitReason::NoProc, "the exit propagates over its links");
    }
}

/// erl_link_SUITE: dist_links, with an earlier incarnation of the node
#[tokio::test(start_paused = true)]
async fn a_link_with_an_earlier_incarnation_is_an_exit_with_no_proc() {
    let (a, old, new) = (node("a@h"), node_at("b@h", 1), node_at("b@h", 2));
    let (one, before, after) = (trapper(&a).await, puppet(&old).await, puppet(&new).await);
    let _bridge = Bridge::between(&a, &new);
    assert_eq!(before.any().serial(), after.any().serial());
    link(&one, &before).await;
    assert_eq!(one.seen().await, Ok(exits(&before, ExitReason::NoProc)));
    assert_eq!((links(&a, &one), links(&new, &after)), (vec![], vec![]));
}

/// process_SUITE: `link/1` to an unreachable node
#[tokio::test(start_paused = true)]
async fn a_link_with_an_unreachable_node_is_an_exit_with_no_connection() {
    let (a, b) = (node("a@h"), node("b@h"));
    let (one, other) = (trapper(&a).await, puppet(&b).await);
    link(&one, &other).await;
    assert_eq!(one.seen().await, Ok(exits(&other, ExitReason::NoConnection)));
    let unknown: AnyPid = "<c@h#7.3>".parse().unwrap();
    let (non_trapping, to) = (puppet(&a).await, unknown.clone());
    let ended = a.monitor(&non_trapping);
    non_trapping
        .play(crate::puppet::script(move |cx| {
            cx.link(&to);
            Box::pin(std::future::pending())
        }))
        .unwrap();
    assert_eq!(ended.await.reason, ExitReason::NoConnection);
}

/// erl_link_SUITE: dist_links: the session is lost
#[tokio::test(start_paused = true)]
async fn a_cut_session_is_one_exit_on_both_sides() {
    let nodes = two_nodes();
    let (one, other) = (trapper(&nodes.a).await, trapper(&nodes.b).await);
    let non_trapping = puppet(&nodes.b).await;
    link(&one, &other).await;
    link(&one, &non_trapping).await;
    let ended = nodes.b.monitor(&non_trapping);
    nodes.bridge().cut();
    let lost = |of: &Pid<Puppet>| Seen::Exit(of.any().clone(), ExitReason::NoConnection);
    assert_eq!(one.seen().await, Ok(vec![lost(&other), lost(&non_trapping)]));
    assert_eq!(other.seen().await, Ok(vec![lost(&one)]));
    assert_eq!(ended.await.reason, ExitReason::NoConnection);
    let _again = Bridge::between(&nodes.a, &nodes.b);
    end(&nodes.a, &one, ExitKind::Panic).await;
    assert_eq!(other.seen().await, Ok(vec![lost(&one)]), "the link did not survive its session");
}

/// process_SUITE: t_exit_2_other_normal
#[tokio::test(start_paused = true)]
async fn an_explicit_exit_signal_with_normal_is_ignored_unless_trapped() {
    for nodes in both() {
        let (one, non_trapping) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        let trapping = trapper(&nodes.b).await;
        let (to, also) = (non_trapping.any().clone(), trapping.any().clone());
        on(&one, move |cx| {
            cx.exit(&to, ExitReason::Normal);
            cx.exit(&also, ExitReason::Normal);
        })
        .await;
        assert_eq!(non_trapping.seen().await, Ok(vec![]));
        assert_eq!(trapping.seen().await, Ok(exits(&one, ExitReason::Normal)));
    }
}

/// process_SUITE: t_exit_2_other
#[tokio::test(start_paused = true)]
async fn an_explicit_exit_signal_needs_no_link_and_makes_none() {
    for nodes in both() {
        let (one, trapping) = (puppet(&nodes.a).await, trapper(&nodes.b).await);
        let to = trapping.any().clone();
        let reason = ExitReason::custom("Moved", "x".repeat(starlings_runtime::REASON_BYTES_MAX));
        let sent = reason.clone();
        on(&one, move |cx| [(); 3].map(|()| cx.exit(&to, sent.clone()))).await;
        let seen = Seen::Exit(one.any().clone(), reason);
        assert_eq!(trapping.seen().await, Ok(vec![seen.clone(), seen.clone(), seen]));
        assert_eq!(links(&nodes.b, &trapping), []);
    }
}

/// signal_SUITE: kill2killed: a kill cannot be trapped, but an exit signal with the reason `killed` can
// promise: link.trap
#[tokio::test(start_paused = true)]
async fn a_kill_is_not_trapped_and_an_exit_with_its_reason_is() {
    for nodes in both() {
        let (killer, trapping) = (puppet(&nodes.a).await, trapper(&nodes.b).await);
        let (to, ended) = (trapping.any().clone(), nodes.b.monitor(&trapping));
        on(&killer, move |cx| cx.exit(&to, ExitReason::Killed)).await;
        assert_eq!(trapping.seen().await, Ok(exits(&killer, ExitReason::Killed)));
        nodes.a.kill(&trapping);
        assert_eq!(ended.await.reason, ExitReason::Killed);
    }
}

/// signal_SUITE: kill2killed, in chains of 1, 2, 9 and 10 actors
#[tokio::test(start_paused = true)]
async fn a_kill_at_the_end_of_a_line_is_killed_all_along_it() {
    for (nodes, length) in
        [1, 2, 9, 10].into_iter().flat_map(|length| both().map(|nodes| (nodes, length)))
    {
        let mut line = vec![trapper(&nodes.a).await];
        for n in 0..length {
            let next = puppet(if n % 2 == 0 { &nodes.b } else { &nodes.a }).await;
            link(line.last().unwrap(), &next).await;
            line.push(next);
        }
        nodes.b.kill(line.last().unwrap());
        let expected = exits(&line[1], ExitReason::Killed);
        eventually("the exit", async || line[0].seen().await.unwrap() == expected).await;
        assert_eq!(nodes.a.is_alive(line[1].any()), nodes.b.name() != nodes.a.name());
    }
}

/// process_SUITE: self_exit, normal_suicide_exit, abnormal_suicide_exit
#[tokio::test(start_paused = true)]
async fn an_exit_to_oneself_is_trapped_or_deadly() {
    let nodes = one_node();
    let trapping = trapper(&nodes.a).await;
    let me = trapping.any().clone();
    on(&trapping, move |cx| cx.exit(&me, ExitReason::error("me"))).await;
    assert_eq!(trapping.seen().await, Ok(exits(&trapping, ExitReason::error("me"))));
    let non_trapping = puppet(&nodes.a).await;
    let (me, ended) = (non_trapping.any().clone(), nodes.a.monitor(&non_trapping));
    on(&non_trapping, move |cx| cx.exit(&me, ExitReason::error("me"))).await;
    assert_eq!(ended.await.reason, ExitReason::error("me"));
}

/// process_SUITE: exit_twice
#[tokio::test(start_paused = true)]
async fn of_two_exits_the_first_counts() {
    for nodes in both() {
        let (high, low) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        let (to, ended) = (low.any().clone(), nodes.b.monitor(&low));
        on(&high, move |cx| {
            cx.exit(&to, ExitReason::error("first"));
            cx.exit(&to, ExitReason::error("second"));
            cx.node().kill(&to);
        })
        .await;
        assert_eq!(ended.await.reason, ExitReason::error("first"));
    }
}

/// signal_SUITE: pending_exit_trap_exit: an actor that starts to trap exits only after an exit signal has arrived still
/// exits
#[tokio::test(start_paused = true)]
async fn trapping_counts_from_when_it_is_switched() {
    for nodes in both() {
        let (one, other) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        link(&one, &other).await;
        let go = busy(&one, |cx| cx.trap_exits(true)).await;
        let ended = nodes.a.monitor(&one);
        let reason = end(&nodes.b, &other, ExitKind::Error).await;
        drop(go);
        assert_eq!(ended.await.reason, reason);
    }
    for nodes in both() {
        let (one, other) = (trapper(&nodes.a).await, puppet(&nodes.b).await);
        link(&one, &other).await;
        let go = busy(&one, |cx| cx.trap_exits(false)).await;
        let reason = end(&nodes.b, &other, ExitKind::Error).await;
        drop(go);
        assert_eq!(
            one.seen().await,
            Ok(exits(&other, reason)),
            "the exit was already queued as an event"
        );
        let last = puppet(&nodes.b).await;
        link(&one, &last).await;
        let ended = nodes.a.monitor(&one);
        let reason = end(&nodes.b, &last, ExitKind::Custom).await;
        assert_eq!(ended.await.reason, reason, "the actor no longer traps exits");
    }
}
