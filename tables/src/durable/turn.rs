//! The turns of a durable actor. A turn is one run of a handler, which is committed or rolled back as a whole.
//!
//! 1. Stage: while the handler runs, what it asks for is held back. [`Staged`] collects what will be stored with the state: its
//!    sends, and its changes of jobs and reminders. [`Effects`] collects what is not stored: its tasks, timers and events.
//! 2. Submit: [`end_turn`] passes the actor's state and `Staged` to a background writer. A turn that the writer accepts is
//!    *committed*. Any other turn is *rolled back*: the actor returns to the state of its latest commit.
//! 3. Release: the effects and the reply proceed once the writer has stored the commit.

mod failure;

use std::sync::Arc;

use failure::Sender;
use starlings_runtime::service::{Effects, HoldingEffects};
use starlings_runtime::{CallError, Cx, ExitReason};

use super::Durable;
use super::in_memory::{Receipt, Staged, instance_of};
use super::submit::StateChange;
use crate::state::instance::Instance;

/// A turn whose handler has returned.
struct Turn {
    /// The data that the actor shares with its writer, including its committed state.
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
    /// Only the receipt, because the handler has replied with an `Err` under `durable = Strict`.
    Declined,
}

/// Commits a turn and releases its effects once it is stored, or rolls the turn back.
///
/// The [`Receipt`] identifies the handled message, so that a duplicate has no effect. `receipt` is `Ok` whatever the handler has
/// replied, even an `Err`. It is an error if the message must not count as handled, for example after a caught panic.
///
/// There are three outcomes:
/// - The turn is committed, and the result is `Ok`.
/// - The handler has *declined*, by replying with an `Err` under `durable = Strict`. The turn is rolled back, but its receipt is
///   submitted. The result is `Ok`, so that the caller gets the handler's reply.
/// - `receipt` is an error, an operation of the handler was refused, or the writer refuses the turn. The turn is rolled back,
///   nothing is stored, and the result is the error.
///
/// A handler that panics and does not get here has passed nothing to the writer.
pub fn end_turn<A: Durable>(
    holding: HoldingEffects,
    actor: &mut A,
    cx: &Cx<A>,
    may_change: bool,
    receipt: Result<Receipt, CallError>,
) -> Result<(), CallError> {
    let mut turn = Turn { effects: holding.finish(), instance: instance_of(cx), may_change };
    let sender = Sender::of(&receipt);

    match turn.submit(actor, receipt) {
        Ok(Submitted::Changes) => turn.release_effects(),
        Ok(Submitted::Deletion) => {
            // The commit deletes the stored state, but `actor` still has its old fields.
            turn.restore_committed_state(actor, cx);
            turn.release_effects();
        }
        Ok(Submitted::Declined) => turn.roll_back(actor, cx),
        Err(error) => {
            failure::report(&turn.instance, A::NAME, &error, sender);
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
        receipt: Result<Receipt, CallError>,
    ) -> Result<Submitted, CallError> {
        // Take this first, or else a failed turn would leave it to the next one.
        let staged = self.instance.take_staged();

        // A handler can cause a rollback in three ways.
        // 1. It has failed. No receipt is stored, so the message does not count as handled.
        let receipt = receipt?;

        // 2. It has declined. Only the receipt is submitted, so that a retry gets the same reply.
        if staged.is_declined {
            self.instance.submit_to_writer(StateChange::Keep, Staged::default(), receipt)?;
            return Ok(Submitted::Declined);
        }

        // 3. One of its operations, such as `cx.send`, was refused. Committing the others would store half a turn.
        // Such an operation returns no error to the handler, so the runtime records the refusal with the held effects.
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
        // A reminder is delivered again until its delivery is stored, which would repeat the effects. So a turn that handles a
        // reminder and has effects must be stored even if it has changed nothing.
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
        match self.instance.decode_committed_state(cx.node()) {
            Ok(committed) => *actor = committed,
            Err(why) => cx.stop(ExitReason::error(why)),
        }
    }
}
