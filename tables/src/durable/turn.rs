//! The turns of a durable actor. A turn is one run of a handler, which is committed or rolled back as a whole.
//!
//! 1. Stage: while the handler runs, its sends and changes of jobs collect in [`Staged`], and its other effects are held back.
//! 2. Encode: [`end_turn`] encodes the actor's state.
//! 3. Commit or roll back: all of it goes to the writer, or the actor returns to the state of its latest commit.
//! 4. Release effects: replies, tasks and events proceed once the commit is stored.
//!
//! The *writer* stores an instance's commits in the background, and gets them through the module `submit`. The *gate* holds
//! effects back until their commit is stored.
//!
//! The *receipt* says which message was handled. It is stored for a durable send or an idempotent call, so that a duplicate
//! has no effect. The *book* is the instance's data in memory, which includes the committed state and what is staged.
//!
//! A *strict actor* is declared with `durable = Strict`. If it replies with an `Err`, its turn is rolled back instead of committed.
//!
//! Two rules apply to every durable actor:
//!
//! - If the handler of a cast returns an `Err`, the turn is rolled back. A message that was sent durably stays stored.
//! - If `cx.send` or `cx.enqueue` fails, the turn is rolled back. Neither returns an error to the handler.
//!
//! For example, an account subtracts 10 from its balance and sends `deposit(10)` to another. Without the first rule, a failed
//! deposit would consume the message and lose the money, because nobody receives the `Err` of a cast. To reject the deposit, the
//! receiver must return `Ok` and send an answer. Without the second rule, `self.balance -= 10; send()?` in a call could commit
//! the subtraction without the message.

use std::sync::Arc;

use starlings_runtime::service::{Gate as _, HoldingEffects, Problem};
use starlings_runtime::service::{holds_effects, refuse_commit};
use starlings_runtime::{CallError, Cx, ExitReason, report_error};

use super::Durable;
use super::in_memory::{Receipt, Staged};
use crate::error::TableError;
use crate::state::commit::{Casts, Change};
use crate::state::instance::Instance;
use crate::transaction::Tx;

const LOG_TARGET: &str = "starlings_tables::saved::durable::turn";

/// How a turn has ended.
enum Outcome {
    /// The writer has the turn's changes, if there are any. They may not be stored yet.
    Submitted,
    /// A strict actor has replied with an `Err`. The turn is rolled back, but its receipt is committed.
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
/// `may_change` is false if the handler cannot have changed the state, which then is not encoded. A handler that panics and does
/// not get here has passed nothing to the writer.
pub fn end_turn<A: Durable>(
    turn: HoldingEffects,
    actor: &mut A,
    cx: &Cx<A>,
    may_change: bool,
    handler_result: Result<Receipt, CallError>,
) -> Result<(), CallError> {
    let mut effects = turn.finish();
    let instance = instance_of(cx);
    let mut staged = std::mem::take(&mut instance.state.lock().book().staged);
    staged.has_effects = !effects.actions.is_empty();
    let clears_state = staged.clears_state;
    let has_caller = !matches!(handler_result, Ok(Receipt::Cast));
    let refusal = effects.refusal.take();

    match submit_turn(&instance, actor, may_change, staged, refusal, handler_result) {
        Outcome::Submitted => {
            if clears_state {
                // The commit deletes the stored state, but `actor` still has its old fields. This resets it to its initial state.
                restore_committed_state(&instance, actor, cx);
            }
            if !effects.actions.is_empty() {
                // Tasks and published events wait in the output gate until the commit is stored, as replies do.
                instance.hold(Box::new(move |stored| {
                    if stored.is_ok() {
                        for action in effects.actions {
                            action();
                        }
                    }
                }));
            }
            Ok(())
        }
        Outcome::Declined => {
            restore_committed_state(&instance, actor, cx);
            cx.undo_effects(effects);
            Ok(())
        }
        Outcome::Failed(error) => {
            restore_committed_state(&instance, actor, cx);
            instance.report_rollback(A::NAME, &error, has_caller);
            cx.undo_effects(effects);
            Err(error)
        }
    }
}

/// Passes the writer all of a turn, only its receipt if it is declined, or nothing if it has failed.
///
/// `refusal` is the reason why an operation within the handler, such as `cx.send`, has failed.
fn submit_turn<A: Durable>(
    instance: &Arc<Instance>,
    actor: &A,
    may_change: bool,
    staged: Staged,
    refusal: Option<String>,
    handler_result: Result<Receipt, CallError>,
) -> Outcome {
    let receipt = match handler_result {
        Ok(receipt) => receipt,
        Err(error) => return Outcome::Failed(error),
    };

    if staged.is_declined {
        // The `Err` is the reply, so a retry with the same request ID must get it too.
        return match instance.submit_to_writer(None, Staged::default(), receipt) {
            Ok(()) => Outcome::Declined,
            Err(error) => Outcome::Failed(error),
        };
    }
    if let Some(why) = refusal {
        return Outcome::Failed(CallError::BadMessage(why));
    }

    match encode_and_submit(instance, actor, may_change, staged, receipt) {
        Ok(()) => Outcome::Submitted,
        Err(error) => Outcome::Failed(error),
    }
}

/// Encodes the actor, and passes it to the writer with what its handler has staged.
///
/// *Unknown fields* are stored fields that another build has written and this build lacks. They are written back with the state.
fn encode_and_submit<A: Durable>(
    instance: &Arc<Instance>,
    actor: &A,
    may_change: bool,
    staged: Staged,
    receipt: Receipt,
) -> Result<(), CallError> {
    // If the handler has removed a nested struct, encoding drops that struct's unknown fields. A rollback would bring the
    // struct back, so the book keeps its own copy until the writer has accepted the turn.
    let mut unknown_fields = instance.state.lock().book().unknown.clone();
    let had_unknown_fields = unknown_fields.is_some();

    let mut encoded = None;
    if staged.clears_state {
        unknown_fields = None;
    } else if may_change {
        encoded = Some(instance.encode_fields(actor, &mut unknown_fields).map_err(call_error)?);
    }
    instance.submit_to_writer(encoded, staged, receipt)?;

    if had_unknown_fields {
        instance.state.lock().book().unknown = unknown_fields;
    }
    Ok(())
}

/// Replaces the actor by the state of its latest commit. After `clear_state`, that is its initial state.
fn restore_committed_state<A: Durable>(instance: &Instance, actor: &mut A, cx: &Cx<A>) {
    let (bytes, form) = instance.state.lock().book().current().clone();
    match cx.node().read_kept(&bytes, form) {
        Ok(committed) => *actor = committed,
        Err(why) => cx.stop(ExitReason::error(why)),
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

impl Instance {
    /// Reports a rollback as a problem of the node. If the turn has handled a cast, counts that cast as lost.
    fn report_rollback(&self, actor: &str, error: &CallError, has_caller: bool) {
        let is_full = *error == CallError::Overloaded;
        let why =
            if is_full { "too many messages are waiting".to_owned() } else { error.to_string() };

        let mut casts = Casts::default();
        if let Some(method) = self.state.lock().cast.take() {
            casts.add(method, 1);
        }
        self.report_lost_casts(&casts, &why);

        // A caller that gets `Overloaded` is under backpressure, which is counted but not logged.
        let node = self.tables.node();
        let problem = Problem::error("RolledBack", actor, &why).of(&self.pid);
        report_error!(node, problem, is_logged: !(is_full && has_caller), "a handler of a durable actor was rolled back",
            target: LOG_TARGET, node = %node.name(), pid = %self.pid, kind = actor, error = %why);
    }
}

/// Returns the data that the actor shares with its writer. The context holds it as the actor's gate.
pub(super) fn instance_of<A: Durable>(cx: &Cx<A>) -> Arc<Instance> {
    cx.gate().unwrap_or_else(|| unreachable!("`load` has set the gate"))
}

/// Like [`instance_of`], but panics outside a handler.
pub(super) fn in_handler<A: Durable>(cx: &Cx<A>) -> Arc<Instance> {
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
    let instance = in_handler(cx);
    if let Err(error) = instance.tables.rehearse(&change) {
        return refuse_commit(&error);
    }

    let mut state = instance.state.lock();
    let staged = &mut state.book().staged;
    staged.job_changes.push(Change::without_caller(Box::new(change)));
    staged.changes_bytes += bytes;
}
