//! The turns of a durable actor. A turn is one run of a handler, which is stored or rolled back as a whole.
//!
//! Nothing that a handler does may be seen before it is stored. So while it runs, two things are collected:
//! - [`Staged`]: what must be stored together with the actor's state, such as durable messages and jobs;
//! - [`Effects`]: what is not stored, but must wait for the write, such as starting a task or a timer.
//!
//! When the handler returns, [`end_turn`] submits the state and `Staged` to the actor's *writer*, a background task. The writer
//! *accepts* or refuses the turn at once, and stores an accepted turn later. Only then do the effects run.
//!
//! A rollback cancels the effects, and returns the actor to the latest state that the writer has accepted.

mod failure;

use std::sync::Arc;

use starlings_runtime::internal::durable::{CxForDurable, Effects, HoldingEffects};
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
    /// The new state, and everything that was staged.
    Changes,
    /// The deletion of the state, which the handler has requested with `clear_state`, and everything that was staged.
    Deletion,
    /// Only the record that the message was handled. The handler's changes must be undone.
    ReceiptOnly,
}

/// Submits the turn of a handler that has returned. If this succeeds, the handler's reply leaves once the turn is stored.
///
/// - `holding` has collected the handler's effects.
/// - `may_change` is false if the handler cannot have changed the state, which saves encoding it.
/// - `receipt` records that the message was handled, so that a duplicate can be recognized.
///
/// # Errors
/// Fails if the turn cannot be stored, for example because it is too large. The turn is then rolled back.
pub fn end_turn<A: Durable>(
    holding: HoldingEffects,
    actor: &mut A,
    cx: &Cx<A>,
    may_change: bool,
    receipt: Receipt,
) -> Result<(), CallError> {
    let mut turn = Turn { effects: holding.finish(), instance: instance_of(cx) };

    // A caller can retry after a failure, whereas a cast is lost. The report of the failure depends on that.
    let can_be_retried = !matches!(receipt, Receipt::Cast);

    match turn.submit(actor, may_change, receipt) {
        Ok(Accepted::Changes) => turn.release_effects(),
        Ok(Accepted::Deletion) => {
            // The actor in memory still has the deleted state, so reset it.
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

    // What the handler has staged must not become part of the next turn.
    drop(turn.instance.take_staged());

    // Only durable messages and calls are aborted, and those can be sent again.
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

        // Under `durable = Strict`, a handler that returns an `Err` *declines* the message, and none of its changes count.
        // The receipt is still stored, so that a retry gets the same `Err`.
        if staged.is_declined {
            self.instance.submit_to_writer(StateChange::Keep, Staged::default(), receipt)?;
            return Ok(Accepted::ReceiptOnly);
        }

        // `cx.send` and similar methods return no `Result`. If one of them has failed, it has left the reason here.
        if let Some(why) = self.effects.refusal.take() {
            return Err(CallError::BadMessage(why));
        }

        // If a reminder has caused this turn, it must be stored as done even if the turn has only effects. Otherwise it would
        // fire again and repeat them.
        staged.has_effects = !self.effects.actions.is_empty();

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
