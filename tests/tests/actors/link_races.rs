//! Tests of links that race with unlinks and exits, and of links in chains, in cycles and in large numbers.

use starlings_runtime::{ExitReason, Pid};

use crate::bridge::Bridge;
use crate::fixture::eventually;
use crate::links::{link, unlink};
use crate::puppet::{
    ExitKind, Puppet, PuppetMethods as _, Seen, both, busy, end, links, on, puppet, trapper,
    two_nodes,
};

/// Checks that neither actor is linked, and that the exit of one does not affect the other.
async fn are_free(
    nodes: &crate::puppet::NodePair,
    one: &Pid<Puppet>,
    other: &Pid<Puppet>,
    seen: Vec<Seen>,
) {
    assert_eq!((links(&nodes.a, one), links(&nodes.b, other)), (vec![], vec![]));
    end(&nodes.b, other, ExitKind::Kill).await;
    assert_eq!(one.seen().await, Ok(seen));
}

/// erl_link_SUITE: otp_5772_link, otp_5772_dist_link
#[tokio::test(start_paused = true)]
async fn after_unlink_nothing_comes() {
    for nodes in both() {
        for by_the_other in [false, true] {
            let (one, other) = (trapper(&nodes.a).await, trapper(&nodes.b).await);
            link(&one, &other).await;
            if by_the_other {
                unlink(&other, &one).await;
            } else {
                unlink(&one, &other).await;
            }
            are_free(&nodes, &one, &other, vec![]).await;
        }
    }
}

/// signal_SUITE: pending_exit_unlink_process, with the exit in the mailbox
// promise: link.unlink: After `unlink` returns, the actor sees no exit signal from that link.
#[tokio::test(start_paused = true)]
async fn unlink_takes_back_an_exit_that_waits() {
    for nodes in both() {
        let (one, other) = (trapper(&nodes.a).await, puppet(&nodes.b).await);
        link(&one, &other).await;
        let peer = other.any().clone();
        let go = busy(&one, move |cx| cx.unlink(&peer)).await;
        end(&nodes.b, &other, ExitKind::Error).await;
        drop(go);
        assert_eq!(one.seen().await, Ok(vec![]));
    }
}

/// signal_SUITE: pending_exit_unlink_process: an actor that does not trap exits has already exited
#[tokio::test(start_paused = true)]
async fn unlink_does_not_save_an_actor_that_the_link_has_already_stopped() {
    for nodes in both() {
        let (one, other) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        link(&one, &other).await;
        let peer = other.any().clone();
        let go = busy(&one, move |cx| cx.unlink(&peer)).await;
        let ended = nodes.a.monitor(&one);
        let reason = end(&nodes.b, &other, ExitKind::Panic).await;
        drop(go);
        assert_eq!(ended.await.reason, reason);
    }
}

/// signal_SUITE: pending_exit_unlink_dist_process, with the exit in flight
#[tokio::test(start_paused = true)]
async fn unlink_wins_over_an_exit_on_the_way() {
    for traps in [true, false] {
        let nodes = two_nodes();
        let (one, other) = (trapper(&nodes.a).await, puppet(&nodes.b).await);
        on(&one, move |cx| cx.trap_exits(traps)).await;
        link(&one, &other).await;
        nodes.bridge().hold(&nodes.b);
        end(&nodes.b, &other, ExitKind::Panic).await;
        unlink(&one, &other).await;
        nodes.bridge().release(&nodes.b);
        assert_eq!(one.seen().await, Ok(vec![]));
        assert_eq!(links(&nodes.a, &one), []);
    }
}

/// process_SUITE: dist_unlink_ack_exit_leak: the exit crosses the unlink and its acknowledgement
// promise: link.unlink
#[tokio::test(start_paused = true)]
async fn no_exit_leaks_around_an_unlink_on_the_way() {
    let nodes = two_nodes();
    let (one, other) = (trapper(&nodes.a).await, puppet(&nodes.b).await);
    link(&one, &other).await;
    nodes.bridge().hold(&nodes.a);
    unlink(&one, &other).await;
    assert_eq!(nodes.bridge().held(&nodes.a), 1);
    end(&nodes.b, &other, ExitKind::Panic).await;
    assert_eq!(one.seen().await, Ok(vec![]), "the exit came after the unlink was called");
    nodes.bridge().release(&nodes.a);
    assert_eq!(one.seen().await, Ok(vec![]));
    assert_eq!(links(&nodes.a, &one), []);
}

/// process_SUITE: dist_unlink_ack_exit_leak: the acknowledgement arrives late, and belongs to an earlier link
#[tokio::test(start_paused = true)]
async fn a_link_made_again_is_not_undone_by_a_late_acknowledgement() {
    let nodes = two_nodes();
    let (one, other) = (trapper(&nodes.a).await, puppet(&nodes.b).await);
    link(&one, &other).await;
    nodes.bridge().hold(&nodes.b);
    unlink(&one, &other).await;
    assert_eq!(nodes.bridge().held(&nodes.b), 1, "the acknowledgement is held");
    link(&one, &other).await;
    nodes.bridge().release(&nodes.b);
    assert_eq!(links(&nodes.a, &one), [other.any().clone()]);
    assert_eq!(links(&nodes.b, &other), [one.any().clone()]);
    let reason = end(&nodes.b, &other, ExitKind::Error).await;
    assert_eq!(one.seen().await, Ok(vec![Seen::Exit(other.any().clone(), reason)]));
}

/// erl_link_SUITE: otp_5772_dist_link, over and over
#[tokio::test(start_paused = true)]
async fn a_link_may_be_made_and_taken_back_any_number_of_times() {
    for nodes in both() {
        let (one, other) = (trapper(&nodes.a).await, trapper(&nodes.b).await);
        let peer = other.any().clone();
        on(&one, move |cx| {
            for _ in 0..100 {
                cx.link(&peer);
                cx.unlink(&peer);
            }
            cx.link(&peer);
        })
        .await;
        assert_eq!(links(&nodes.b, &other), [one.any().clone()]);
        let peer = one.any().clone();
        on(&other, move |cx| cx.unlink(&peer)).await;
        are_free(&nodes, &one, &other, vec![]).await;
    }
}

/// The link arrives after its target has exited.
///
/// erl_link_SUITE: otp_5772_dist_link
#[tokio::test(start_paused = true)]
async fn a_link_that_arrives_after_the_exit_is_no_proc() {
    let nodes = two_nodes();
    let (one, other) = (trapper(&nodes.a).await, puppet(&nodes.b).await);
    nodes.bridge().hold(&nodes.a);
    link(&one, &other).await;
    end(&nodes.b, &other, ExitKind::Error).await;
    nodes.bridge().release(&nodes.a);
    let expected = vec![Seen::Exit(other.any().clone(), ExitReason::NoProc)];
    assert_eq!(one.seen().await, Ok(expected));
}

/// The link is followed on the same lane by the exit of the actor that made it.
///
/// erl_link_SUITE: otp_5772_dist_link
#[tokio::test(start_paused = true)]
async fn a_link_and_the_exit_of_its_creator_arrive_in_order() {
    let nodes = two_nodes();
    let (one, other) = (trapper(&nodes.a).await, trapper(&nodes.b).await);
    nodes.bridge().hold(&nodes.a);
    link(&one, &other).await;
    let reason = end(&nodes.a, &one, ExitKind::Error).await;
    nodes.bridge().release_one(&nodes.a);
    assert_eq!(links(&nodes.b, &other), [one.any().clone()]);
    nodes.bridge().release(&nodes.a);
    assert_eq!(other.seen().await, Ok(vec![Seen::Exit(one.any().clone(), reason)]));
    assert_eq!(links(&nodes.b, &other), []);
}

/// erl_link_SUITE: otp_5772_dist_link: both sides unlink before either gets the other's unlink
#[tokio::test(start_paused = true)]
async fn both_may_unlink_at_once() {
    let nodes = two_nodes();
    let (one, other) = (trapper(&nodes.a).await, trapper(&nodes.b).await);
    link(&one, &other).await;
    nodes.bridge().hold(&nodes.a);
    nodes.bridge().hold(&nodes.b);
    unlink(&one, &other).await;
    unlink(&other, &one).await;
    nodes.bridge().release(&nodes.a);
    nodes.bridge().release(&nodes.b);
    link(&other, &one).await;
    assert_eq!(links(&nodes.a, &one), [other.any().clone()], "the old link does not interfere");
    unlink(&one, &other).await;
    are_free(&nodes, &one, &other, vec![]).await;
}

/// erl_link_SUITE: otp_5772_dist_link: both sides link before either gets the other's link
#[tokio::test(start_paused = true)]
async fn both_may_link_at_once() {
    let nodes = two_nodes();
    let (one, other) = (trapper(&nodes.a).await, trapper(&nodes.b).await);
    nodes.bridge().hold(&nodes.a);
    nodes.bridge().hold(&nodes.b);
    link(&one, &other).await;
    link(&other, &one).await;
    nodes.bridge().release(&nodes.b);
    nodes.bridge().release(&nodes.a);
    assert_eq!((links(&nodes.a, &one).len(), links(&nodes.b, &other).len()), (1, 1));
    unlink(&one, &other).await;
    are_free(&nodes, &one, &other, vec![]).await;
}

/// A link from one side crosses the unlink from the other: afterwards neither side has one.
///
/// process_SUITE: dist_unlink_ack_exit_leak
#[tokio::test(start_paused = true)]
async fn a_link_that_crosses_an_unlink_is_none_on_both_sides() {
    for first in [true, false] {
        let nodes = two_nodes();
        let (one, other) = (trapper(&nodes.a).await, trapper(&nodes.b).await);
        link(&one, &other).await;
        nodes.bridge().hold(&nodes.a);
        nodes.bridge().hold(&nodes.b);
        unlink(&one, &other).await;
        link(&other, &one).await;
        let (before, after) = if first { (&nodes.a, &nodes.b) } else { (&nodes.b, &nodes.a) };
        nodes.bridge().release(before);
        nodes.bridge().release(after);
        are_free(&nodes, &one, &other, vec![]).await;
    }
}

/// erl_link_SUITE: dist_links: the session is lost between unlink and acknowledgement
#[tokio::test(start_paused = true)]
async fn an_unlink_that_is_lost_with_its_session_holds_anyway() {
    let nodes = two_nodes();
    let (one, other) = (trapper(&nodes.a).await, trapper(&nodes.b).await);
    link(&one, &other).await;
    nodes.bridge().hold(&nodes.a);
    unlink(&one, &other).await;
    nodes.bridge().cut();
    assert_eq!(one.seen().await, Ok(vec![]));
    let lost = Seen::Exit(one.any().clone(), ExitReason::NoConnection);
    assert_eq!(other.seen().await, Ok(vec![lost]), "the other side never received the unlink");
    let _again = Bridge::between(&nodes.a, &nodes.b);
    link(&other, &one).await;
    assert_eq!(links(&nodes.a, &one), [other.any().clone()]);
}

/// erl_link_SUITE: dist_links: the actor exits and the session is lost
#[tokio::test(start_paused = true)]
async fn an_exit_and_a_lost_session_cause_one_exit_signal() {
    for cut_first in [true, false] {
        let nodes = two_nodes();
        let (one, other) = (trapper(&nodes.a).await, puppet(&nodes.b).await);
        link(&one, &other).await;
        let go = busy(&one, |_| {}).await;
        if cut_first {
            nodes.bridge().hold(&nodes.b);
        }
        let reason = end(&nodes.b, &other, ExitKind::Error).await;
        nodes.bridge().cut();
        drop(go);
        let reason = if cut_first { ExitReason::NoConnection } else { reason };
        assert_eq!(one.seen().await, Ok(vec![Seen::Exit(other.any().clone(), reason)]));
    }
}

/// process_SUITE: t_exit_1, along a chain of links
#[tokio::test(start_paused = true)]
async fn a_chain_of_links_exits_with_one_reason() {
    for nodes in both() {
        let both = [&nodes.a, &nodes.b];
        let mut line = Vec::new();
        for n in 0..100 {
            line.push(puppet(both[n % 2]).await);
        }
        for pair in line.windows(2) {
            link(&pair[0], &pair[1]).await;
        }
        let ends: Vec<_> =
            line.iter().enumerate().map(|(n, one)| both[n % 2].monitor(one)).collect();
        let reason = ExitKind::Panic.trigger(both[50 % 2], &line[50]);
        for end in ends {
            assert_eq!(end.await.reason, reason);
        }
        assert_eq!(nodes.a.actors_count() + nodes.b.actors_count(), 0);
    }
}

/// process_SUITE: t_exit_1, around a cycle of links
#[tokio::test(start_paused = true)]
async fn each_actor_in_a_cycle_of_links_exits_once() {
    for nodes in both() {
        let both = [&nodes.a, &nodes.b];
        let mut circle = Vec::new();
        for n in 0..10 {
            circle.push(puppet(both[n % 2]).await);
        }
        let trapping = trapper(&nodes.a).await;
        for (n, one) in circle.iter().enumerate() {
            link(one, &circle[(n + 1) % 10]).await;
            link(&trapping, one).await;
        }
        let reason = ExitKind::Error.trigger(&nodes.a, &circle[0]);
        eventually("all exits", async || trapping.seen().await.unwrap().len() >= 10).await;
        let mut seen = trapping.seen().await.unwrap();
        let mut expected: Vec<_> =
            circle.iter().map(|one| Seen::Exit(one.any().clone(), reason.clone())).collect();
        seen.sort_by_key(|seen| format!("{seen:?}"));
        expected.sort_by_key(|seen| format!("{seen:?}"));
        assert_eq!(seen, expected);
    }
}

/// signal_SUITE: contended_signal_handling
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn ten_thousand_linked_exit_with_one() {
    for nodes in both() {
        let hub = puppet(&nodes.a).await;
        let spokes = 5_000;
        let mut trapping = Vec::new();
        for n in 0..2 * spokes {
            let spoke = if n < spokes { puppet(&nodes.b).await } else { trapper(&nodes.b).await };
            let to = spoke.any().clone();
            hub.play(crate::puppet::script(move |cx| {
                cx.link(&to);
                Box::pin(async { Ok(()) })
            }))
            .unwrap();
            if n >= spokes {
                trapping.push(spoke);
            }
        }
        let ended = nodes.a.monitor(&hub);
        eventually("all are linked", async || links(&nodes.a, &hub).len() == 2 * spokes).await;
        let reason = ExitKind::Error.trigger(&nodes.a, &hub);
        assert_eq!(ended.await.reason, reason);
        eventually("the non-trapping actors are gone", async || nodes.b.actors_count() == spokes)
            .await;
        for one in trapping {
            let expected = vec![Seen::Exit(hub.any().clone(), reason.clone())];
            assert_eq!(one.seen().await, Ok(expected));
        }
    }
}
