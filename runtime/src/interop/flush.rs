//! Waits for the casts that are still in relays, so that a stop or a drain does not overtake them.
//!
//! In ractor, a cast is in its receiver's queue when `cast!` returns. Here it may be in the queue of a relay, in that relay's
//! backlog, or on a connection. ractor does not tell which relays an actor has cast to.
//! Recording them would slow every cast, so a drained host flushes all relays of its node.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use super::outbox::AnyOutbox;
use super::roster;
use super::work::until_quiet;
use crate::node::Node;
use crate::pid::AnyPid;

/// The most relays that the stop of one actor probes. Otherwise, stopping many actors that have relays would take quadratic time.
const PROBED_RELAYS_MAX: usize = 16;

/// The shortest time that tokio can wait.
pub(super) const PAUSE: Duration = Duration::from_millis(1);

/// How long a stop waits for a relay that other senders keep busy.
const BUSY_RELAY_WAIT_MAX: Duration = Duration::from_millis(100);

/// How long a drain waits for a relay that does not catch up. Its receiver may itself be waiting for the drain.
const STALL_MAX: Duration = Duration::from_secs(30);

/// Numbers the flushes of all relays of a node, so that actors which are drained together share one.
#[derive(Default)]
struct Flushes {
    begun: AtomicU64,
    /// Locked during a flush.
    completed: tokio::sync::Mutex<u64>,
}

/// Lets an idle sibling take what `post_stop` has cast, before the supervisor's stop overtakes the messages in its mailbox.
pub(super) async fn let_siblings_catch_up(node: &Node) {
    if roster::count_relays(node) > PROBED_RELAYS_MAX {
        tokio::time::sleep(PAUSE).await;
    } else {
        let outboxes = roster::outboxes(node).into_iter();
        let relays = outboxes.map(|outbox| Arc::clone(&outbox.lifeline().work)).collect();
        node.timeout(BUSY_RELAY_WAIT_MAX, until_quiet(relays)).await;
    }

    // The casts are in mailboxes now, but their receivers may not have run yet.
    tokio::time::sleep(PAUSE).await;
}

/// Waits until an actor has received what this node's relays for its pid have accepted so far.
pub(super) async fn flush_relays_to(node: &Node, pid: &AnyPid) {
    let mut outboxes = roster::outboxes(node);
    outboxes.retain(|outbox| outbox.pid() == Some(pid));

    for outbox in outboxes {
        node.timeout(STALL_MAX, outbox.lifeline().until_taken()).await;
        outbox.mark_backlog().await;
    }
    flush_connection(node, pid).await;
}

/// Waits until the receivers have what all relays of this node have accepted so far, except for receivers that have stalled.
pub(super) async fn flush_all_relays(node: &Node) {
    let flushes = node.extension(Flushes::default);
    let needed = flushes.begun.load(SeqCst) + 1;
    let mut completed = flushes.completed.lock().await;
    if *completed >= needed {
        return;
    }

    let number = flushes.begun.fetch_add(1, SeqCst) + 1;
    let start = |outbox| node.run(flush_unless_stalled(node.clone(), outbox));
    let tasks: Vec<_> = roster::outboxes(node).into_iter().map(start).collect();
    for task in tasks {
        // This fails only if the runtime is being dropped.
        let _ = task.await;
    }
    *completed = number;
}

async fn flush_unless_stalled(node: Node, outbox: Arc<dyn AnyOutbox>) {
    node.timeout(STALL_MAX, outbox.lifeline().until_taken()).await;

    let mut sent = pin!(outbox.mark_backlog());
    let mut length = outbox.backlog_length();
    while node.timeout(STALL_MAX, &mut sent).await.is_none() {
        let previous = std::mem::replace(&mut length, outbox.backlog_length());
        if length >= previous {
            return;
        }
    }

    if let Some(pid) = outbox.pid() {
        flush_connection(&node, pid).await;
    }
}

/// Each relay sends on a lane of its own, which a signal from another task or node could overtake.
async fn flush_connection(node: &Node, pid: &AnyPid) {
    if pid.is_local() {
        return;
    }

    // The casts may be waiting for a session.
    if !pid.home().has_session() {
        let _ = node.reach(pid.node()).await;
    }
    pid.home().flush_lanes(node).await;
}
