//! The loop in which an actor takes batches of messages from its mailbox, and runs their handlers one at a time.
//!
//! [`taken`] chooses the next item, [`gating`] obeys the gate of persistent state, and [`traced`] runs handlers in spans.

pub(super) mod gating;
mod taken;
mod traced;

use std::any::Any;
use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::task::Context;

use taken::{First, Next, TakenMessages};

use crate::actor::cell::ActorCell;
use crate::actor::context::{Continuation, Cx};
use crate::actor::start_and_exit::ExitReporter;
use crate::actor::{Actor, Result};
use crate::diagnostics::trace;
use crate::mailbox::{AnyMailbox, Item};
use crate::node::Node;
use crate::scheduling::coop_budget;
use crate::scheduling::time_slice::{self, MESSAGES_PER_CHECK};

/// How many messages are handled for one unit of tokio's cooperative budget. A task has 128 units, so a time slice has at
/// most about a thousand messages. Spending a unit on every message would cost 7 to 9% of a small cast.
const MESSAGES_PER_BUDGET_UNIT: u8 = 8;

/// Handles messages until the actor exits, and returns the exit reason as the error.
///
/// Whatever this future holds across an await is stored in every actor's task. It therefore keeps no separate references to
/// the fields of its values, and is not an `async fn`, whose arguments would be stored twice.
pub(super) fn serve<'a, A: Actor>(
    actor: &'a mut A,
    cx: &'a mut Cx<A>,
    ending: &'a ExitReporter,
) -> impl Future<Output = Result<Infallible>> + Send + 'a {
    let mut counter = MessageCounter::<A>::new(ending);
    let is_on_worker = !A::ON_THREAD && ending.node.platform().is_multi_threaded();
    let mut taken = TakenMessages::new(cx);

    async move {
        let mut handled: u8 = 0;
        let mut has_waited = false;
        let mut eager_slices = 0;
        loop {
            // Nearly all messages take this fast path.
            let first = taken.begin_first(actor, counter.cell);
            if first == First::Begun {
                let Some(Item::Message(message)) = taken.batch.pop_front() else { continue };
                actor.handle(message, taken.cx).await?;
            } else {
                match taken.next_after(first, actor, counter.cell) {
                    Next::Item(Item::Message(message)) => actor.handle(message, taken.cx).await?,
                    Next::Item(Item::Traced(message)) => {
                        traced::handle(actor, *message, taken.cx, counter.cell).await?;
                    }
                    Next::Item(Item::Info(info)) if Continuation::is_in(&info) => {
                        Continuation::run(info, actor, taken.cx)?;
                    }
                    Next::Item(Item::Info(info)) if trace::is_wanted_for::<A>(&info) => {
                        traced::info(actor, info, taken.cx, counter.cell).await?;
                    }
                    Next::Item(Item::Info(info)) => actor.info(info, taken.cx).await?,
                    Next::Nothing => {}
                    Next::Gate => {
                        counter.cell.activity.note_at_gate();
                        gating::changed(&taken.cx.common).await;
                    }
                    Next::Wait => {
                        counter.cell.activity.note_idle();
                        counter.report(COUNTED_AT_ONCE);

                        let next_batch = poll_fn(|task| {
                            let polled = counter.cell.mailbox.poll_take(&mut taken.batch, task);
                            if polled.is_pending() && is_on_worker {
                                give_up_budget(&counter.cell.mailbox, &mut has_waited, task);
                            }
                            polled
                        });
                        let Err(reason) = next_batch.await else { continue };

                        // The actor was asked to stop, or has finished draining.
                        taken.reject_if_draining(counter.node);
                        return Err(reason.to_reason());
                    }
                }
            }

            // Let other tasks run. Reading the clock takes as long as a small handler, so it is not done after each.
            handled = handled.wrapping_add(1);
            let was_timed = counter.cell.activity.finish();
            let is_check_due = was_timed || handled.is_multiple_of(MESSAGES_PER_CHECK);
            if is_check_due && must_step_aside(counter.cell, &mut taken) {
                time_slice::step_aside(&mut eager_slices).await;
            } else if handled.is_multiple_of(MESSAGES_PER_BUDGET_UNIT) {
                tokio::task::coop::consume_budget().await;
            }
        }
    }
}

/// Gives up the [budget](coop_budget) of an actor that begins to wait, so that tokio wakes no other thread for its caller.
#[inline]
fn give_up_budget(mailbox: &AnyMailbox, has_waited: &mut bool, task: &mut Context<'_>) {
    // The actor keeps its budget after its first messages. A spawner that makes a single call often continues
    // immediately, while another thread handles the actor's exit.
    let is_after_first_messages = !*has_waited && mailbox.handled() > 0;
    *has_waited = true;

    if !is_after_first_messages && !time_slice::is_worth_a_thread() {
        coop_budget::give_up(task);
    }
}

/// Whether the actor's time slice is over, and it would not wait for a message anyway.
#[cold]
fn must_step_aside<A: Actor>(cell: &ActorCell<A>, taken: &mut TakenMessages<'_, A>) -> bool {
    // An actor with its own thread always steps aside, because it notices a kill only between polls, and the clock may
    // be paused.
    if !cell.activity.is_slice_over() && !A::ON_THREAD {
        return false;
    }

    !taken.batch.is_empty() || taken.has_priority_items() || cell.mailbox.has_queued()
}

/// How many messages an actor handles before it adds them to the node's counter. All actors share that counter, so an
/// actor that answers an occasional call should not update it each time.
const COUNTED_AT_ONCE: u64 = 64;

/// Adds the messages that one actor has handled to the node's counter, in batches and when the actor exits.
struct MessageCounter<'a, A: Actor> {
    cell: &'a ActorCell<A>,
    node: &'a Node,
    reported: u64,
}

impl<'a, A: Actor> MessageCounter<'a, A> {
    /// Borrows the actor's record from `ending`, because handlers borrow the context mutably.
    fn new(ending: &'a ExitReporter) -> Self {
        let cell: &dyn Any = &*ending.cell;
        let Some(cell) = cell.downcast_ref() else { unreachable!("it is this actor's record") };
        Self { cell, node: &ending.node, reported: 0 }
    }

    fn report(&mut self, at_least: u64) {
        let handled = self.cell.mailbox.handled();
        if handled - self.reported >= at_least {
            self.node.counters().note_messages(handled - self.reported);
            self.reported = handled;
        }
    }
}

impl<A: Actor> Drop for MessageCounter<'_, A> {
    fn drop(&mut self) {
        self.report(1);
    }
}
