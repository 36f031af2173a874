//! An open file. It stays open and locked from the first read until it is dropped, however often its database is
//! reopened, so that no other process or service can write to it in between.

use std::collections::HashSet;
use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Result};
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use redb::backends::FileBackend;
use redb::{BackendError, DatabaseError, StorageBackend};
use starlings_runtime::service::{Platform, SimulatedFile};

use super::simulated::Backend;

/// The maximum number of symbolic links that are followed to reach the file.
const LINKS_MAX: usize = 40;

/// The unsynced bytes at which a write first syncs the file. A sync of any file on the same disk may have to wait for all
/// unsynced bytes, so one large transaction would otherwise stall the saves of other services and nodes.
const UNSYNCED_BYTES_MAX: u64 = 4 << 20;

/// The value of [`Kept::failed_syncs_at_write`] while all writes are synced.
const NOTHING_UNSYNCED: u64 = u64::MAX;

type Range = (Bound<u64>, Bound<u64>);
type LockResult<T> = std::result::Result<T, BackendError>;

/// An open file, or the part of it that begins at an offset.
///
/// Different threads may write and sync different parts. The system reports lost writes only to the first sync that follows, so
/// a sync of a part also fails if any other sync has failed since that part was written.
#[derive(Debug, Clone)]
pub struct Kept {
    inner: Arc<Inner>,
    offset: u64,
    /// The number of failed syncs before the first write to this part that is not synced yet.
    failed_syncs_at_write: Arc<AtomicU64>,
}

#[derive(Debug)]
struct Inner {
    path: PathBuf,
    /// `None` on a simulated disk, where files are not moved.
    file: Option<File>,
    backend: Box<dyn StorageBackend>,
    /// The ranges that the database has locked. They are not released until the file is closed.
    locked: Mutex<HashSet<Range>>,
    /// Held during a sync, so that a failure is counted before the next sync begins.
    syncing: Mutex<()>,
    failed_syncs: AtomicU64,
    unsynced_bytes: AtomicU64,
}

impl Inner {
    /// Syncs the whole file, and returns the number of syncs that have failed before.
    fn sync(&self) -> Result<u64> {
        let _syncing = self.syncing.lock();
        self.unsynced_bytes.store(0, Ordering::Relaxed);
        if let Err(error) = self.backend.sync_data() {
            self.failed_syncs.fetch_add(1, Ordering::SeqCst);
            return Err(error);
        }
        Ok(self.failed_syncs.load(Ordering::SeqCst))
    }
}

/// Returns the absolute path of a file with symbolic links resolved, so that it does not depend on the current directory.
/// A link resolves to its target even if the target does not exist yet.
///
/// # Errors
/// Fails if the current directory cannot be determined.
pub fn place_of(path: &Path) -> Result<PathBuf> {
    let mut path = std::path::absolute(path)?;
    for _ in 0..LINKS_MAX {
        let Ok(target) = fs::read_link(&path) else { break };
        path = path.parent().map(|folder| folder.join(&target)).unwrap_or(target);
    }
    let folder = path.parent().and_then(|folder| fs::canonicalize(folder).ok());
    Ok(folder.zip(path.file_name()).map(|(folder, name)| folder.join(name)).unwrap_or(path))
}

/// Like [`place_of`], on the disk of a node that may be simulated. A simulated disk has no links.
///
/// # Errors
/// Fails if the current directory cannot be determined.
#[doc(hidden)]
pub fn place_on(platform: &Platform, path: &Path) -> Result<PathBuf> {
    if platform.simulator().is_some() { std::path::absolute(path) } else { place_of(path) }
}

impl Kept {
    /// Opens the file that a path resolves to, and creates it first if it does not exist.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn open_or_make(path: &Path) -> std::result::Result<Self, super::Failure> {
        Self::open_real(path, &[])
    }

    /// Like [`Kept::open_or_make`], on the disk of a node that may be simulated. In a new file, the database follows `prefix`.
    ///
    /// # Errors
    /// Any I/O error.
    #[doc(hidden)]
    pub fn open_on(
        platform: &Platform,
        path: &Path,
        prefix: &[u8],
    ) -> std::result::Result<Self, super::Failure> {
        let Some(simulator) = platform.simulator() else { return Self::open_real(path, prefix) };
        let path = place_on(platform, path)?;
        let simulated: Arc<dyn SimulatedFile> = simulator.open_file(&path)?.into();
        let file = Self::new(path, None, Box::new(Backend(Arc::clone(&simulated))));
        // A new file gets its name only when it is complete, as on a real disk.
        if file.len()? == 0 {
            super::format(&file, prefix)?;
            simulated.link()?;
        }
        Ok(file)
    }

    fn open_real(path: &Path, prefix: &[u8]) -> std::result::Result<Self, super::Failure> {
        let path = place_of(path)?;
        if !path.try_exists()? {
            super::make_with_prefix(&path, prefix)?;
        }
        Ok(Self::open(&path)?)
    }

    /// Opens a file.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn open(path: &Path) -> std::result::Result<Self, DatabaseError> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        let backend = Box::new(FileBackend::new(file.try_clone()?)?);
        Ok(Self::new(path.to_owned(), Some(file), backend))
    }

    /// Returns an empty file that exists only in memory.
    #[cfg(starlings_fuzz)]
    #[must_use]
    pub fn in_memory() -> Self {
        Self::new(PathBuf::new(), None, Box::new(redb::backends::InMemoryBackend::new()))
    }

    fn new(path: PathBuf, file: Option<File>, backend: Box<dyn StorageBackend>) -> Self {
        let inner = Inner {
            path,
            file,
            backend,
            locked: Mutex::default(),
            syncing: Mutex::default(),
            failed_syncs: AtomicU64::new(0),
            unsynced_bytes: AtomicU64::new(0),
        };
        Self::part(Arc::new(inner), 0)
    }

    fn part(inner: Arc<Inner>, offset: u64) -> Self {
        Self { inner, offset, failed_syncs_at_write: Arc::new(AtomicU64::new(NOTHING_UNSYNCED)) }
    }

    /// Returns the same file without its first `bytes`. Locks still apply to the whole file.
    #[doc(hidden)]
    #[must_use]
    pub fn skip(&self, bytes: u64) -> Self {
        Self::part(Arc::clone(&self.inner), self.offset + bytes)
    }

    /// The path at which the file was opened.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.inner.path
    }

    /// Returns whether the path still refers to this file, or `None` if there is no file at the path.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn is_in_place(&self) -> Result<Option<bool>> {
        let Some(file) = &self.inner.file else { return Ok(Some(true)) };
        match is_at(file, &self.inner.path) {
            Ok(is_same) => Ok(Some(is_same)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn lock(&self, range: Range, lock: impl FnOnce() -> LockResult<bool>) -> LockResult<bool> {
        let mut locked = self.inner.locked.lock();
        let is_locked = locked.contains(&range) || lock()?;
        if is_locked {
            locked.insert(range);
        }
        Ok(is_locked)
    }
}

impl Drop for Inner {
    /// Closing the descriptor is not enough: a child process that is being started has a copy of it until its `exec`,
    /// and the locks last as long as any copy.
    fn drop(&mut self) {
        if let Err(error) = self.backend.close() {
            tracing::warn!(path = %self.path.display(), %error, "cannot release the lock on a cache or tables file");
        }
    }
}

#[cfg(unix)]
fn is_at(file: &File, path: &Path) -> Result<bool> {
    use std::os::unix::fs::MetadataExt as _;
    let named = path.metadata()?;
    let open = file.metadata()?;
    Ok((named.dev(), named.ino()) == (open.dev(), open.ino()))
}

/// Rust opens files with `FILE_SHARE_DELETE`, so an open file can be renamed or replaced on Windows too.
#[cfg(windows)]
fn is_at(file: &File, path: &Path) -> Result<bool> {
    Ok(same_file::Handle::from_path(path)? == same_file::Handle::from_file(file.try_clone()?)?)
}

/// Other systems give files no identity.
#[cfg(not(any(unix, windows)))]
fn is_at(_: &File, path: &Path) -> Result<bool> {
    path.metadata().map(|_| true)
}

impl StorageBackend for Kept {
    fn len(&self) -> Result<u64> {
        Ok(self.inner.backend.len()?.saturating_sub(self.offset))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<()> {
        self.inner.backend.read(self.offset.saturating_add(offset), out)
    }

    fn set_len(&self, len: u64) -> Result<()> {
        self.inner.backend.set_len(self.offset.saturating_add(len))
    }

    fn sync_data(&self) -> Result<()> {
        let at_write = self.failed_syncs_at_write.swap(NOTHING_UNSYNCED, Ordering::SeqCst);
        let failed_syncs = self.inner.sync()?;
        if at_write < failed_syncs {
            return Err(std::io::Error::other("another sync of the file has failed"));
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<()> {
        let failed_syncs = self.inner.failed_syncs.load(Ordering::SeqCst);
        self.failed_syncs_at_write.fetch_min(failed_syncs, Ordering::SeqCst);
        if self.inner.unsynced_bytes.load(Ordering::Relaxed) >= UNSYNCED_BYTES_MAX {
            self.inner.sync()?;
        }
        self.inner.unsynced_bytes.fetch_add(data.len() as u64, Ordering::Relaxed);
        self.inner.backend.write(self.offset.saturating_add(offset), data)
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<bool> {
        self.lock((start, end), || self.inner.backend.try_lock_range(start, end))
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<bool> {
        self.lock((start, end), || self.inner.backend.try_lock_shared_range(start, end))
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<()> {
        self.lock((start, end), || self.inner.backend.lock_range(start, end).map(|()| true))
            .map(|_| ())
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<()> {
        let lock = || self.inner.backend.lock_shared_range(start, end).map(|()| true);
        self.lock((start, end), lock).map(|_| ())
    }

    fn unlock_range(&self, _start: Bound<u64>, _end: Bound<u64>) -> LockResult<()> {
        Ok(())
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<bool> {
        self.inner.backend.query_lock_range(start, end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk;

    /// A file whose first sync fails.
    #[derive(Debug, Default)]
    struct FailsOnce(AtomicU64);

    impl StorageBackend for FailsOnce {
        fn len(&self) -> Result<u64> {
            Ok(0)
        }
        fn read(&self, _offset: u64, _out: &mut [u8]) -> Result<()> {
            Ok(())
        }
        fn set_len(&self, _len: u64) -> Result<()> {
            Ok(())
        }
        fn sync_data(&self) -> Result<()> {
            let is_first = self.0.fetch_add(1, Ordering::SeqCst) == 0;
            if is_first { Err(ErrorKind::Other.into()) } else { Ok(()) }
        }
        fn write(&self, _offset: u64, _data: &[u8]) -> Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_failed_sync_fails_each_part_that_had_unsynced_writes() {
        let file = Kept::new(PathBuf::new(), None, Box::new(FailsOnce::default()));
        let [written_before, written_after] = [1, 2].map(|offset| file.skip(offset));
        written_before.write(0, b"x").unwrap();
        assert!(file.sync_data().is_err());
        for part in [&written_before, &written_after] {
            part.write(0, b"x").unwrap();
        }
        assert!(written_after.sync_data().is_ok());
        assert!(written_before.sync_data().is_err());
        written_before.write(0, b"x").unwrap();
        assert!(written_before.sync_data().is_ok());
    }

    #[test]
    fn a_long_series_of_writes_is_synced_on_the_way() {
        let file = Kept::new(PathBuf::new(), None, Box::new(FailsOnce::default()));
        let mebibyte = vec![0; 1 << 20];
        for _ in 0..UNSYNCED_BYTES_MAX >> 20 {
            file.write(0, &mebibyte).unwrap();
        }
        assert!(file.write(0, b"x").is_err(), "the write must report that its sync has failed");
        assert!(file.sync_data().is_err(), "the earlier writes may be lost");
    }

    #[test]
    fn a_dropped_file_is_unlocked_while_a_copy_of_its_descriptor_is_open() {
        let path = std::env::temp_dir().join(format!("starlings-kept-{}", std::process::id()));
        let opens = || disk::read(&Kept::open(&path).unwrap(), |_| Ok(())).is_ok();
        let file = Kept::open_or_make(&path).unwrap();
        disk::close(disk::open(&file).unwrap());
        let _inherited = file.inner.file.as_ref().unwrap().try_clone().unwrap();
        let opens_while_kept = opens();
        drop(file);
        let opens_afterwards = opens();
        fs::remove_file(&path).unwrap();
        assert!(!opens_while_kept && opens_afterwards);
    }
}
