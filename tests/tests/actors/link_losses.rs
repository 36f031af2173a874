//! Links that are made while their session is lost.

use std::sync::Arc;

use starlings_runtime::ExitReason;
use tokio::time::Instant;

use crate::bridge::Bridge;
use crate::fixture::{DEADLINE, eventually, node};
use crate::idle::Pair;
use crate::links::link;
use crate::puppet::{PuppetMethods as _, Seen, busy, links, on, puppet, script, trapper};

/// Goal: an actor learns that messages were lost, even if it links again before it handles the exit.
#[tokio::test(start_paused = true)]
async fn a_link_made_again_before_its_exit_is_handled_is_another_one() {
    let (a, b) = (node("a@h"), node("b@h"));
    let bridge = Bridge::between(&a, &b);
    let (one, other) = (trapper(&a).await, trapper(&b).await);
    link(&one, &other).await;
    let peer = other.any().clone();
    let go = busy(&one, move |cx| cx.link(&peer)).await;
    bridge.cut();
    let again = Bridge::between(&a, &b);
    drop(go);
    let lost = Seen::Exit(other.any().clone(), ExitReason::NoConnection);
    assert_eq!(one.seen().await, Ok(vec![lost.clone()]));
    assert_eq!(links(&a, &one), [other.any().clone()]);
    again.cut();
    assert_eq!(one.seen().await, Ok(vec![lost.clone(), lost]));
}

#[tokio::test(start_paused = true)]
async fn a_link_whose_session_is_lost_as_it_is_sent_is_one_exit() {
    let (a, b) = (node("a@h"), node("b@h"));
    let bridge = Arc::new(Bridge::between(&a, &b));
    let (one, other) = (trapper(&a).await, trapper(&b).await);
    let session = Arc::clone(&bridge);
    bridge.before_next(&a, move || session.cut());
    link(&one, &other).await;
    let lost = Seen::Exit(other.any().clone(), ExitReason::NoConnection);
    assert_eq!(one.seen().await, Ok(vec![lost]));
    let _again = Bridge::between(&a, &b);
    assert_eq!((links(&a, &one), links(&b, &other)), (vec![], vec![]));
    assert_eq!(other.seen().await, Ok(vec![]));
}

/// Goal: a link that is queued while its session is lost uses the next session, and exists on both sides.
/// Method: block another thread while it acknowledges an unlink for the same actor. The link is queued behind that
/// acknowledgement while its own session is lost and re-established.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
#[ignore = "real time"]
async fn a_link_that_is_sent_after_a_loss_goes_by_the_next_session() {
    let (a, b, c) = (node("a@h"), node("b@h"), node("c@h"));
    let lost = Bridge::between(&a, &b);
    let slow = Bridge::between(&a, &c);
    let (one, first, second) = (trapper(&a).await, puppet(&b).await, puppet(&b).await);
    let far = puppet(&c).await;
    link(&one, &first).await;
    link(&one, &far).await;

    let (is_held_up, held_up) = tokio::sync::oneshot::channel();
    let (again, made_again) = tokio::sync::oneshot::channel();
    let (nodes, own, wanted) = ((a.clone(), b.clone()), one.clone(), second.any().clone());
    slow.before_next(&a, move || {
        is_held_up.send(()).unwrap();
        let deadline = Instant::now() + DEADLINE;
        while !links(&nodes.0, &own).contains(&wanted) {
            assert!(Instant::now() < deadline, "the link should appear in the table");
            std::thread::yield_now();
        }
        lost.cut();
        let _ = again.send(Bridge::between(&nodes.0, &nodes.1));
    });
    let peer = one.any().clone();
    let unlinks = tokio::spawn(async move { on(&far, move |cx| cx.unlink(&peer)).await });
    held_up.await.unwrap();
    link(&one, &second).await;
    unlinks.await.unwrap();
    let _again = made_again.await.unwrap();

    let stand = (vec![second.any().clone()], vec![one.any().clone()]);
    assert_eq!((links(&a, &one), links(&b, &second)), stand);
    let lost = Seen::Exit(first.any().clone(), ExitReason::NoConnection);
    assert_eq!(one.seen().await, Ok(vec![lost]));
}

/// In each round, a session is lost and re-established while a link is being made. Both sides must eventually agree.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn a_link_whose_session_is_made_again_at_any_moment_is_one_or_none() {
    let rounds = if cfg!(starlings_long) { 5_000 } else { 1_000 };
    let (a, b) = (node("a@h"), node("b@h"));
    let (one, other) = (trapper(&a).await, trapper(&b).await);
    let mut bridge = Bridge::between(&a, &b);
    for round in 0..rounds {
        let (nodes, start) = ((a.clone(), b.clone()), Arc::new(std::sync::Barrier::new(2)));
        let starts = Arc::clone(&start);
        let again = tokio::task::spawn_blocking(move || {
            starts.wait();
            (0..round % 64).for_each(|_| std::hint::spin_loop());
            bridge.cut();
            Bridge::between(&nodes.0, &nodes.1)
        });
        let peer = other.any().clone();
        on(&one, move |cx| {
            start.wait();
            cx.link(&peer);
        })
        .await;
        bridge = again.await.unwrap();
        let agree = || links(&a, &one).len() == links(&b, &other).len();
        eventually("they agree", async || agree()).await;
        let peer = other.any().clone();
        on(&one, move |cx| cx.unlink(&peer)).await;
        eventually("there is none", async || links(&b, &other).is_empty()).await;
    }
}

/// Goal: a link that is made while a loss is being reported to the actors one by one exists on both sides or on neither,
/// even if it uses the next session.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn a_link_made_while_a_loss_is_told_is_one_or_none() {
    let pair = Pair::new().await;
    // The loss is reported in this order, and the first actor has many links.
    let (first, one) = (trapper(&pair.a).await, trapper(&pair.a).await);
    let other = trapper(&pair.b).await;
    let mut far = Vec::new();
    for _ in 0..100 {
        far.push(trapper(&pair.b).await.any().clone());
    }
    for round in 0..500 {
        for bound in [&first, &one] {
            let far = far.clone();
            on(bound, move |cx| far.iter().for_each(|far| cx.link(far))).await;
        }
        let (lost, start) = (pair.bridge(), Arc::new(std::sync::Barrier::new(2)));
        let starts = Arc::clone(&start);
        let cut = tokio::task::spawn_blocking(move || {
            starts.wait();
            lost.cut();
        });
        let peer = other.any().clone();
        on(&one, move |cx| {
            start.wait();
            (0..round * 20).for_each(|_| std::hint::spin_loop());
            cx.link(&peer);
        })
        .await;
        cut.await.unwrap();
        let stands_here = || links(&pair.a, &one).contains(other.any());
        let stands_there = || !links(&pair.b, &other).is_empty();
        eventually("they agree", async || stands_here() == stands_there()).await;
        let peer = other.any().clone();
        on(&one, move |cx| cx.unlink(&peer)).await;
        eventually("there is none", async || links(&pair.b, &other).is_empty()).await;
    }
}

/// Goal: a link whose signal is lost still exists if the other side makes the same link over the next session.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
#[ignore = "real time"]
async fn a_link_that_is_lost_as_the_other_side_asks_for_it_stands() {
    let (a, b) = (node("a@h"), node("b@h"));
    let bridge = Arc::new(Bridge::between(&a, &b));
    let (one, other) = (trapper(&a).await, trapper(&b).await);
    let (again, made_again) = tokio::sync::oneshot::channel();
    let (session, nodes) = (Arc::clone(&bridge), (a.clone(), b.clone()));
    let (far, peer) = (other.clone(), one.any().clone());
    bridge.before_next(&a, move || {
        session.cut();
        again.send(Bridge::between(&nodes.0, &nodes.1)).unwrap();
        let (is_linked, linked) = std::sync::mpsc::channel();
        let link_script = script(move |cx| {
            cx.link(&peer);
            is_linked.send(()).unwrap();
            Box::pin(async { Ok(()) })
        });
        // Send from another thread, because this thread would run the handler itself, and is about to block.
        std::thread::spawn(move || far.play(link_script).unwrap()).join().unwrap();
        linked.recv_timeout(DEADLINE).unwrap();
    });
    link(&one, &other).await;
    let _again = made_again.await.unwrap();
    let stand = (vec![other.any().clone()], vec![one.any().clone()]);
    assert_eq!((links(&a, &one), links(&b, &other)), stand);
    assert_eq!((one.seen().await, other.seen().await), (Ok(vec![]), Ok(vec![])));
}
