//! A copy-on-write view of a file: reads come from the file, and all writes stay in memory.
//!
//! `redb` writes to a file when it opens it, and writes a lot when it repairs it. A damaged file must stay as it was
//! found, so the database is first opened on this backend.

use std::io::{self, Error, ErrorKind};
use std::ops::Bound;

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};
use starlings_runtime::internal::ordered::OrdMap;

use super::kept::Kept;

/// The size of the blocks in which writes are kept, in bytes: one page of the database.
const BLOCK_BYTES: u64 = 4096;

#[derive(Debug)]
pub(super) struct CopyOnWrite {
    file: Kept,
    written: Mutex<Written>,
}

#[derive(Debug)]
struct Written {
    len: u64,
    /// The length of the part of the file that is still visible. The rest was truncated by `set_len`.
    file_len: u64,
    blocks: OrdMap<u64, Vec<u8>>,
}

impl CopyOnWrite {
    pub(super) fn new(file: Kept) -> io::Result<Self> {
        let len = file.len()?;
        Ok(Self {
            file,
            written: Mutex::new(Written { len, file_len: len, blocks: OrdMap::new() }),
        })
    }

    fn read(&self, written: &Written, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let end = offset.saturating_add(out.len() as u64);
        if end > written.len {
            return Err(Error::from(ErrorKind::UnexpectedEof));
        }
        let in_file = written.file_len.saturating_sub(offset).min(out.len() as u64);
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

/// Copies the overlap of two byte ranges of a file.
fn copy(from: &[u8], from_offset: u64, to: &mut [u8], to_offset: u64) {
    let relative = |offset: u64, start: u64| usize::try_from(offset - start).unwrap_or(usize::MAX);
    let start = from_offset.max(to_offset);
    let from = from.get(relative(start, from_offset)..).unwrap_or_default();
    let to = to.get_mut(relative(start, to_offset)..).unwrap_or_default();
    for (to, from) in to.iter_mut().zip(from) {
        *to = *from;
    }
}

impl StorageBackend for CopyOnWrite {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.written.lock().len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.read(&self.written.lock(), offset, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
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
        written.len = len;
        written.file_len = written.file_len.min(len);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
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

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.query_lock_range(start, end)
    }
}
