//! The turns of a durable actor. A turn is one run of a handler, which is committed or rolled back as a whole.
//! Its *effects* are the tasks, timers and events that the handler starts.
//!
//! 1. Stage: while the handler runs, its sends and changes of jobs collect in [`Staged`], and its effects are held back.
//! 2. Encode: [`end_turn`] encodes the actor's state.
//! 3. Commit or roll back: all of it goes to a background writer, or the actor returns to the state of its latest commit.
//! 4. Release: the effects and the reply proceed once the writer has stored the commit.

mod failure;

use std::sync::Arc;

use failure::Overload;
use starlings_runtime::service::{Effects, HoldingEffects};
use starlings_runtime::{CallError, Cx, ExitReason};

use super::Durable;
use super::in_memory::{Receipt, Staged};
use super::submit::StateChange;
use crate::state::instance::Instance;

/// A turn whose handler has returned.
struct Turn {
    /// The actor's handle to its committed state and its writer.
    instance: Arc<Instance>,
    effects: Effects,
    /// False if the handler cannot have changed the state, which then is not encoded.
    may_change: bool,
}

/// What the writer has accepted of a turn. It may not be stored yet.
enum Submitted {
    /// All that the handler has done.
    Changes,
    /// All that the handler has done, which includes deleting the stored state.
    Deletion,
    /// Only the record that the message was handled.
    ReceiptOnly,
}

/// Commits a turn and releases its effects once it is stored, or rolls the turn back.
///
/// The [`Receipt`] identifies the handled message, so that a duplicate has no effect. A handler that panics and does not get
/// here has passed nothing to the writer.
pub fn end_turn<A: Durable>(
    holding: HoldingEffects,
    actor: &mut A,
    cx: &Cx<A>,
    may_change: bool,
    handler_result: Result<Receipt, CallError>,
) -> Result<(), CallError> {
    let mut turn = Turn { effects: holding.finish(), instance: instance_of(cx), may_change };
    // If the turn fails with `Overloaded`, a cast is lost, whereas any other sender can retry. Only a loss is logged.
    let overload = Overload::of(&handler_result);

    match turn.submit(actor, handler_result) {
        Ok(Submitted::Changes) => turn.release_effects(),
        Ok(Submitted::Deletion) => {
            // The commit deletes the stored state, but `actor` still has its old fields.
            turn.restore_committed_state(actor, cx);
            turn.release_effects();
        }
        Ok(Submitted::ReceiptOnly) => turn.roll_back(actor, cx),
        Err(error) => {
            failure::report(&turn.instance, A::NAME, &error, overload);
            turn.roll_back(actor, cx);
            return Err(error);
        }
    }
    Ok(())
}

impl Turn {
    /// Decides how much of the turn is kept, and passes that to the writer. After an error, the writer has nothing of it.
    fn submit<A: Durable>(
        &mut self,
        actor: &A,
        handler_result: Result<Receipt, CallError>,
    ) -> Result<Submitted, CallError> {
        // Take this first, or else a failed turn would leave it to the next one.
        let staged = self.instance.take_staged();

        // A handler can cause a rollback in three ways.
        // 1. It has failed. No receipt is stored, so the message does not count as handled.
        let receipt = handler_result?;

        // 2. It has replied with an `Err`, under `durable = Strict`. The receipt is stored, so a retry gets the same reply.
        if staged.is_declined {
            self.instance.submit_to_writer(StateChange::Keep, Staged::default(), receipt)?;
            return Ok(Submitted::ReceiptOnly);
        }

        // 3. One of its operations, such as `cx.send`, was refused. Committing the others would store half a turn.
        if let Some(why) = self.effects.refusal.take() {
            return Err(CallError::BadMessage(why));
        }

        self.submit_changes(actor, staged, receipt)
    }

    /// Passes all of a successful turn to the writer, which may still refuse it, for example as too large.
    fn submit_changes<A: Durable>(
        &self,
        actor: &A,
        mut staged: Staged,
        receipt: Receipt,
    ) -> Result<Submitted, CallError> {
        staged.has_effects = !self.effects.actions.is_empty();

        if staged.clears_state {
            self.instance.submit_deletion(staged, receipt)?;
            return Ok(Submitted::Deletion);
        }

        if self.may_change {
            self.instance.submit_state(actor, staged, receipt)?;
        } else {
            self.instance.submit_to_writer(StateChange::Keep, staged, receipt)?;
        }
        Ok(Submitted::Changes)
    }

    /// Lets the effects proceed once the commit is stored.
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
        self.restore_committed_state(actor, cx);
        cx.undo_effects(self.effects);
    }

    /// Replaces the actor by the state of its latest commit. After `clear_state`, that is its initial state.
    fn restore_committed_state<A: Durable>(&self, actor: &mut A, cx: &Cx<A>) {
        let (bytes, encoding) = self.instance.committed_state();
        let decoded = cx.node().read_kept(&bytes, encoding);
        match decoded {
            Ok(committed) => *actor = committed,
            Err(why) => cx.stop(ExitReason::error(why)),
        }
    }
}

/// Returns the data that the actor shares with its writer. The context knows it as the gate that holds replies back.
pub(super) fn instance_of<A: Durable>(cx: &Cx<A>) -> Arc<Instance> {
    cx.gate().unwrap_or_else(|| unreachable!("`load` has set the gate"))
}
