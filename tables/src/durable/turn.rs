//! The turns of a durable actor. A turn is one run of a handler, which is committed or rolled back as a whole.
//!
//! 1. Stage: while the handler runs, its sends and changes of jobs collect in [`Staged`], and its other effects are held back.
//! 2. Encode: [`end_turn`] encodes the actor's state.
//! 3. Commit or roll back: all of it goes to a background writer, or the actor returns to the state of its latest commit.
//! 4. Release effects: replies, tasks and events proceed once the writer has stored the commit.

use std::sync::Arc;

use starlings_runtime::service::{Effects, HoldingEffects, Problem};
use starlings_runtime::service::{holds_effects, refuse_commit};
use starlings_runtime::{CallError, Cx, ExitReason, report_error};

use super::Durable;
use super::in_memory::{Receipt, Staged};
use crate::error::TableError;
use crate::state::commit::Change;
use crate::state::instance::Instance;
use crate::transaction::Tx;

const LOG_TARGET: &str = "starlings_tables::saved::durable::turn";

/// A turn whose handler has returned.
struct Turn {
    /// What the actor shares with its writer. Its `book()` has the committed state, and what the handler has staged.
    instance: Arc<Instance>,
    /// The tasks, timers and events that the handler has started.
    effects: Effects,
    /// False if the handler cannot have changed the state, which then is not encoded.
    may_change: bool,
}

/// How a turn has ended.
enum Outcome {
    /// The writer has the turn's changes, if there are any. They may not be stored yet.
    Submitted { clears_state: bool },
    /// An actor with `durable = Strict` has replied with an `Err`. The turn is rolled back, but its receipt is committed.
    Declined,
    /// The handler or the commit has failed. The turn is rolled back.
    Failed(CallError),
}

/// Makes the running turn roll back, although its reply is sent and remembered.
pub fn decline_if<A: Durable>(cx: &Cx<A>, is_err: bool) {
    if is_err {
        instance_of(cx).state.lock().book().staged.is_declined = true;
    }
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
    // Nobody retries an ordinary cast.
    let is_lost_if_refused = matches!(handler_result, Ok(Receipt::Cast));

    match turn.submit(actor, handler_result) {
        Outcome::Submitted { clears_state } => {
            if clears_state {
                // The commit deletes the stored state, but `actor` still has its old fields.
                turn.restore_committed_state(actor, cx);
            }
            turn.release_effects();
            Ok(())
        }
        Outcome::Declined => {
            turn.roll_back(actor, cx);
            Ok(())
        }
        Outcome::Failed(error) => {
            turn.report_failure(A::NAME, &error, is_lost_if_refused);
            turn.roll_back(actor, cx);
            Err(error)
        }
    }
}

impl Turn {
    /// Passes the writer all of the turn, only its receipt if it is declined, or nothing if it has failed.
    fn submit<A: Durable>(
        &mut self,
        actor: &A,
        handler_result: Result<Receipt, CallError>,
    ) -> Outcome {
        let mut staged = std::mem::take(&mut self.instance.state.lock().book().staged);
        staged.has_effects = !self.effects.actions.is_empty();

        let receipt = match handler_result {
            Ok(receipt) => receipt,
            // This includes the `Err` of a cast, which nobody receives. A commit would consume a durable message, such as a
            // deposit, that has had no effect.
            Err(error) => return Outcome::Failed(error),
        };
        if staged.is_declined {
            // The `Err` is the reply, so a retry with the same request ID must get it too.
            return match self.instance.submit_to_writer(None, Staged::default(), receipt) {
                Ok(()) => Outcome::Declined,
                Err(error) => Outcome::Failed(error),
            };
        }
        if let Some(why) = self.effects.refusal.take() {
            // An operation such as `cx.send` has failed. A commit could store a withdrawal without sending its deposit.
            return Outcome::Failed(CallError::BadMessage(why));
        }

        let clears_state = staged.clears_state;
        let submitted = if clears_state {
            self.submit_deletion(staged, receipt)
        } else if self.may_change {
            self.submit_state(actor, staged, receipt)
        } else {
            self.instance.submit_to_writer(None, staged, receipt)
        };
        match submitted {
            Ok(()) => Outcome::Submitted { clears_state },
            Err(error) => Outcome::Failed(error),
        }
    }

    /// Submits the turn with the actor's state, which keeps any stored fields that are unknown to this build.
    fn submit_state<A: Durable>(
        &self,
        actor: &A,
        staged: Staged,
        receipt: Receipt,
    ) -> Result<(), CallError> {
        let instance = &self.instance;
        let mut unknown_fields = instance.state.lock().book().unknown.clone();
        if unknown_fields.is_none() {
            let encoded = instance.encode_strictly(actor).map_err(call_error)?;
            return instance.submit_to_writer(Some(encoded), staged, receipt);
        }

        // Encoding drops the unknown fields of a nested struct that the handler has removed. A rollback would bring that
        // struct back, so the originals are replaced only once the writer has accepted the turn.
        let encoded = instance.encode_fields(actor, &mut unknown_fields).map_err(call_error)?;
        instance.submit_to_writer(Some(encoded), staged, receipt)?;
        instance.state.lock().book().unknown = unknown_fields;
        Ok(())
    }

    /// Submits a turn that deletes the stored state, including its unknown fields.
    fn submit_deletion(&self, staged: Staged, receipt: Receipt) -> Result<(), CallError> {
        self.instance.submit_to_writer(None, staged, receipt)?;
        self.instance.state.lock().book().unknown = None;
        Ok(())
    }

    /// Starts the handler's tasks and publishes its events, once the commit is stored.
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
        let (bytes, encoding) = self.instance.state.lock().book().current().clone();
        let decoded = cx.node().read_kept(&bytes, encoding);
        match decoded {
            Ok(committed) => *actor = committed,
            Err(why) => cx.stop(ExitReason::error(why)),
        }
    }

    /// Reports the failure as a problem of the node. If the turn has handled a cast, that cast becomes a dead letter.
    fn report_failure(&self, actor: &str, error: &CallError, is_lost_if_refused: bool) {
        let instance = &self.instance;
        let is_full = *error == CallError::Overloaded;
        let why =
            if is_full { "too many messages are waiting".to_owned() } else { error.to_string() };

        let handled_cast = instance.state.lock().cast.take();
        if let Some(method) = handled_cast {
            instance.report_lost_cast(method, &why);
        }

        // Backpressure loses nothing, so it is counted but not logged.
        let is_backpressure = is_full && !is_lost_if_refused;
        let node = instance.tables.node();
        let problem = Problem::error("RolledBack", actor, &why).of(&instance.pid);
        report_error!(node, problem, is_logged: !is_backpressure, "a handler of a durable actor was rolled back",
            target: LOG_TARGET, node = %node.name(), pid = %instance.pid, kind = actor, error = %why);
    }
}

/// Converts the failure of a commit into the error that the caller gets.
#[expect(clippy::wildcard_enum_match_arm, reason = "all others are reasons to exit")]
pub(super) fn call_error(error: TableError) -> CallError {
    match error {
        TableError::TooLarge { size, size_max, .. } => {
            CallError::TooLarge { bytes: size, bytes_max: size_max }
        }
        TableError::BadValue(why) => CallError::BadMessage(why),
        error => CallError::Down(ExitReason::error(error)),
    }
}

/// Returns the data that the actor shares with its writer. The context knows it as the gate that holds replies back.
pub(super) fn instance_of<A: Durable>(cx: &Cx<A>) -> Arc<Instance> {
    cx.gate().unwrap_or_else(|| unreachable!("`load` has set the gate"))
}

/// Like [`instance_of`], but panics outside a handler.
pub(super) fn instance_for_staging<A: Durable>(cx: &Cx<A>) -> Arc<Instance> {
    assert!(
        holds_effects(),
        "`init` must not send, enqueue or clear the state: do that in a handler"
    );
    instance_of(cx)
}

/// Stages a change of about `bytes` bytes, which the writer gets only if the turn commits. `change` may run several times.
///
/// It is tried at once, because a refusal by the store would fail the commits of other handlers too.
pub fn add_change<A: Durable>(
    cx: &Cx<A>,
    bytes: usize,
    change: impl Fn(&mut Tx<'_>) -> Result<(), TableError> + Send + Sync + 'static,
) {
    let instance = instance_for_staging(cx);
    if let Err(error) = instance.tables.rehearse(&change) {
        return refuse_commit(&error);
    }

    let mut state = instance.state.lock();
    let staged = &mut state.book().staged;
    staged.job_changes.push(Change::without_caller(Box::new(change)));
    staged.changes_bytes += bytes;
}
