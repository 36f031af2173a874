//! The turns of a durable actor. A turn is one run of a handler, which is stored or rolled back as a whole.
//!
//! 1. Stage: while the handler runs, what it asks for is held back. [`Staged`] collects what will be stored with the state: its
//!    sends, and its changes of jobs and reminders. [`Effects`] collects what is not stored: its tasks, timers and events.
//! 2. Submit: [`end_turn`] passes the actor's state and `Staged` to a background writer, which *accepts* or refuses them at once.
//! 3. Release: the effects and the reply proceed later, when the writer has *stored* the turn.
//!
//! A rollback cancels the effects, and returns the actor to the latest state that the writer has accepted.

mod failure;

use std::sync::Arc;

use starlings_runtime::service::{Effects, HoldingEffects};
use starlings_runtime::{CallError, Cx, ExitReason};

use super::Durable;
use super::in_memory::{Receipt, Staged, instance_of};
use super::submit::StateChange;
use crate::state::instance::Instance;

/// A turn whose handler has ended.
struct Turn {
    /// The data that the actor shares with its writer.
    instance: Arc<Instance>,
    effects: Effects,
}

/// What the writer has accepted of a turn.
enum Accepted {
    /// All that the handler has done.
    Changes,
    /// All that the handler has done, which includes deleting the stored state.
    Deletion,
    /// Nothing that the handler has done, because it has *declined*: it has replied with an `Err` under `durable = Strict`.
    ReceiptOnly,
}

/// Ends the turn of a handler that has returned. After `Ok`, the caller is to get the handler's reply.
///
/// `receipt` identifies the handled message, so that a duplicate has no effect. `may_change` is false if the handler cannot have
/// changed the state, which then is not encoded.
///
/// # Errors
/// An operation of the handler was refused, or the writer refuses the turn, for example as too large. The turn is then rolled
/// back, and nothing is stored.
pub fn end_turn<A: Durable>(
    holding: HoldingEffects,
    actor: &mut A,
    cx: &Cx<A>,
    may_change: bool,
    receipt: Receipt,
) -> Result<(), CallError> {
    let mut turn = Turn { effects: holding.finish(), instance: instance_of(cx) };
    // Nobody retries an ordinary cast or an event.
    let can_be_retried = !matches!(receipt, Receipt::Cast);

    match turn.submit(actor, may_change, receipt) {
        Ok(Accepted::Changes) => turn.release_effects(),
        Ok(Accepted::Deletion) => {
            // `actor` still has the fields that were deleted.
            turn.restore_accepted_state(actor, cx);
            turn.release_effects();
        }
        Ok(Accepted::ReceiptOnly) => turn.roll_back(actor, cx),
        Err(error) => {
            failure::report(&turn.instance, A::NAME, &error, can_be_retried);
            turn.roll_back(actor, cx);
            return Err(error);
        }
    }
    Ok(())
}

/// Rolls back the turn of a handler that has failed, for example with a caught panic. The message does not count as handled.
pub(super) fn abort_turn<A: Durable>(
    holding: HoldingEffects,
    actor: &mut A,
    cx: &Cx<A>,
    error: &CallError,
) {
    let turn = Turn { effects: holding.finish(), instance: instance_of(cx) };
    drop(turn.instance.take_staged());

    let can_be_retried = true;
    failure::report(&turn.instance, A::NAME, error, can_be_retried);
    turn.roll_back(actor, cx);
}

impl Turn {
    /// Decides how much of the turn is kept, and passes that to the writer. After an error, the writer has nothing of it.
    fn submit<A: Durable>(
        &mut self,
        actor: &A,
        may_change: bool,
        receipt: Receipt,
    ) -> Result<Accepted, CallError> {
        let mut staged = self.instance.take_staged();

        if staged.is_declined {
            // The receipt is kept, so that a retry gets the same reply.
            self.instance.submit_to_writer(StateChange::Keep, Staged::default(), receipt)?;
            return Ok(Accepted::ReceiptOnly);
        }

        // An operation such as `cx.send` returns no error to the handler, so its refusal fails the whole turn here.
        if let Some(why) = self.effects.refusal.take() {
            return Err(CallError::BadMessage(why));
        }

        if !self.effects.actions.is_empty() {
            // If the message is a reminder, it comes again until its delivery is stored, which would repeat the effects.
            staged.must_store_reminder_delivery = true;
        }

        if staged.clears_state {
            self.instance.submit_deletion(staged, receipt)?;
            return Ok(Accepted::Deletion);
        }

        if may_change {
            self.instance.submit_state(actor, staged, receipt)?;
        } else {
            self.instance.submit_to_writer(StateChange::Keep, staged, receipt)?;
        }
        Ok(Accepted::Changes)
    }

    /// Lets the effects proceed once the turn is stored.
    fn release_effects(self) {
        let actions = self.effects.actions;
        if actions.is_empty() {
            return;
        }

        self.instance.after_write(Box::new(move |stored| {
            if stored.is_ok() {
                for action in actions {
                    action();
                }
            }
        }));
    }

    /// Undoes the handler's changes of the state, and cancels its effects.
    fn roll_back<A: Durable>(self, actor: &mut A, cx: &Cx<A>) {
        self.restore_accepted_state(actor, cx);
        cx.undo_effects(self.effects);
    }

    /// Replaces the actor by the latest state that the writer has accepted. After a deletion, that is its initial state.
    fn restore_accepted_state<A: Durable>(&self, actor: &mut A, cx: &Cx<A>) {
        match self.instance.decode_accepted_state(cx.node()) {
            Ok(accepted) => *actor = accepted,
            Err(why) => cx.stop(ExitReason::error(why)),
        }
    }
}
