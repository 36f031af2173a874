//! A file that is read, while all that is written to it stays in memory.
//!
//! `redb` writes when it opens a file, and much when it repairs one. A damaged file is to stay as it is, so the database
//! is opened on this first.

use std::collections::BTreeMap;
use std::io::{Error, ErrorKind, Result};
use std::ops::Bound;

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};

use super::kept::Kept;

/// What is kept together of what was written. Bytes: a page of the database.
const BLOCK_BYTES: u64 = 4096;

#[derive(Debug)]
pub(super) struct Trial {
    file: Kept,
    written: Mutex<Written>,
}

#[derive(Debug)]
struct Written {
    len: u64,
    /// What of the file is still seen. The rest was cut off.
    kept: u64,
    blocks: BTreeMap<u64, Vec<u8>>,
}

impl Trial {
    pub(super) fn new(file: Kept) -> Result<Self> {
        let len = file.len()?;
        Ok(Self { file, written: Mutex::new(Written { len, kept: len, blocks: BTreeMap::new() }) })
    }

    fn read(&self, written: &Written, offset: u64, out: &mut [u8]) -> Result<()> {
        let end = offset.saturating_add(out.len() as u64);
        if end > written.len {
            return Err(Error::from(ErrorKind::UnexpectedEof));
        }
        let in_file = written.kept.saturating_sub(offset).min(out.len() as u64);
        let (stored, new) = out.split_at_mut(usize::try_from(in_file).unwrap_or(usize::MAX));
        if !stored.is_empty() {
            self.file.read(offset, stored)?;
        }
        new.fill(0);
        for (block, bytes) in written.blocks.range(offset / BLOCK_BYTES..=end / BLOCK_BYTES) {
            copy(bytes, block * BLOCK_BYTES, out, offset);
        }
        Ok(())
    }
}

/// Copies the part that two pieces of a file have in common.
fn copy(from: &[u8], from_offset: u64, to: &mut [u8], to_offset: u64) {
    let behind = |offset: u64, start: u64| usize::try_from(offset - start).unwrap_or(usize::MAX);
    let start = from_offset.max(to_offset);
    let from = from.get(behind(start, from_offset)..).unwrap_or_default();
    let to = to.get_mut(behind(start, to_offset)..).unwrap_or_default();
    to.iter_mut().zip(from).for_each(|(to, from)| *to = *from);
}

impl StorageBackend for Trial {
    fn len(&self) -> Result<u64> {
        Ok(self.written.lock().len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<()> {
        self.read(&self.written.lock(), offset, out)
    }

    fn set_len(&self, len: u64) -> Result<()> {
        let mut written = self.written.lock();
        if len < written.len {
            let cut = written.blocks.split_off(&(len / BLOCK_BYTES));
            if let Some((block, mut bytes)) = cut.into_iter().next() {
                let left = len.saturating_sub(block * BLOCK_BYTES).min(BLOCK_BYTES);
                bytes.truncate(usize::try_from(left).unwrap_or_default());
                bytes.resize(usize::try_from(BLOCK_BYTES).unwrap_or_default(), 0);
                written.blocks.insert(block, bytes);
            }
        }
        (written.len, written.kept) = (len, written.kept.min(len));
        Ok(())
    }

    fn sync_data(&self) -> Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<()> {
        let mut written = self.written.lock();
        let end = offset.saturating_add(data.len() as u64);
        for block in offset / BLOCK_BYTES..end.div_ceil(BLOCK_BYTES) {
            let start = block * BLOCK_BYTES;
            if !written.blocks.contains_key(&block) {
                let mut bytes = vec![0; usize::try_from(BLOCK_BYTES).unwrap_or_default()];
                let seen = written.len.saturating_sub(start).min(BLOCK_BYTES);
                let seen = bytes.get_mut(..usize::try_from(seen).unwrap_or_default());
                self.read(&written, start, seen.unwrap_or_default())?;
                written.blocks.insert(block, bytes);
            }
            if let Some(bytes) = written.blocks.get_mut(&block) {
                copy(data, offset, bytes, start);
            }
        }
        written.len = written.len.max(end);
        Ok(())
    }

    fn close(&self) -> Result<()> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<bool> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<bool> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<()> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<()> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<()> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<bool> {
        self.file.query_lock_range(start, end)
    }
}

type LockResult<T> = std::result::Result<T, BackendError>;
