//! An open file. It stays open and locked from the first read until it is dropped, however often its database is
//! reopened, so that no other process or service can write to it in between.

use std::collections::HashSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use redb::backends::FileBackend;
use redb::{BackendError, DatabaseError, StorageBackend};
use starlings_runtime::internal::services::Platform;
use starlings_runtime::internal::simulator::SimulatedFile;

use super::pages::Pages;
use super::simulated::Backend;

/// The maximum number of symbolic links that are followed to reach the file.
const LINKS_MAX: usize = 40;

/// The unsynced bytes at which a write first syncs the file. A sync of any file on the same disk may have to wait for all
/// unsynced bytes, so one large transaction would otherwise stall the saves of other services and nodes. This also
/// limits the copies that [`Pages`] keeps.
const UNSYNCED_BYTES_MAX: usize = 4 << 20;

type Range = (Bound<u64>, Bound<u64>);

/// An open file, or the part of it that begins at an offset.
///
/// Different threads may write and sync different parts. A sync that succeeds has made all earlier writes to all parts durable,
/// even those that a failed sync has lost.
#[derive(Debug, Clone)]
pub struct Kept {
    inner: Arc<Inner>,
    offset: u64,
    /// Whether this handle keeps checksums of the pages that it writes and reads.
    is_verified: bool,
}

#[derive(Debug)]
struct Inner {
    path: PathBuf,
    /// `None` on a simulated disk, where files are not moved.
    file: Option<File>,
    backend: Box<dyn StorageBackend>,
    /// The ranges that the database has locked. They are not released until the file is closed.
    locked: Mutex<HashSet<Range>>,
    /// Held during a sync, so that a failure is noted before the next sync begins.
    syncing: Mutex<()>,
    /// Locked during each write, so that repeated writes keep their order.
    pages: Mutex<Pages>,
    reserve: OnceLock<File>,
}

impl Inner {
    fn sync(&self) -> io::Result<()> {
        let _syncing = self.syncing.lock();
        let count = self.pages.lock().prepare_sync(&*self.backend)?;
        let synced = self.backend.sync_data().map_err(io::Error::from);
        let mut pages = self.pages.lock();
        if let Err(error) = &synced {
            self.release_reserve_after(error);
            pages.is_doubtful = true;
            // At once, because the next process would trust the page cache if this one were killed.
            let _ = pages.prepare_sync(&*self.backend);
        }
        synced.map(|()| pages.on_synced(count))
    }

    /// Makes a change, and repeats it if the disk is full and has a reserve.
    fn change(&self, change: impl Fn(&mut Pages) -> io::Result<()>) -> io::Result<()> {
        let mut pages = self.pages.lock();
        match change(&mut pages) {
            Err(error) if self.release_reserve_after(&error) => change(&mut pages),
            outcome => outcome,
        }
    }

    fn release_reserve_after(&self, error: &io::Error) -> bool {
        matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
            && self.reserve.get().is_some_and(|reserve| reserve.set_len(0).is_ok())
    }
}

/// Returns the absolute path of a file with symbolic links resolved, so that it does not depend on the current directory.
/// A link resolves to its target even if the target does not exist yet.
///
/// # Errors
/// Fails if the current directory cannot be determined.
pub fn place_of(path: &Path) -> io::Result<PathBuf> {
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
pub fn place_on(platform: &Platform, path: &Path) -> io::Result<PathBuf> {
    if platform.simulator().is_some() { std::path::absolute(path) } else { place_of(path) }
}

impl Kept {
    /// Opens the file that a path resolves to, on the disk of a node that may be simulated, and creates it first if it does not
    /// exist. In a new file, the database follows `prefix`.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn open_on(
        platform: &Platform,
        path: &Path,
        prefix: &[u8],
    ) -> Result<Self, super::Failure> {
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

    fn open_real(path: &Path, prefix: &[u8]) -> Result<Self, super::Failure> {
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
    pub fn open(path: &Path) -> Result<Self, DatabaseError> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        let backend = Box::new(FileBackend::new(file.try_clone()?));
        Ok(Self::new(path.to_owned(), Some(file), backend))
    }

    /// Returns a file whose contents are kept by `backend`, such as a test's model of a disk.
    pub fn with_backend(backend: impl StorageBackend) -> Self {
        Self::new(PathBuf::new(), None, Box::new(backend))
    }

    fn new(path: PathBuf, file: Option<File>, backend: Box<dyn StorageBackend>) -> Self {
        let (locked, syncing, pages, reserve) = Default::default();
        let inner = Arc::new(Inner { path, file, backend, locked, syncing, pages, reserve });
        Self { inner, offset: 0, is_verified: false }
    }

    /// Returns the handle for a database, whose reads fail if a page has changed on the disk.
    pub(super) fn verified(&self) -> Self {
        Self { is_verified: true, ..self.clone() }
    }

    /// Sets a file on the same volume that is emptied when the disk is full. Only the first call has an effect.
    pub fn set_reserve(&self, reserve: File) {
        let _ = self.inner.reserve.set(reserve);
    }

    /// Returns the same file without its first `bytes`. Locks still apply to the whole file.
    #[must_use]
    pub fn skip(&self, bytes: u64) -> Self {
        Self { offset: self.offset + bytes, ..self.clone() }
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
    pub fn is_in_place(&self) -> io::Result<Option<bool>> {
        let Some(file) = &self.inner.file else { return Ok(Some(true)) };
        match is_at(file, &self.inner.path) {
            Ok(is_same) => Ok(Some(is_same)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn verify(&self, at: u64, bytes: &[u8]) -> Result<(), BackendError> {
        if self.is_verified {
            self.inner.pages.lock().verify(at, bytes)?;
        }
        Ok(())
    }

    fn lock(
        &self,
        range: Range,
        lock: impl FnOnce() -> Result<bool, BackendError>,
    ) -> Result<bool, BackendError> {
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
fn is_at(file: &File, path: &Path) -> io::Result<bool> {
    use std::os::unix::fs::MetadataExt as _;
    let named = path.metadata()?;
    let open = file.metadata()?;
    Ok((named.dev(), named.ino()) == (open.dev(), open.ino()))
}

/// Rust opens files with `FILE_SHARE_DELETE`, so an open file can be renamed or replaced on Windows too.
#[cfg(windows)]
fn is_at(file: &File, path: &Path) -> io::Result<bool> {
    Ok(same_file::Handle::from_path(path)? == same_file::Handle::from_file(file.try_clone()?)?)
}

/// Other systems give files no identity.
#[cfg(not(any(unix, windows)))]
fn is_at(_: &File, path: &Path) -> io::Result<bool> {
    path.metadata().map(|_| true)
}

impl StorageBackend for Kept {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.inner.backend.len()?.saturating_sub(self.offset))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let at = self.offset.saturating_add(offset);
        self.inner.backend.read(at, out)?;
        self.verify(at, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let len = self.offset.saturating_add(len);
        Ok(self.inner.change(|pages| pages.set_len(&*self.inner.backend, len))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.inner.sync()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        if self.inner.pages.lock().unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.inner.sync()?;
        }
        let at = self.offset.saturating_add(offset);
        self.inner.change(|pages| pages.write(&*self.inner.backend, at, data))?;
        self.verify(at, data)
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.lock((start, end), || self.inner.backend.try_lock_range(start, end))
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.lock((start, end), || self.inner.backend.try_lock_shared_range(start, end))
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.lock((start, end), || self.inner.backend.lock_range(start, end).map(|()| true))
            .map(|_| ())
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        let lock = || self.inner.backend.lock_shared_range(start, end).map(|()| true);
        self.lock((start, end), lock).map(|_| ())
    }

    fn unlock_range(&self, _start: Bound<u64>, _end: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.inner.backend.query_lock_range(start, end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk;

    /// A file whose first sync fails. It logs the offsets of its writes, and `None` for each sync.
    #[derive(Debug, Clone, Default)]
    struct FailsOnce(Arc<Mutex<Vec<Option<u64>>>>);

    impl StorageBackend for FailsOnce {
        fn len(&self) -> Result<u64, BackendError> {
            Ok(u64::MAX)
        }
        fn read(&self, _offset: u64, _out: &mut [u8]) -> Result<(), BackendError> {
            Ok(())
        }
        fn set_len(&self, _len: u64) -> Result<(), BackendError> {
            Ok(())
        }
        fn sync_data(&self) -> Result<(), BackendError> {
            let is_first = !self.0.lock().contains(&None);
            self.0.lock().push(None);
            if is_first { Err(io::Error::from(ErrorKind::Other).into()) } else { Ok(()) }
        }
        fn write(&self, offset: u64, _data: &[u8]) -> Result<(), BackendError> {
            self.0.lock().push(Some(offset));
            Ok(())
        }
    }

    #[test]
    fn a_failed_sync_repeats_the_unsynced_writes_of_all_parts() {
        let backend = FailsOnce::default();
        let file = Kept::with_backend(backend.clone());
        for offset in [1, 2] {
            file.skip(offset).write(0, b"x").unwrap();
        }
        assert!(file.sync_data().is_err());
        file.sync_data().unwrap();
        assert_eq!(*backend.0.lock(), [Some(1), Some(2), None, Some(1), Some(2), None]);
        assert_eq!(file.inner.pages.lock().unsynced_bytes, 0);
    }

    #[test]
    fn a_long_series_of_writes_is_synced_on_the_way() {
        let file = Kept::with_backend(FailsOnce::default());
        let mebibyte = vec![0; 1 << 20];
        for _ in 0..UNSYNCED_BYTES_MAX >> 20 {
            file.write(0, &mebibyte).unwrap();
        }
        assert!(file.write(0, b"x").is_err(), "the write must report that its sync has failed");
    }

    #[test]
    fn a_dropped_file_is_unlocked_while_a_copy_of_its_descriptor_is_open() {
        let path = std::env::temp_dir().join(format!("starlings-kept-{}", std::process::id()));
        let opens = || disk::read(&Kept::open(&path).unwrap(), |_| Ok(())).is_ok();
        let file = Kept::open_real(&path, &[]).unwrap();
        disk::close(disk::open(&file).unwrap());
        let _inherited = file.inner.file.as_ref().unwrap().try_clone().unwrap();
        let opens_while_kept = opens();
        drop(file);
        let opens_afterwards = opens();
        fs::remove_file(&path).unwrap();
        assert!(!opens_while_kept && opens_afterwards);
    }
}
