//! An open file. It stays open and locked from the first read until it is dropped, however often its database is
//! reopened, so that no other process or service can write to it in between.

use std::collections::HashSet;
use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Result};
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use redb::backends::FileBackend;
use redb::{BackendError, DatabaseError, StorageBackend};
use starlings_runtime::service::Platform;

use super::simulated;

/// The maximum number of symbolic links that are followed to reach the file.
const LINKS_MAX: usize = 40;

type Range = (Bound<u64>, Bound<u64>);
type LockResult<T> = std::result::Result<T, BackendError>;

/// An open file.
#[derive(Debug, Clone)]
pub struct Kept(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    path: PathBuf,
    /// `None` on a simulated disk, where files are not moved.
    file: Option<File>,
    backend: Box<dyn StorageBackend>,
    /// The ranges that the database has locked. They are not released until the file is closed.
    locked: Mutex<HashSet<Range>>,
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
        let path = place_of(path)?;
        if !path.try_exists()? {
            super::make(&path)?;
        }
        Ok(Self::open(&path)?)
    }

    /// Like [`Kept::open_or_make`], on the disk of a node that may be simulated.
    ///
    /// # Errors
    /// Any I/O error.
    #[doc(hidden)]
    pub fn open_on(platform: &Platform, path: &Path) -> std::result::Result<Self, super::Failure> {
        let Some(simulator) = platform.simulator() else { return Self::open_or_make(path) };
        let path = place_on(platform, path)?;
        let backend = Box::new(simulated::open_or_make(simulator, &path)?);
        Ok(Self(Arc::new(Inner { path, file: None, backend, locked: Mutex::default() })))
    }

    /// Opens a file.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn open(path: &Path) -> std::result::Result<Self, DatabaseError> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        let backend = Box::new(FileBackend::new(file.try_clone()?)?);
        let locked = Mutex::default();
        Ok(Self(Arc::new(Inner { path: path.to_owned(), file: Some(file), backend, locked })))
    }

    /// The path at which the file was opened.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0.path
    }

    /// Returns whether the path still refers to this file, or `None` if there is no file at the path.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn is_in_place(&self) -> Result<Option<bool>> {
        let Some(file) = &self.0.file else { return Ok(Some(true)) };
        match is_at(file, &self.0.path) {
            Ok(is_same) => Ok(Some(is_same)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn lock(&self, range: Range, lock: impl FnOnce() -> LockResult<bool>) -> LockResult<bool> {
        let mut locked = self.0.locked.lock();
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
        self.0.backend.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<()> {
        self.0.backend.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<()> {
        self.0.backend.set_len(len)
    }

    fn sync_data(&self) -> Result<()> {
        self.0.backend.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.0.backend.write(offset, data)
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<bool> {
        self.lock((start, end), || self.0.backend.try_lock_range(start, end))
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<bool> {
        self.lock((start, end), || self.0.backend.try_lock_shared_range(start, end))
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<()> {
        self.lock((start, end), || self.0.backend.lock_range(start, end).map(|()| true)).map(|_| ())
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<()> {
        let lock = || self.0.backend.lock_shared_range(start, end).map(|()| true);
        self.lock((start, end), lock).map(|_| ())
    }

    fn unlock_range(&self, _start: Bound<u64>, _end: Bound<u64>) -> LockResult<()> {
        Ok(())
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> LockResult<bool> {
        self.0.backend.query_lock_range(start, end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disc;

    #[test]
    fn a_dropped_file_is_unlocked_while_a_copy_of_its_descriptor_is_open() {
        let path = std::env::temp_dir().join(format!("starlings-kept-{}", std::process::id()));
        let opens = || disc::read(&Kept::open(&path).unwrap(), |_| Ok(())).is_ok();
        let file = Kept::open_or_make(&path).unwrap();
        disc::close(disc::open(&file).unwrap());
        let _inherited = file.0.file.as_ref().unwrap().try_clone().unwrap();
        let opens_while_kept = opens();
        drop(file);
        let opens_afterwards = opens();
        fs::remove_file(&path).unwrap();
        assert!(!opens_while_kept && opens_afterwards);
    }
}
