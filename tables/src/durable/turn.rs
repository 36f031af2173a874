//! The turns of a durable actor. A turn is one run of a handler, which is committed or rolled back as a whole.
//!
//! 1. Stage: while the handler runs, what it asks for is held back. [`Staged`] collects what will be stored with the state: its
//!    sends, and its changes of jobs and reminders. [`Effects`] collects what is not stored: its tasks, timers and events.
//! 2. Submit: [`end_turn`] passes the actor's state and `Staged` to a background writer. Unless the writer *accepts* them, the
//!    turn is rolled back: the actor returns to its committed state, which is the latest one that the writer has accepted.
//! 3. Release: the effects and the reply proceed once the writer has *stored* what it accepted.
//!
//! A [`Receipt`] is stored with the turn. It identifies the message, so that a duplicate has no effect, and holds the reply of
//! an idempotent call.

mod failure;

use std::sync::Arc;

use failure::OnOverload;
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

/// How a handler has ended.
enum Verdict {
    /// All that it has done is to be stored.
    Completed(Receipt),
    /// It has replied with an `Err` under `durable = Strict`. Only the receipt is stored, so that a retry gets the same reply.
    Declined(Receipt),
    /// Nothing is stored, so the message does not count as handled.
    Failed(CallError),
}

/// Commits a turn or rolls it back. Returns `Ok` if the caller is to get the handler's reply.
///
/// `handled` is an error if the handler has failed, for example with a caught panic. A reply of `Err` is not a failure.
pub fn end_turn<A: Durable>(
    holding: HoldingEffects,
    actor: &mut A,
    cx: &Cx<A>,
    may_change: bool,
    handled: Result<Receipt, CallError>,
) -> Result<(), CallError> {
    let mut turn = Turn { effects: holding.finish(), instance: instance_of(cx), may_change };
    let on_overload = OnOverload::for_message(&handled);
    let staged = turn.instance.take_staged();

    let error = match turn.classify(handled, &staged) {
        Verdict::Completed(receipt) => match turn.submit(actor, cx, staged, receipt) {
            Ok(()) => {
                turn.release_effects();
                return Ok(());
            }
            Err(error) => error,
        },
        Verdict::Declined(receipt) => {
            let accepted =
                turn.instance.submit_to_writer(StateChange::Keep, Staged::default(), receipt);
            drop(staged);
            match accepted {
                Ok(()) => {
                    turn.roll_back(actor, cx);
                    return Ok(());
                }
                Err(error) => error,
            }
        }
        Verdict::Failed(error) => {
            drop(staged);
            error
        }
    };

    failure::report(&turn.instance, A::NAME, &error, on_overload);
    turn.roll_back(actor, cx);
    Err(error)
}

impl Turn {
    fn classify(&mut self, handled: Result<Receipt, CallError>, staged: &Staged) -> Verdict {
        let receipt = match handled {
            Ok(receipt) => receipt,
            Err(error) => return Verdict::Failed(error),
        };
        if staged.is_declined {
            return Verdict::Declined(receipt);
        }

        // A refused operation, such as `cx.send`, returns no error to the handler. Storing the others would store half a turn.
        if let Some(why) = self.effects.refusal.take() {
            return Verdict::Failed(CallError::BadMessage(why));
        }
        Verdict::Completed(receipt)
    }

    /// Passes a completed turn to the writer, which accepts all of it or nothing. It may be too large, for example.
    fn submit<A: Durable>(
        &self,
        actor: &mut A,
        cx: &Cx<A>,
        mut staged: Staged,
        receipt: Receipt,
    ) -> Result<(), CallError> {
        staged.has_effects = !self.effects.actions.is_empty();

        if staged.clears_state {
            self.instance.submit_deletion(staged, receipt)?;
            // The commit deletes the stored state, but `actor` still has its old fields.
            self.restore_committed_state(actor, cx);
            Ok(())
        } else if self.may_change {
            self.instance.submit_state(&*actor, staged, receipt)
        } else {
            self.instance.submit_to_writer(StateChange::Keep, staged, receipt)
        }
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
