//! Collects what a running handler asks for in [`Staged`], until its [turn](super::turn) ends.

use std::sync::Arc;

use starlings_runtime::Cx;
use starlings_runtime::internal::durable::{holds_effects, refuse_commit};

use super::Durable;
use super::in_memory::{Staged, instance_of};
use crate::error::TableError;
use crate::state::commit::Change;
use crate::state::instance::Instance;
use crate::transaction::Tx;

/// Makes the running turn roll back, although its reply is sent and remembered.
pub fn decline_if<A: Durable>(cx: &Cx<A>, is_err: bool) {
    if is_err {
        instance_of(cx).state.lock().book().staged.is_declined = true;
    }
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

impl Instance {
    /// Takes what the handler has staged, so that the next turn starts with nothing.
    pub(super) fn take_staged(&self) -> Staged {
        std::mem::take(&mut self.state.lock().book().staged)
    }
}
