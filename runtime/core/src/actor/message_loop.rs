//! The loop in which an actor takes batches of messages from its mailbox, and runs their handlers one at a time.
//!
//! Each round handles one item, which is a message or an event (`Info`), or else waits for the next batch. After an item, the
//! actor may yield, so that a busy actor does not starve the other tasks of its thread.

mod fairness;
pub(super) mod gating;
mod taken;
mod traced;

use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::task::{Context, Poll};

use fairness::{AfterMessage, Fairness};
use taken::{FastPath, Next, TakenMessages};

use crate::actor::cell::ActorCell;
use crate::actor::context::{Continuation, Cx, finish_continuations};
use crate::actor::{Actor, Result};
use crate::lazy::SmallReason;
use crate::mailbox::Item;
use crate::mailbox::queue::Queue;
use crate::node::Node;

/// How many messages an actor handles before it adds them to the node's counter. All actors share that counter, so an
/// actor that answers an occasional call should not update it each time.
const REPORTED_MESSAGES_MIN: u64 = 64;

/// Handles messages until the actor exits, and returns the exit reason as the error.
///
/// Whatever this future holds across an await is stored in every actor's task. It therefore keeps no separate references to
/// the fields of its values, and is not an `async fn`, whose arguments would be stored twice.
pub(super) fn serve<'a, A: Actor>(
    actor: &'a mut A,
    cx: &'a mut Cx<A>,
    cell: &'a ActorCell<A>,
    node: &'a Node,
) -> impl Future<Output = Result<Infallible>> + Send + 'a {
    let mut state = LoopState { cell, node, reported: 0 };
    let mut fairness = Fairness::new::<A>(node);
    // `taken` holds the context for its `Drop`, which passes unhandled messages on even after a panic or a kill.
    let mut taken = TakenMessages::new(cx);

    async move {
        let reason = loop {
            // Nearly always, the batch begins with a plain message, and nothing else needs attention. That message goes
            // straight from the batch to its handler: a single `next()` would copy it, which takes longer than a small handler.
            let fast_path = taken.try_fast_path(actor, state.cell);
            if fast_path == FastPath::MessageInFront {
                let Some(Item::Message(message)) = taken.batch.pop_front() else { continue };
                actor.handle(message, taken.cx).await?;
            } else {
                match taken.take_slow_path(fast_path, actor, state.cell) {
                    Next::Item(Item::Message(message)) => actor.handle(message, taken.cx).await?,
                    Next::Item(Item::Traced(message)) => {
                        traced::handle(actor, *message, taken.cx, state.cell).await?;
                    }
                    // A future that a handler gave to `cx.then` has completed, so its closure runs.
                    Next::Item(Item::Info(info)) if Continuation::is_in(&info) => {
                        Continuation::run(info, actor, taken.cx)?;
                    }
                    Next::Item(Item::Info(info)) if traced::has_baggage::<A>(&info) => {
                        traced::info(actor, info, taken.cx, state.cell).await?;
                    }
                    Next::Item(Item::Info(info)) => actor.info(info, taken.cx).await?,
                    // The item was postponed, or is no longer wanted.
                    Next::Skip => {}
                    // An actor with persistent state must wait for its writes before it continues.
                    Next::WaitForGate => {
                        state.cell.activity.note_at_gate();
                        gating::changed(&taken.cx.common).await;
                    }
                    Next::RefillOrStop => {
                        state.cell.activity.note_idle();
                        state.report_handled(REPORTED_MESSAGES_MIN);

                        let next_batch = poll_fn(|task| {
                            poll_next_batch(state.cell, &mut taken.batch, &mut fairness, task)
                        });
                        match next_batch.await {
                            Ok(()) => continue,
                            // The actor was asked to stop, or has finished draining.
                            Err(reason) => {
                                taken.reject_if_draining(state.node);
                                break reason.to_reason();
                            }
                        }
                    }
                }
            }

            match fairness.after_message(state.cell, &mut taken) {
                AfterMessage::Continue => {}
                AfterMessage::SpendBudget => tokio::task::coop::consume_budget().await,
                AfterMessage::StepAside => fairness.step_aside().await,
            }
        };

        if !taken.cx.common.has_continuations() {
            return Err(reason);
        }

        // A stop lets begun handlers finish, and a `cx.then` is the rest of its handler.
        taken.leave_all();
        Err(finish_continuations(actor, taken.cx, reason).await)
    }
}

/// Moves the queued items into `batch`, once there are any. Fails with the exit reason if the actor has to stop.
#[inline]
fn poll_next_batch<A: Actor>(
    cell: &ActorCell<A>,
    batch: &mut Queue<Item<A::Message>>,
    fairness: &mut Fairness,
    task: &mut Context<'_>,
) -> Poll<std::result::Result<(), SmallReason>> {
    let polled = cell.mailbox.poll_take(batch, task);
    if polled.is_pending() {
        fairness.before_wait(&cell.mailbox, task);
    }
    polled
}

/// The actor's record and node, as the loop borrows them. Dropping this reports the last handled messages to the node.
struct LoopState<'a, A: Actor> {
    cell: &'a ActorCell<A>,
    node: &'a Node,
    /// How many of the handled messages the node's counter includes.
    reported: u64,
}

impl<A: Actor> LoopState<'_, A> {
    /// Adds the newly handled messages to the node's counter, if there are `at_least` that many.
    fn report_handled(&mut self, at_least: u64) {
        let handled = self.cell.mailbox.handled();
        if handled - self.reported >= at_least {
            self.node.counters().note_messages(handled - self.reported);
            self.reported = handled;
        }
    }
}

impl<A: Actor> Drop for LoopState<'_, A> {
    fn drop(&mut self) {
        self.report_handled(1);
    }
}
