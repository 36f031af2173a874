//! Runs the continuations of an actor whose message loop has stopped, before its `terminate`.
//!
//! A continuation is the rest of its handler, and a stop lets a handler finish. The actor takes no messages or events
//! meanwhile. Like a running handler, a closure does not ask the input gate: if the saved state has another owner, the store
//! refuses its writes.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use crate::actor::Actor;
use crate::actor::cell::ActorRecord;
use crate::actor::context::{Common, Cx};
use crate::drain::time_before_terminate;
use crate::hosting::backlog::Part;
use crate::hosting::handoff::Handoff;
use crate::node::progress::schedule::SHUTDOWN_GRACE;
use crate::node::timers::saturating_add;
use crate::proto::retry::RECHECK_INTERVAL;
use crate::proto::supervision::Shutdown;
use crate::reason::{ExitClass, ExitReason};
use crate::scheduling::BoxFuture;

/// The context of an actor of any type.
pub(crate) trait AnyCx: Any + Send {
    fn parts(&self) -> (&dyn ActorRecord, &Common);
}

impl<A: Actor> AnyCx for Cx<A> {
    fn parts(&self) -> (&dyn ActorRecord, &Common) {
        self.parts()
    }
}

/// Runs the closures as their futures finish, and returns the exit reason: the error of a closure, or else `reason`.
#[cold]
pub(crate) fn finish_continuations<'a>(
    actor: &'a mut (dyn Any + Send),
    cx: &'a mut dyn AnyCx,
    reason: ExitReason,
) -> BoxFuture<'a, ExitReason> {
    let (cell, common) = cx.parts();
    let node = common.node.clone();
    let Some(shared) = common.continuations().map(Arc::clone) else {
        unreachable!("the caller has checked that there are continuations")
    };
    let mut end = deadline(cell, common);
    close_mailbox(cell);

    Box::pin(async move {
        // The failure of a store is a crash.
        if reason.class() == ExitClass::NoStore {
            return reason;
        }

        loop {
            let (cell, common) = cx.parts();
            if !common.has_continuations() || shared.are_abandoned.load(Ordering::Relaxed) {
                return reason;
            }

            // Another stop, or the node's shutdown, may set an earlier deadline meanwhile.
            end = end.min(deadline(cell, common));
            let time_left = end.saturating_duration_since(Instant::now());
            let is_out_of_time = time_left.is_zero();
            let mut pause = RECHECK_INTERVAL;
            if is_out_of_time {
                shared.expire(&common.started().tasks);
            } else {
                pause = pause.min(time_left);
            }

            let Some(continuation) = common.take_ready_closure() else {
                // A task reports nothing if it was cancelled, or if its handler's commit fails or stalls.
                let progress = node.timeout(pause, shared.progressed.notified()).await;
                if is_out_of_time && progress.is_none() {
                    return reason;
                }
                continue;
            };
            if let Err(error) = continuation.resume(actor, cx) {
                return error;
            }
            if let Some(activity) = cx.parts().0.activity() {
                activity.note_late_closure();
            }
            tokio::task::coop::consume_budget().await;
        }
    })
}

/// Gives up the queued messages at once, so that their callers can turn to another instance.
fn close_mailbox(cell: &dyn ActorRecord) {
    cell.core().note_closing();
    cell.close_with(&mut |items| {
        // The calls that went back to their `Ref` must not be reported as lost.
        for _ in 0..cell.leave(Part::Queued, items) {
            cell.mailbox().note_handled();
        }
    });
}

/// When an actor that stops now must begin its `terminate`, to return before it would be killed.
fn deadline(cell: &dyn ActorRecord, common: &Common) -> Instant {
    let now = Instant::now();
    let own_time = match cell.core().finish_by() {
        Some(end) => end.saturating_duration_since(now),
        None => time_before_terminate(default_stop_time(cell, common)),
    };

    let node = &common.node;
    let node_time = node.work_time_left().max(node.grace_period(own_time));
    saturating_add(now, own_time.min(node_time))
}

/// The time for a stop that has no limit of its own, or that another node has asked for.
fn default_stop_time(cell: &dyn ActorRecord, common: &Common) -> Duration {
    if let Some(time) = common.handoff().and_then(Handoff::hosted_stop_time) {
        return time;
    }

    match cell.core().shutdown_time() {
        Some(Shutdown::After(time)) => time,
        Some(Shutdown::Infinity) => Duration::MAX,
        Some(Shutdown::Brutal) | None => SHUTDOWN_GRACE,
    }
}
