//! The loop in which an actor takes batches of messages from its mailbox, and runs their handlers one at a time.
//!
//! Each round handles one item, which is a message or an event (`Info`), or else waits for the next batch. After an item, the
//! actor may yield, so that a busy actor does not starve the other tasks of its thread.
//!
//! Nearly always, the batch begins with a message that can be handled at once, and a fast path does so. Otherwise
//! `begin_next` chooses what to do, and returns it as a [`Next`].
//!
//! An item is *traced* if it carries context from its sender, such as a tracing span. Its handler runs within that context.

mod fairness;
pub(super) mod gating;
mod state;
mod taken;
mod traced;

use std::convert::Infallible;
use std::future::{Future, poll_fn};

use fairness::{AfterMessage, Fairness};
use state::LoopState;
use taken::{Front, Next};

use crate::actor::cell::ActorCell;
use crate::actor::context::{Continuation, Cx, finish_continuations};
use crate::actor::{Actor, Result};
use crate::mailbox::Item;
use crate::node::Node;

/// Handles messages until the actor exits, and returns the exit reason as the error.
///
/// On every exit, `LoopState` is dropped and disposes of the unhandled messages. If the actor has a key or a cluster name, they
/// go to the actor that takes its place, its *next instance*. Otherwise they are discarded.
///
/// This is not an `async fn`, because that would store the arguments twice in every actor's task.
pub(super) fn serve<'a, A: Actor>(
    actor: &'a mut A,
    cx: &'a mut Cx<A>,
    cell: &'a ActorCell<A>,
    node: &'a Node,
) -> impl Future<Output = Result<Infallible>> + Send + 'a {
    let mut fairness = Fairness::new::<A>(node);
    let mut state = LoopState::new(cx, cell, node);

    async move {
        let reason = loop {
            let front = state.peek(actor);
            let outcome = if let Front::ReadyMessage { method } = front {
                let message = state.begin_ready_message(method);
                actor.handle(message, state.cx()).await
            } else {
                match state.begin_next(front, actor) {
                    // A message misses the fast path if it was postponed, for example, or if it is traced.
                    Next::Item(Item::Message(message)) => actor.handle(message, state.cx()).await,
                    Next::Item(Item::Traced(message)) => {
                        let cell = state.cell();
                        traced::handle(actor, *message, state.cx(), cell).await
                    }

                    // A future that a handler gave to `cx.then` has completed, so its closure runs.
                    Next::Item(Item::Info(info)) if Continuation::is_in(&info) => {
                        Continuation::run(info, actor, state.cx())
                    }

                    // Any other event, such as a timer or the exit of a monitored actor, goes to the actor.
                    Next::Item(Item::Info(info)) if traced::is_traced::<A>(&info) => {
                        let cell = state.cell();
                        traced::info(actor, info, state.cx(), cell).await
                    }
                    Next::Item(Item::Info(info)) => actor.info(info, state.cx()).await,

                    // The item was postponed, or is no longer wanted.
                    Next::Skip => Ok(()),
                    // An actor with saved state has a gate, which stays closed until its store is ready for the next message.
                    Next::WaitForGate => {
                        state.wait_for_gate().await;
                        Ok(())
                    }
                    // The mailbox provides the next batch, unless the actor has been asked to stop.
                    Next::RefillOrStop => {
                        state.note_idle();
                        match poll_fn(|task| state.poll_refill(&mut fairness, task)).await {
                            Ok(()) => continue,
                            Err(stop_reason) => break stop_reason.to_reason(),
                        }
                    }
                }
            };
            outcome.map_err(|reason| state.exit_with(reason))?;

            match state.finish_item(&mut fairness) {
                AfterMessage::Continue => {}
                // This yields only if the task has used up the budget that tokio gives it.
                AfterMessage::SpendBudget => tokio::task::coop::consume_budget().await,
                // This always yields, because the actor's time slice is over.
                AfterMessage::StepAside => fairness.step_aside().await,
            }
        };

        // Only a requested stop gets here, because an error returns from the loop. If the whole node is stopping and the actor
        // has no next instance, its waiting callers are told that they can retry on another node.
        state.reject_calls_if_node_drains();

        // The work that handlers have begun with `cx.then` finishes before the exit. That may take a while, so the next
        // instance gets the unhandled messages now, and not only when `state` is dropped.
        if state.cx().common.has_continuations() {
            state.leave_messages_to_next_instance();
            return Err(finish_continuations(actor, state.cx(), reason).await);
        }
        Err(reason)
    }
}
