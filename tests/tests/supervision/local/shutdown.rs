//! Supervision trees and the shutdown of their node.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_runtime::internal::transport::Carrier;
use starlings_runtime::{ExitReason, Node, Shutdown, Supervisor};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::worker::{Log, Plan, worker, written};
use crate::fixture::node;
use crate::hanging::Hanging;
use crate::puppet::{PuppetMessage, PuppetMethods as _, puppet, script};

const MINUTE: Duration = Duration::from_secs(60);

/// Notifies `gate` after `time`.
fn open_after(gate: &Arc<Notify>, time: Duration) {
    let gate = Arc::clone(gate);
    tokio::spawn(async move {
        let _ = tokio::time::timeout(time, std::future::pending::<()>()).await;
        gate.notify_one();
    });
}

/// Starts a supervisor that waits forever for a child that never finishes terminating.
async fn start_held(node: &Node, log: &Log) {
    let held = Plan::new("held", log).holds(&Arc::default()).child();
    let spec = Supervisor::one_for_one().child(held.shutdown(Shutdown::Infinity));
    spec.start(node).await.unwrap();
}

// promise: shutdown.time: At shutdown, a supervisor gets enough time for each of its children to use its own shutdown
// time. Other actors are killed after 5 s.
#[tokio::test(start_paused = true)]
async fn a_shutdown_waits_for_supervisors_as_long_as_their_children_may_take() {
    for shutdown in [Shutdown::After(2 * MINUTE), Shutdown::Infinity] {
        let (node, log, gate) = (node("a@h"), Log::default(), Arc::default());
        let held = Plan::new("held", &log).holds(&gate).child().shutdown(shutdown);
        let below = Supervisor::one_for_one().child(worker("first", &log)).child(held);
        let above = Supervisor::one_for_one().child(below.into_child("below"));
        above.start(&node).await.unwrap();
        open_after(&gate, MINUTE);
        let began = Instant::now();
        node.shutdown().await;
        assert!(began.elapsed() >= MINUTE);
        assert_eq!(written(&log), ["+first", "+held", "-held", "-first"]);
        assert_eq!(node.actors_count(), 0);
    }
}

// promise: shutdown.time
#[tokio::test(start_paused = true)]
async fn an_actor_without_a_supervisor_has_five_seconds_and_keeps_no_tree_waiting() {
    let (node, log, gate) = (node("a@h"), Log::default(), Arc::default());
    let held = Plan::new("held", &log).holds(&Arc::default());
    node.spawn::<super::worker::Worker>(held).await.unwrap();
    let slow = Plan::new("slow", &log).holds(&gate).child().shutdown(Shutdown::Infinity);
    Supervisor::one_for_one().child(slow).start(&node).await.unwrap();
    open_after(&gate, Duration::from_secs(8));
    let began = Instant::now();
    node.shutdown().await;
    let took = began.elapsed();
    assert!((Duration::from_secs(8)..Duration::from_secs(9)).contains(&took), "{took:?}");
    assert_eq!(written(&log), ["+held", "+slow", "-slow"], "the child that hangs was killed");
}

// promise: shutdown.within: `shutdown_within` kills whatever is still running when its time is up.
#[tokio::test(start_paused = true)]
async fn shutdown_within_kills_what_is_left_after_its_time() {
    let (node, log) = (node("a@h"), Log::default());
    start_held(&node, &log).await;
    let began = Instant::now();
    node.shutdown_within(MINUTE).await;
    assert!((MINUTE..2 * MINUTE).contains(&began.elapsed()), "{:?}", began.elapsed());
    assert_eq!(node.actors_count(), 0);
    assert_eq!(written(&log), ["+held"]);
}

// promise: shutdown.within
#[tokio::test(start_paused = true)]
async fn shutdown_within_hastens_a_shutdown_that_waits() {
    let (node, log) = (node("a@h"), Log::default());
    start_held(&node, &log).await;
    let waiting = tokio::spawn({
        let node = node.clone();
        async move { node.shutdown().await }
    });
    tokio::task::yield_now().await;
    node.shutdown_within(MINUTE).await;
    waiting.await.unwrap();
    assert_eq!(node.actors_count(), 0);
}

/// Otherwise a node whose shutdown was abandoned would keep its listener and its sessions forever.
#[tokio::test(start_paused = true)]
async fn shutdown_within_ends_what_a_shutdown_that_was_given_up_has_left() {
    let (node, log, carrier) = (node("a@h"), Log::default(), Arc::new(Hanging));
    assert!(node.set_carrier(Arc::clone(&carrier) as Arc<dyn Carrier>));
    start_held(&node, &log).await;
    assert!(tokio::time::timeout(MINUTE, node.shutdown()).await.is_err());
    node.shutdown_within(MINUTE).await;
    assert_eq!((node.actors_count(), Arc::strong_count(&carrier)), (0, 1));
}

/// init_SUITE: stop: called by a process that exits during the shutdown
#[tokio::test(start_paused = true)]
async fn an_actor_can_shut_its_node_down() {
    let (node, carrier) = (node("a@h"), Arc::new(Hanging));
    assert!(node.set_carrier(Arc::clone(&carrier) as Arc<dyn Carrier>));
    let puppet = puppet(&node).await;
    let shut_down = script(|cx| {
        let node = cx.node().clone();
        Box::pin(async move {
            node.shutdown().await;
            Ok(())
        })
    });
    puppet.play(shut_down).unwrap();
    assert_eq!(node.monitor(&puppet).await.reason, ExitReason::Killed);
    node.shutdown().await;
    assert_eq!((node.actors_count(), Arc::strong_count(&carrier)), (0, 1));
}

/// Goal: the time limit still applies after the actor that set it has been stopped.
#[tokio::test(start_paused = true)]
async fn an_actor_can_shut_its_node_down_within_a_time() {
    let (node, log) = (node("a@h"), Log::default());
    start_held(&node, &log).await;
    let shut_down = script(|cx| {
        let node = cx.node().clone();
        Box::pin(async move {
            node.shutdown_within(MINUTE).await;
            Ok(())
        })
    });
    puppet(&node).await.play(shut_down).unwrap();
    tokio::time::timeout(2 * MINUTE, node.shutdown())
        .await
        .expect("the child that hangs should be killed");
    assert_eq!(node.actors_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_delayed_cast_does_not_keep_a_node_that_was_shut_down() {
    let (node, kept) = (node("a@h"), Arc::new(()));
    let puppet = puppet(&node).await;
    let held = Arc::clone(&kept);
    let later = script(move |_| {
        drop(held);
        Box::pin(async { Ok(()) })
    });
    let _later = node.cast_after(&puppet, MINUTE, PuppetMessage::Play { script: later });
    node.shutdown().await;
    assert_eq!(Arc::strong_count(&kept), 1);
}
