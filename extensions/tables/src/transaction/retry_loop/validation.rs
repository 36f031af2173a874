//! Compares the reads of a transaction's attempt with a later snapshot.

use super::fetching::GuestReads;
use crate::error::TableError;
use crate::proto::View;
use crate::proto::wire::Group;
use crate::service::Tables;
use crate::table::fetch::{Source, Wanted};
use crate::transaction::read_set::ReadSet;
use crate::transaction::{Contested, Tx};

/// What an attempt has read, and from which snapshot.
pub(super) struct SnapshotReads {
    reads: ReadSet,
    /// The Raft group from which the snapshot came. Log indexes of different groups cannot be compared.
    pub(super) group: Group,
    /// The index of the last log entry that the snapshot includes.
    index: u64,
}

impl SnapshotReads {
    #[inline]
    pub(super) fn of(tx: Tx<'_>) -> Self {
        Self { reads: tx.reads, group: tx.view.group, index: tx.view.index }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.reads.is_empty()
    }

    /// Waits until this node sees all acknowledged writes, and returns whether the reads are still current then.
    pub(super) async fn catch_up_and_validate(
        &self,
        tables: &Tables,
        guest_reads: &GuestReads,
    ) -> Result<bool, TableError> {
        tables.catch_up().await?;
        let Source { view, coverage } = tables.source(&Wanted::default()).await?;
        if view.group != self.group {
            return Ok(false);
        }
        if view.index <= self.index {
            return Ok(true);
        }

        // Rows fetched at a later log index cannot be compared with these reads, so on a guest any later index
        // counts as stale.
        let has_replica = coverage.is_none();
        let is_comparable = has_replica && guest_reads.rows().is_empty();
        Ok(is_comparable && self.first_stale(&view).is_none())
    }

    /// The first read that is stale in `later`.
    pub(super) fn first_stale(&self, later: &View) -> Option<Contested> {
        self.reads
            .iter()
            .find(|read| !later.rows.holds(self.index, read))
            .map(|read| Contested::of(&read))
    }
}
