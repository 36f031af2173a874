//! Gives the space of removed rows back to the file system.
//!
//! A compaction moves the pages that are in use, and no checkpoint can be made meanwhile. So a running node compacts only a file
//! with few rows, and any other file at the first save after a start. Finding out how much is free reads the whole file, so
//! that too is done only then, or after the rows have shrunk to half their size.
//!
//! On a full disk, only a compaction makes room for the [`reserve`](super::reserve). So it is then made whatever the size of
//! the file, once removals have freed about as much as is missing.

use redb::{CompactionMode, Database, ReadableTable as _, StorageBackend as _, WriteTransaction};
use starlings_replication::disk::{Failure, Kept};

use super::database::ABOUT;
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

/// The key in `about` of a [`Futile`].
const FUTILE: &str = "futile_compaction";

/// The sizes with which the last compaction left the file mostly free.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Futile {
    pub(super) used_bytes: u64,
    pub(super) file_bytes: u64,
}

impl Futile {
    /// Whether another compaction would fare no better: the file has not grown, and about as much of it is in use.
    fn applies_to(self, used_bytes: u64, file_bytes: u64) -> bool {
        file_bytes <= self.file_bytes
            && (self.used_bytes / 2..=self.used_bytes.saturating_mul(2)).contains(&used_bytes)
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (used, file) = bytes.split_first_chunk()?;
        let file_bytes = u64::from_le_bytes(file.try_into().ok()?);
        Some(Self { used_bytes: u64::from_le_bytes(*used), file_bytes })
    }

    fn to_bytes(self) -> Vec<u8> {
        [self.used_bytes.to_le_bytes(), self.file_bytes.to_le_bytes()].concat()
    }
}

/// Decides after which saves the file is checked for free space.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// The largest size of the rows since the last check; `None` before the first check.
    peak_bytes: Option<u64>,
}

impl Schedule {
    /// Notes the size of the rows after a save, and returns whether a check is due. A row can take twice its size in the
    /// file, so removing half of `missing_bytes` may be enough.
    pub(super) fn take_due(&mut self, row_bytes: u64, missing_bytes: u64) -> bool {
        let is_due = self.peak_bytes.is_none_or(|peak| {
            (row_bytes <= ONLINE_BYTES_MAX && 2 * row_bytes < peak)
                || (missing_bytes > 0 && row_bytes + missing_bytes / 2 < peak)
        });
        self.peak_bytes = self.peak_bytes.filter(|_| !is_due).max(Some(row_bytes));
        is_due
    }

    /// Skips a check, and makes the next one due as soon as few rows are left. A node that has been running meanwhile
    /// must not pause for many rows, even if it has made no check since its start.
    pub(super) const fn postpone(&mut self) {
        self.peak_bytes = Some(u64::MAX);
    }
}

/// Returns about how many bytes the rows need in the file.
pub(super) fn row_bytes(rows: &Rows) -> u64 {
    let sizes =
        rows.tables().map(|it| it.bytes + it.rows.len() * (it.name.len() + ROW_OVERHEAD_BYTES));
    sizes.map(|bytes| bytes as u64).sum()
}

/// Returns about how much work it is to insert or delete `len` rows with `bytes` in all, in bytes.
pub(super) const fn cost(len: usize, bytes: usize) -> usize {
    bytes.saturating_add(len.saturating_mul(BYTES_PER_REMOVAL))
}

/// Whether writing all rows of `after` to an empty table is cheaper than changing those of `before` one by one.
pub(super) fn is_rewrite_cheaper(before: &Rows, after: &Rows) -> bool {
    let mut unchanged_len: usize = after.tables().map(|table| table.rows.len()).sum();
    let mut unchanged_bytes: usize = after.tables().map(|table| table.bytes).sum();
    let mut removed_cost = 0;
    after.changes_since(before, |_, old, new| match new {
        Some(row) => {
            unchanged_len -= 1;
            unchanged_bytes -= row.bytes().len();
        }
        None => removed_cost += old.map_or(0, |row| cost(1, row.bytes().len())),
    });
    removed_cost > cost(unchanged_len, unchanged_bytes)
}

/// Compacts the file if most of it is free, or as much as the reserve is missing, and returns whether it did. Each step of a
/// compaction is a transaction, so a failure loses nothing.
pub(super) fn compact(
    database: &mut Database,
    file: &Kept,
    row_bytes: u64,
    missing_bytes: u64,
) -> Result<bool, Failure> {
    let file_bytes = file.len()?;
    if missing_bytes == 0 && !is_mostly_free(file_bytes, row_bytes) {
        return Ok(false);
    }
    // The pages that a transaction has freed count as used until the next commit.
    begin(database)?.commit()?;
    let Usage { used_bytes, futile } = usage(database)?;
    if missing_bytes > 0 {
        return Ok(used_bytes + missing_bytes <= file_bytes
            && database.compact(CompactionMode::Balanced)?);
    }
    let was_futile = futile.is_some_and(|it| it.applies_to(used_bytes, file_bytes));
    if was_futile || !is_mostly_free(file_bytes, used_bytes) {
        return Ok(false);
    }
    // A write after the compaction could make the file grow again.
    set_futile(database, None)?;
    database.compact(CompactionMode::Balanced)?;
    let file_bytes = file.len()?;
    if is_mostly_free(file_bytes, used_bytes) {
        set_futile(database, Some(Futile { used_bytes, file_bytes }))?;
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
    pub(super) futile: Option<Futile>,
}

pub(super) fn usage(database: &Database) -> Result<Usage, Failure> {
    let writing = database.begin_write()?;
    let stats = writing.stats()?;
    let futile =
        writing.open_table(ABOUT)?.get(FUTILE)?.and_then(|it| Futile::from_bytes(it.value()));
    writing.abort()?;
    let used_bytes = stats.allocated_pages() * stats.page_size() as u64;
    Ok(Usage { used_bytes, futile })
}

pub(super) fn set_futile(database: &Database, futile: Option<Futile>) -> Result<(), Failure> {
    let writing = begin(database)?;
    let mut about = writing.open_table(ABOUT)?;
    match futile {
        Some(futile) => about.insert(FUTILE, &futile.to_bytes()[..])?,
        None => about.remove(FUTILE)?,
    };
    drop(about);
    Ok(writing.commit()?)
}

pub(super) fn begin(database: &Database) -> Result<WriteTransaction, Failure> {
    let mut writing = database.begin_write()?;
    // With one phase, a last commit that is damaged after a kill would be mistaken for one that never completed.
    writing.set_two_phase_commit(true);
    Ok(writing)
}
