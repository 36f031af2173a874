//! Decides when an actor's loop lets other tasks run.

use std::task::Context;

use super::taken::TakenMessages;
use crate::actor::Actor;
use crate::actor::cell::ActorCell;
use crate::mailbox::AnyMailbox;
use crate::node::Node;
use crate::scheduling::coop_budget;
use crate::scheduling::time_slice::{self, MESSAGES_PER_CHECK};

/// How many messages are handled for one unit of tokio's cooperative budget. A task has 128 units, so a time slice has at
/// most about a thousand messages. Spending a unit on every message would cost 7 to 9% of a small cast.
const MESSAGES_PER_BUDGET_UNIT: u8 = 8;

/// The scheduling state of one actor's loop.
pub(super) struct Fairness {
    /// A wrapping count of the handled items.
    handled: u8,
    /// Whether the actor has ever waited for its mailbox.
    has_waited: bool,
    /// The count that [`time_slice::step_aside`] keeps between its calls.
    eager_slices: u8,
    /// Whether the actor runs on a worker of a multi-threaded runtime.
    is_on_worker: bool,
}

/// What the loop does before it takes the next item.
pub(super) enum AfterMessage {
    Continue,
    /// Spend a unit of tokio's budget, which yields if none is left.
    SpendBudget,
    /// Yield, because the time slice is over.
    StepAside,
}

impl Fairness {
    #[inline]
    pub(super) fn new<A: Actor>(node: &Node) -> Self {
        let is_on_worker = !A::ON_THREAD && node.platform().is_multi_threaded();
        Self { handled: 0, has_waited: false, eager_slices: 0, is_on_worker }
    }

    /// Records that a handler has finished, and decides whether to yield.
    #[inline(always)]
    pub(super) fn after_message<A: Actor>(
        &mut self,
        cell: &ActorCell<A>,
        taken: &mut TakenMessages<'_, A>,
    ) -> AfterMessage {
        self.handled = self.handled.wrapping_add(1);
        let was_timed = cell.activity.finish();

        // Check the time slice only occasionally, because reading the clock takes as long as a small handler.
        let is_check_due = was_timed || self.handled.is_multiple_of(MESSAGES_PER_CHECK);
        if is_check_due && must_step_aside(cell, taken) {
            AfterMessage::StepAside
        } else if self.handled.is_multiple_of(MESSAGES_PER_BUDGET_UNIT) {
            AfterMessage::SpendBudget
        } else {
            AfterMessage::Continue
        }
    }

    /// Yields to other tasks.
    #[inline]
    pub(super) fn step_aside(&mut self) -> impl Future<Output = ()> {
        time_slice::step_aside(&mut self.eager_slices)
    }

    /// Gives up the [budget](coop_budget) of an actor that begins to wait, so that tokio wakes no other thread for its caller.
    #[inline]
    pub(super) fn before_wait(&mut self, mailbox: &AnyMailbox, task: &mut Context<'_>) {
        if !self.is_on_worker {
            return;
        }

        // The actor keeps its budget after its first messages. A spawner that makes a single call often continues
        // immediately, while another thread handles the actor's exit.
        let is_after_first_messages = !self.has_waited && mailbox.handled() > 0;
        self.has_waited = true;

        if !is_after_first_messages && !time_slice::is_worth_a_thread() {
            coop_budget::give_up(task);
        }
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
