//! The turns of a durable actor. A turn is one run of a handler, which is committed or rolled back as a whole.
//!
//! 1. Stage: while the handler runs, its sends and changes of jobs collect in [`Staged`], and its other effects are held back.
//! 2. Encode: [`end_turn`] encodes the actor's state.
//! 3. Commit or roll back: all of it goes to the writer, or the actor returns to the state of its latest commit.
//! 4. Release effects: replies, tasks and events proceed once the commit is stored.
//!
//! The *writer* stores an instance's commits in the background, and collects new turns in its *open commit*. The *gate* holds
//! effects back until their commit is stored. A *reminder* is a stored job that calls the actor, and is retried until it is ended.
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
use super::in_memory::{CHANGES_BYTES_MAX, Receipt, Staged};
use crate::error::TableError;
use crate::state::commit::{Casts, Change};
use crate::state::instance::{Instance, State};
use crate::transaction::{Encoded, Tx};

const LOG_TARGET: &str = "starlings_tables::saved::durable::turn";

/// What a turn commits, besides its messages and its receipt.
pub(super) struct Update {
    /// The state, if it has changed.
    pub(super) encoded: Option<Encoded>,
    /// Whether the handler has called `clear_state`.
    pub(super) clears_state: bool,
    /// Whether the handler has sent a message or changed a job.
    has_output: bool,
    /// The changes of jobs and reminders.
    changes: Vec<Change>,
    pub(super) changes_bytes: usize,
}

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

    match decide_outcome(&instance, actor, may_change, staged, refusal, handler_result) {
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
fn decide_outcome<A: Durable>(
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

/// Whether a turn has anything to store.
fn needs_commit(changes_state: bool, staged: &Staged, receipt: &Receipt) -> bool {
    // A reminder may make several calls, and `reminder_change` records it as delivered. That alone needs no commit, because the
    // call may be a query before the real work. After an effect, such as a task, it does: a retry would repeat the effect.
    let must_end_reminder = staged.has_effects && staged.reminder_change.is_some();
    changes_state || has_output(staged) || receipt.must_be_stored() || must_end_reminder
}

/// Whether the handler has sent a message or changed a job.
fn has_output(staged: &Staged) -> bool {
    !staged.sends.is_empty() || !staged.changes.is_empty()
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

impl State {
    /// Adds a turn to the writer's open commit.
    pub(super) fn add_turn(&mut self, update: Update) {
        let book = self.book();
        if update.clears_state {
            book.state = None;
        } else if let Some(encoded) = update.encoded {
            book.state = Some(encoded);
        } else if book.state.is_none() && update.has_output {
            // Messages and jobs may depend on the initial state, which `init` need not return again.
            book.state = Some(book.initial_state.clone());
        }

        self.request_commit(update.changes, update.changes_bytes);
        self.count_cast();
    }

    /// Marks the open commit as needing a write, even if `changes` is empty, and adds `changes` to it.
    ///
    /// `bytes` is the size of the changes, and of any rows that the caller adds. The total restarts whenever the writer has
    /// caught up. While it is at least [`CHANGES_BYTES_MAX`], the actor waits for the writer.
    pub(super) fn request_commit(&mut self, changes: Vec<Change>, bytes: usize) {
        if self.is_all_stored() {
            self.book().changes_bytes = 0;
        }
        self.book().changes_bytes += bytes;
        self.add_persisted(None, changes);
    }
}

impl Instance {
    /// Passes a turn to the writer, unless it has nothing to store. `encoded` is the state, unless the handler cannot have changed it.
    ///
    /// The store's format decides where messages and receipts go. With *embedded storage*, they are part of the record that holds
    /// the actor's state. With *row storage*, they are separate rows.
    pub(super) fn submit_to_writer(
        self: &Arc<Self>,
        mut encoded: Option<Encoded>,
        staged: Staged,
        receipt: Receipt,
    ) -> Result<(), CallError> {
        let mut state = self.state.lock();
        let book = state.book();
        if encoded.as_ref() == Some(book.current()) {
            encoded = None;
        }
        let changes_state = encoded.is_some() || (staged.clears_state && book.state.is_some());
        drop(state);

        if !needs_commit(changes_state, &staged, &receipt) {
            return Ok(());
        }

        let has_output = has_output(&staged);
        let Staged { sends, mut changes, changes_bytes, clears_state, reminder_change, .. } =
            staged;
        if changes_bytes > CHANGES_BYTES_MAX {
            return Err(CallError::TooLarge { bytes: changes_bytes, bytes_max: CHANGES_BYTES_MAX });
        }

        let is_reminder = reminder_change.is_some();
        changes.extend(reminder_change);
        let update = Update { encoded, clears_state, has_output, changes, changes_bytes };
        let Some(row_storage) = self.row_storage() else {
            return self.commit_embedded(update, sends, receipt);
        };

        // Only calls from outside are refused. If stored messages waited for room, two full inboxes could block each other.
        if receipt.is_call() && !is_reminder {
            self.check_backlogs(&row_storage, &sends)?;
        }
        self.commit_rows(&row_storage, update, sends, receipt)
    }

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
    staged.changes.push(Change::without_caller(Box::new(change)));
    staged.changes_bytes += bytes;
}
