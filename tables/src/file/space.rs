//! Gives the space of removed rows back to the file system.
//!
//! A compaction moves the pages that are in use, and no save can be made meanwhile. So a running node compacts only a file
//! with few rows, and any other file at the first save after a start. Finding out how much is free reads the whole file, so
//! that too is done only then, or after the rows have shrunk to half their size.

use redb::{Database, ReadableTable as _, StorageBackend as _};
use starlings_replication::disc::{Failure, Kept};

use super::ABOUT;
use crate::proto::rows::Rows;

/// Most bytes of rows with which a running node compacts its file. 8 MiB: with that much left, compacting a file of
/// 400 MB takes about 200 ms.
const ONLINE_BYTES_MAX: u64 = 8 << 20;

/// A smaller file is not compacted. 8 MiB: the log and the growth of the file would soon take as much again.
const FILE_BYTES_MIN: u64 = 8 << 20;

/// About what the file needs for a row besides its bytes and the name of its table: its key again, and two offsets.
const ROW_OVERHEAD_BYTES: usize = 16;

/// Inserting this many bytes costs about as much as removing one row.
const BYTES_PER_REMOVAL: usize = 1024;

/// The key in `about` of the bytes that were in use when a compaction left the file mostly free, as a `u64`.
const FUTILE: &str = "futile_compaction";

/// Decides after which saves the file is checked for free space.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// The largest size of the rows since the last check; `None` before the first check.
    peak_bytes: Option<u64>,
}

impl Schedule {
    /// Notes the size of the rows after a save, and returns whether a check is due.
    pub(super) fn take_due(&mut self, row_bytes: u64) -> bool {
        let is_due = self
            .peak_bytes
            .is_none_or(|peak| row_bytes <= ONLINE_BYTES_MAX && 2 * row_bytes < peak);
        self.peak_bytes = self.peak_bytes.filter(|_| !is_due).max(Some(row_bytes));
        is_due
    }
}

/// Returns about how many bytes the rows need in the file.
pub(super) fn row_bytes(rows: &Rows) -> u64 {
    let sizes =
        rows.tables().map(|it| it.bytes + it.rows.len() * (it.name.len() + ROW_OVERHEAD_BYTES));
    sizes.map(|bytes| bytes as u64).sum()
}

/// Whether writing all rows of `after` to an empty table is cheaper than changing those of `before` one by one.
pub(super) fn is_rewrite_cheaper(before: &Rows, after: &Rows) -> bool {
    let mut unchanged_len: usize = after.tables().map(|table| table.rows.len()).sum();
    let mut unchanged_bytes: usize = after.tables().map(|table| table.bytes).sum();
    let mut removed_len = 0;
    after.changes_since(before, |_, _, new| match new {
        Some(row) => {
            unchanged_len -= 1;
            unchanged_bytes -= row.bytes().len();
        }
        None => removed_len += 1,
    });
    removed_len > unchanged_len + unchanged_bytes / BYTES_PER_REMOVAL
}

/// Compacts the file if most of it is free, and returns whether it did. Each step of a compaction is a transaction, so a
/// failure loses nothing.
pub(super) fn compact(
    database: &mut Database,
    file: &Kept,
    row_bytes: u64,
) -> Result<bool, Failure> {
    let file_bytes = file.len()?;
    if !is_mostly_free(file_bytes, row_bytes) {
        return Ok(false);
    }
    // The pages that a transaction has freed count as used until the next commit.
    commit(database, None)?;
    let Usage { used_bytes, futile_at } = usage(database)?;
    let was_futile =
        futile_at.is_some_and(|at| (at / 2..=at.saturating_mul(2)).contains(&used_bytes));
    if was_futile || !is_mostly_free(file_bytes, used_bytes) {
        return Ok(false);
    }
    database.compact()?;
    if is_mostly_free(file.len()?, used_bytes) {
        commit(database, Some(used_bytes))?;
    }
    Ok(true)
}

/// A file doubles when it grows, so half of it may be free although nothing was removed.
const fn is_mostly_free(file_bytes: u64, used_bytes: u64) -> bool {
    file_bytes >= FILE_BYTES_MIN && used_bytes < file_bytes / 3
}

#[derive(Debug)]
pub(super) struct Usage {
    pub(super) used_bytes: u64,
    /// See [`FUTILE`].
    futile_at: Option<u64>,
}

pub(super) fn usage(database: &Database) -> Result<Usage, Failure> {
    let writing = database.begin_write()?;
    let stats = writing.stats()?;
    let noted = writing.open_table(ABOUT)?.get(FUTILE)?.map(|it| it.value().try_into());
    writing.abort()?;
    let used_bytes = stats.allocated_pages() * stats.page_size() as u64;
    Ok(Usage { used_bytes, futile_at: noted.and_then(Result::ok).map(u64::from_le_bytes) })
}

/// Commits a transaction that notes a futile compaction, or else changes nothing.
pub(super) fn commit(database: &Database, futile_at: Option<u64>) -> Result<(), Failure> {
    let mut writing = database.begin_write()?;
    writing.set_two_phase_commit(true);
    if let Some(used_bytes) = futile_at {
        writing.open_table(ABOUT)?.insert(FUTILE, &used_bytes.to_le_bytes()[..])?;
    }
    Ok(writing.commit()?)
}
