//! What an actor's loop keeps from one item to the next.
//!
//! This is stored in every actor's task, so it holds each reference only once, in the guard whose `Drop` needs it.

use std::task::{Context, Poll};

use super::fairness::{AfterMessage, Fairness};
use super::gating;
use super::taken::{Front, Next, TakenMessages};
use crate::actor::Actor;
use crate::actor::cell::ActorCell;
use crate::actor::context::Cx;
use crate::lazy::SmallReason;
use crate::mailbox::Item;
use crate::mailbox::queue::Queue;
use crate::node::Node;
use crate::reason::ExitReason;
use crate::scheduling::BoxFuture;

/// How many messages an actor handles before it adds them to the node's counter. All actors share that counter, so an
/// actor that answers an occasional call should not update it each time.
const REPORTED_MESSAGES_MIN: u64 = 64;

/// The state of one actor's loop. Its fields are drop guards, so they also clean up after a panic or a kill.
pub(super) struct LoopState<'a, A: Actor> {
    taken: TakenMessages<'a, A>,
    metrics: MetricsGuard<'a, A>,
}

impl<'a, A: Actor> LoopState<'a, A> {
    #[inline]
    pub(super) fn new(cx: &'a mut Cx<A>, cell: &'a ActorCell<A>, node: &'a Node) -> Self {
        Self { taken: TakenMessages::new(cx), metrics: MetricsGuard { cell, node, reported: 0 } }
    }

    #[inline(always)]
    pub(super) fn cx(&mut self) -> &mut Cx<A> {
        self.taken.cx
    }

    #[inline(always)]
    pub(super) fn cell(&self) -> &'a ActorCell<A> {
        self.metrics.cell
    }

    #[inline(always)]
    fn batch(&mut self) -> &mut Queue<Item<A::Message>> {
        &mut self.taken.batch
    }

    /// Looks at what comes next, without taking it.
    #[inline(always)]
    pub(super) fn peek(&mut self, actor: &A) -> Front {
        self.taken.peek(actor, self.cell())
    }

    /// Takes the message for which `peek` has returned [`Front::ReadyMessage`], and records that its handler begins.
    #[inline(always)]
    pub(super) fn begin_ready_message(&mut self, method: usize) -> A::Message {
        let cell = self.cell();
        cell.mailbox.note_handled();
        cell.activity.begin(method);

        let Some(Item::Message(message)) = self.batch().pop_front() else {
            unreachable!("`peek` has seen a message")
        };
        message
    }

    /// Chooses the next step. If that runs a handler, records that the handler begins.
    #[inline(always)]
    pub(super) fn begin_next(&mut self, front: Front, actor: &A) -> Next<A::Message> {
        match front {
            Front::Empty => Next::RefillOrStop,
            Front::ReadyMessage { .. } | Front::Other => self.taken.begin_next(actor, self.cell()),
        }
    }

    /// Records that the handler has finished, and decides whether to yield.
    #[inline(always)]
    pub(super) fn finish_item(&mut self, fairness: &mut Fairness) -> AfterMessage {
        fairness.after_message(self.cell(), &mut self.taken)
    }

    /// Waits until the input gate may have opened.
    #[inline]
    pub(super) fn wait_for_gate(&mut self) -> BoxFuture<'static, ()> {
        self.cell().activity.note_at_gate();
        gating::changed(&self.cx().common)
    }

    /// Updates the diagnostics at the end of a batch.
    #[inline(always)]
    pub(super) fn note_idle(&mut self) {
        self.cell().activity.note_idle();
        self.metrics.report_handled(REPORTED_MESSAGES_MIN);
    }

    /// Moves the queued items into the batch, once there are any. Fails with the exit reason if the actor has to stop.
    #[inline]
    pub(super) fn poll_refill(
        &mut self,
        fairness: &mut Fairness,
        task: &mut Context<'_>,
    ) -> Poll<Result<(), SmallReason>> {
        let mailbox = &self.cell().mailbox;
        let polled = mailbox.poll_take(self.batch(), task);
        if polled.is_pending() {
            fairness.before_wait(mailbox, task);
        }
        polled
    }

    /// Passes on the error with which a handler ends the loop. `Normal` is a stop, which the queued calls must learn of.
    #[inline]
    pub(super) fn exit_with(&self, reason: ExitReason) -> ExitReason {
        if reason.is_normal() {
            self.cell().mailbox.note_stopped_normally();
        }
        reason
    }

    /// See [`TakenMessages::reject_if_draining`].
    #[inline]
    pub(super) fn reject_calls_if_node_drains(&mut self) {
        self.taken.reject_if_draining(self.metrics.node);
    }

    /// See [`TakenMessages::leave_to_next_instance`].
    #[inline]
    pub(super) fn leave_messages_to_next_instance(&mut self) {
        self.taken.leave_to_next_instance();
    }
}

/// Adds the actor's handled messages to the node's counter. Dropping this reports the last ones.
struct MetricsGuard<'a, A: Actor> {
    cell: &'a ActorCell<A>,
    node: &'a Node,
    /// How many of the handled messages the node's counter includes.
    reported: u64,
}

impl<A: Actor> MetricsGuard<'_, A> {
    /// Adds the newly handled messages to the node's counter, if there are `at_least` that many.
    fn report_handled(&mut self, at_least: u64) {
        let handled = self.cell.mailbox.handled();
        if handled - self.reported >= at_least {
            self.node.counters().note_messages(handled - self.reported);
            self.reported = handled;
        }
    }
}

impl<A: Actor> Drop for MetricsGuard<'_, A> {
    fn drop(&mut self) {
        self.report_handled(1);
    }
}
