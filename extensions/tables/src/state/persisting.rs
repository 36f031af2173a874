//! The driver of [`output_gate`](super::output_gate): sends held replies, and stops an instance whose state cannot be stored.

use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};

use starlings_runtime::internal::durable::NodeForDurable;
use starlings_runtime::internal::services::{NodeForServices, Recipient};
use starlings_runtime::{DeadLetterReason, ExitReason};

use super::commit::Casts;
use super::instance::{Instance, no_store};
use crate::error::TableError;

/// The exit reason of an instance whose `persist` has failed with this error.
fn exit_reason(error: &TableError) -> ExitReason {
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
        let reason = self.custody_error().map_or_else(|| exit_reason(error), |it| no_store(&it));
        if !matches!(error, TableError::Replaced) {
            tracing::warn!(node = %node.name(), pid = %self.pid, %error,
                "stopping an actor because the state that it passed to `persist` could not be stored");
        }
        node.stop(&self.pid, reason.clone());
        reason
    }

    /// A call to `persist` could not queue its state. Returns the exit reason.
    pub(super) fn refuse_persist(instance: Option<&Self>, error: &TableError) -> ExitReason {
        let reason = exit_reason(error);
        if let Some(instance) = instance {
            let mut state = instance.state.lock();
            state.output.on_refused(reason.clone());
            let handled_cast = state.cast.take();
            drop(state);
            if let Some(method) = handled_cast {
                instance.report_lost_cast(method, error);
            }
        }
        reason
    }

    /// Reports casts that were handled, but whose state was not stored.
    pub(crate) fn report_lost_casts(&self, casts: &Casts, error: &dyn Display) {
        for method in casts.methods() {
            self.report_lost_cast(method, error);
        }
    }

    pub(crate) fn report_lost_cast(&self, method: &'static str, error: &dyn Display) {
        let kind = Some(&*self.key.kind).filter(|kind| !kind.is_empty());
        let to = Recipient { kind, name: &self.key.key };
        let reason = DeadLetterReason::NotStored(error.to_string());
        self.tables.node().report_dead_letter(to, method, &reason);
    }
}

impl Drop for Instance {
    /// A shutdown ends the writer's task at its deadline.
    fn drop(&mut self) {
        if self.tables.node().is_closing() {
            let unstored = self.state.get_mut().writer.take_unstored();
            self.report_lost_casts(&unstored.casts, &TableError::Closed);
        }
    }
}
