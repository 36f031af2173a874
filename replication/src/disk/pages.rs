//! What an open file remembers of its contents, so that it trusts neither the disk nor the system's page cache blindly.
//!
//! **Checksums.** `redb` verifies its pages only when it opens a file. A transaction copies a page unverified and gives the
//! copy a new checksum, which would turn later damage into valid data. So every page that it reads must equal what this
//! process last wrote there, or else first read there: [`read`](super::read) has verified those.
//!
//! **Failed syncs.** The system may mark pages as clean although it could not write them. Reads still return them, and later
//! syncs succeed without them. A compaction commits in one phase, so a database that is opened again would accept such a
//! commit, and build on pages that the disk lacks. So all that a failed sync covered is written again before the next sync.
//!
//! A stored hash of the rows would miss the log and the caches, would notice damage only after the intact rows in
//! memory are gone, and would be outdated by a rollback. Halting after a failed sync would leave the same page cache to
//! the next process.

use std::io::{Error, ErrorKind, Result};
use std::num::NonZeroU64;

use redb::StorageBackend;
use xxhash_rust::xxh3::xxh3_64;

/// The smallest page of the database. All its pages begin at a multiple of this.
pub(super) const PAGE_BYTES: usize = 4096;

const CHANGED: &str = "the file is damaged, because a page has changed on the disk: the data in memory is intact, so unless other nodes have it, back it up before you stop this node";

#[derive(Debug, Default)]
pub(super) struct Pages {
    /// The checksum of each page, if it is known. They take 2 MiB for each GiB of the file.
    checksums: Vec<Option<NonZeroU64>>,
    /// The offset and bytes of each write since the last successful sync.
    unsynced: Vec<(u64, Vec<u8>)>,
    pub(super) unsynced_bytes: usize,
    /// Whether a sync has failed, and those writes are yet to be repeated.
    pub(super) is_doubtful: bool,
}

impl Pages {
    pub(super) fn write(&mut self, file: &dyn StorageBackend, at: u64, bytes: &[u8]) -> Result<()> {
        let end = page_of(at + (bytes.len() + PAGE_BYTES - 1) as u64).min(self.checksums.len());
        self.checksums.get_mut(page_of(at)..end).unwrap_or_default().fill(None);
        file.write(at, bytes)?;
        self.unsynced.push((at, bytes.to_vec()));
        self.unsynced_bytes += bytes.len();
        Ok(())
    }

    pub(super) fn set_len(&mut self, file: &dyn StorageBackend, len: u64) -> Result<()> {
        self.checksums.truncate(page_of(len));
        Ok(file.set_len(len)?)
    }

    /// Compares the whole pages among these bytes with their checksums, and records the checksums that are unknown.
    pub(super) fn verify(&mut self, at: u64, bytes: &[u8]) -> Result<()> {
        let pages = bytes.as_chunks::<PAGE_BYTES>().0;
        self.checksums.resize(self.checksums.len().max(page_of(at) + pages.len()), None);
        for (known, page) in self.checksums.iter_mut().skip(page_of(at)).zip(pages) {
            let checksum = NonZeroU64::MIN | xxh3_64(page);
            if at.is_multiple_of(PAGE_BYTES as u64) && *known.get_or_insert(checksum) != checksum {
                return Err(Error::new(ErrorKind::InvalidData, CHANGED));
            }
        }
        Ok(())
    }

    /// Repeats the writes that a failed sync has left in doubt, unless the file was truncated before them. Returns the number
    /// of writes that the next sync covers.
    pub(super) fn prepare_sync(&mut self, file: &dyn StorageBackend) -> Result<usize> {
        if self.is_doubtful {
            let len = file.len()?;
            let mut kept = self.unsynced.iter().filter(|(at, it)| at + it.len() as u64 <= len);
            kept.try_for_each(|(at, bytes)| file.write(*at, bytes))?;
            self.is_doubtful = false;
        }
        Ok(self.unsynced.len())
    }

    pub(super) fn on_synced(&mut self, count: usize) {
        self.unsynced_bytes -= self.unsynced.drain(..count).map(|it| it.1.len()).sum::<usize>();
    }
}

const fn page_of(offset: u64) -> usize {
    (offset / PAGE_BYTES as u64) as usize
}
