//! Passes a finished turn to the writer, if the turn has anything to store. Rolling back is left to `turn`.
//!
//! The *writer* stores an instance's commits in the background, and collects new turns in its *open commit*. The *committed
//! state* is the state after the latest turn that the writer has accepted, so it may not be stored yet.
//!
//! A *reminder* is a stored job that calls the actor, and is retried until it is ended.

use std::sync::Arc;

use starlings_runtime::{CallError, ExitReason};

use super::Durable;
use super::in_memory::{CHANGES_BYTES_MAX, Receipt, Staged};
use crate::error::TableError;
use crate::state::commit::Change;
use crate::state::instance::{Instance, State};
use crate::transaction::Encoded;

/// What a turn does to the actor's stored state.
pub(super) enum StateChange {
    Keep,
    Replace(Encoded),
    Delete,
}

/// What a turn commits, besides its messages and its receipt.
pub(super) struct Update {
    /// The state, if it has changed.
    pub(super) encoded: Option<Encoded>,
    /// Whether the handler has called `clear_state`.
    clears_state: bool,
    /// Whether the handler has sent a message or changed a job.
    has_sends_or_jobs: bool,
    /// The changes of jobs and reminders.
    job_changes: Vec<Change>,
    pub(super) changes_bytes: usize,
}

impl Instance {
    /// Submits a turn with the actor's state, which keeps any stored fields that are unknown to this build.
    pub(super) fn submit_state<A: Durable>(
        self: &Arc<Self>,
        actor: &A,
        staged: Staged,
        receipt: Receipt,
    ) -> Result<(), CallError> {
        let mut unknown = self.state.lock().book().unknown.clone();
        let had_unknown = unknown.is_some();
        let encoded = self.encode_with_unknown_fields(actor, &mut unknown).map_err(call_error)?;
        self.submit_to_writer(StateChange::Replace(encoded), staged, receipt)?;

        // Encoding drops the unknown fields of a nested struct that the handler has removed. A rollback would bring that
        // struct back, so the originals are replaced only once the writer has accepted the turn.
        if had_unknown {
            self.state.lock().book().unknown = unknown;
        }
        Ok(())
    }

    /// Submits a turn that deletes the stored state, including its unknown fields.
    pub(super) fn submit_deletion(
        self: &Arc<Self>,
        staged: Staged,
        receipt: Receipt,
    ) -> Result<(), CallError> {
        self.submit_to_writer(StateChange::Delete, staged, receipt)?;
        self.state.lock().book().unknown = None;
        Ok(())
    }

    /// Passes a turn to the writer, unless it has nothing to store.
    pub(super) fn submit_to_writer(
        self: &Arc<Self>,
        change: StateChange,
        staged: Staged,
        receipt: Receipt,
    ) -> Result<(), CallError> {
        let mut state = self.state.lock();
        let book = state.book();
        let clears_state = matches!(change, StateChange::Delete);
        let encoded = match change {
            StateChange::Replace(encoded) if encoded != *book.current() => Some(encoded),
            StateChange::Replace(_) | StateChange::Keep | StateChange::Delete => None,
        };
        let is_state_changed =
            encoded.is_some() || (clears_state && book.committed_state.is_some());
        drop(state);

        if !needs_commit(is_state_changed, &staged, &receipt) {
            return Ok(());
        }

        let has_sends_or_jobs = has_sends_or_jobs(&staged);
        let Staged { sends, mut job_changes, changes_bytes, reminder_change, .. } = staged;
        if changes_bytes > CHANGES_BYTES_MAX {
            return Err(CallError::TooLarge { bytes: changes_bytes, bytes_max: CHANGES_BYTES_MAX });
        }

        let is_reminder = reminder_change.is_some();
        job_changes.extend(reminder_change);
        let update =
            Update { encoded, clears_state, has_sends_or_jobs, job_changes, changes_bytes };
        let row_storage = self.row_storage();

        // Only calls from outside are refused. If stored messages waited for room, two full inboxes could block each other.
        if receipt.is_call() && !is_reminder {
            self.check_backlogs(&row_storage, &sends)?;
        }
        self.commit_rows(&row_storage, update, sends, receipt)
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

/// Whether a turn has anything to store.
fn needs_commit(is_state_changed: bool, staged: &Staged, receipt: &Receipt) -> bool {
    // Store a reminder's delivery if the turn had an effect, because a retry would repeat it. Starting a task is such an effect.
    // The delivery alone needs no commit: a reminder may make several calls, and this one may be a query before the real work.
    let must_store_delivery = staged.has_effects && staged.reminder_change.is_some();
    is_state_changed || has_sends_or_jobs(staged) || receipt.must_be_stored() || must_store_delivery
}

/// Whether the handler has sent a message or changed a job.
fn has_sends_or_jobs(staged: &Staged) -> bool {
    !staged.sends.is_empty() || !staged.job_changes.is_empty()
}

impl State {
    /// Adds a turn to the writer's open commit.
    pub(super) fn add_turn(&mut self, update: Update) {
        let book = self.book();
        if update.clears_state {
            book.committed_state = None;
        } else if let Some(encoded) = update.encoded {
            book.committed_state = Some(encoded);
        } else if book.committed_state.is_none() && update.has_sends_or_jobs {
            // Messages and jobs may depend on the initial state, which `init` need not return again.
            book.committed_state = Some(book.initial_state.clone());
        }

        self.request_commit(update.job_changes, update.changes_bytes);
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
