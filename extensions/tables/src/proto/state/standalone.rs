//! The fast path for writes on a standalone node, which has no configured voters and keeps its tables only in memory.
//!
//! Such a node sends no Raft messages and keeps nothing across restarts, so it skips client sessions, batching and the leader's
//! queue. A write appends an empty log entry to get its version, and the store validates and applies it like any other.
//!
//! This saves 2 µs for each write. A differential test compares the two paths.

use super::State;
use crate::proto::View;
use crate::proto::wire::{Change, Group, Outcome};

/// What [`State::write_standalone`] has done.
#[derive(Debug)]
pub(crate) struct StandaloneWrite {
    /// `Committed` or `Conflict`.
    pub(crate) outcome: Outcome,
    /// The rows afterwards, which readers must get before the caller gets the outcome.
    pub(crate) view: View,
}

impl State {
    /// Whether this node shares its tables with no other node, and keeps them only in memory. This never changes.
    pub(crate) fn is_standalone(&self) -> bool {
        self.list().is_empty() && self.file.is_none()
    }

    /// Applies a change that was computed from the rows of the Raft group `group`. The change must not create rows that a
    /// client session owns, such as locks.
    ///
    /// Returns `None` and changes nothing if this node is not standalone, has pending requests, or has no client session. Use
    /// [`State::write`] then. The first write must open a session: a store without sessions counts as never written to, and
    /// so would a backup of it.
    pub(crate) fn write_standalone(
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
