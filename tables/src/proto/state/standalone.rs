//! The short path of a write on a standalone node, which has neither a list of voters nor a file.
//!
//! Sessions, batches and the leader's queue make a write survive lost messages and restarts, and such a node has neither. Its
//! log is never read again, so the write only takes an index there. The store validates and applies it like any other.

use super::State;
use crate::proto::View;
use crate::proto::wire::{Change, Group, Outcome};

/// What [`State::write_standalone`] has done.
#[derive(Debug)]
pub struct StandaloneWrite {
    /// `Committed` or `Conflict`.
    pub outcome: Outcome,
    /// The rows afterwards, which readers must get before the caller gets the outcome.
    pub view: View,
}

impl State {
    /// Whether this node shares its tables with no other node, and keeps them only in memory. This never changes.
    #[must_use]
    pub fn is_standalone(&self) -> bool {
        self.list().is_empty() && self.file.is_none()
    }

    /// Applies a change without owned rows, which was computed from the rows of
    /// `group`. Returns `None` and does nothing unless this node is standalone, and has applied all earlier requests. The
    /// caller then uses [`State::write`].
    ///
    /// The first write is refused too. It must begin a session, because a snapshot without one counts as blank when it is
    /// restored from a backup.
    pub fn write_standalone(
        &mut self,
        group: Group,
        change: Change<'_>,
    ) -> Option<StandaloneWrite> {
        if !self.is_standalone() || self.halt.is_some() || !self.client.is_idle() {
            return None;
        }
        let raft = self.raft.as_mut().filter(|raft| raft.group == group)?;
        let outcome = raft.replica.apply_unlogged(change)?;
        raft.replica.compact(None, &self.sizes);
        let index = raft.replica.last_applied();
        self.shown = Some((group, index));
        let view = View { rows: raft.replica.store().rows().clone(), index, group };
        Some(StandaloneWrite { outcome, view })
    }
}

#[cfg(test)]
mod tests;
