//! The driver of [`output`](super::output): sends held replies, and stops an instance whose state cannot be stored.

use std::panic::{AssertUnwindSafe, catch_unwind};

use starlings_runtime::ExitReason;

use super::instance::Instance;
use crate::error::TableError;

/// The exit reason of an instance whose `persist` has failed with this error.
pub(super) fn exit_reason(error: &TableError) -> ExitReason {
    let is_replaced = matches!(error, TableError::Replaced);
    let kind = if is_replaced { ExitReason::REPLACED } else { TableError::PersistFailed.kind() };
    ExitReason::custom(kind, error)
}

impl Instance {
    /// Sends the held replies whose outcome is known, unless another thread is doing so.
    pub(super) fn release_replies(&self) {
        let mut state = self.state.lock();
        if !state.output.begin_release() {
            return;
        }
        let mut was_full = state.output.is_full();
        while let Some((reply, outcome)) = state.output.take_ready() {
            drop(state);
            // The program's `Serialize` and `Drop` run here. A panic must not strand the writer and the other replies.
            let _ = catch_unwind(AssertUnwindSafe(|| reply(outcome)));
            state = self.state.lock();
            was_full |= state.output.is_full();
        }
        drop(state);
        if was_full {
            self.changed.notify_waiters();
        }
    }

    /// Stops the instance, because the write of a persisted state has failed. Returns the exit reason.
    pub(super) fn stop_after(&self, error: &TableError) -> ExitReason {
        let node = self.tables.node();
        let reason = exit_reason(error);
        if !matches!(error, TableError::Replaced) {
            tracing::warn!(node = %node.name(), pid = %self.pid, %error,
                "stopping an actor because the state that it passed to `persist` could not be stored");
        }
        node.stop(&self.pid, reason.clone());
        reason
    }
}
