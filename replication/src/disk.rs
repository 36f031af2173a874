//! The files that services store their data in: `redb` databases, each open in one process at a time.
//!
//! A new file is created under a temporary name, and gets its final name once it is complete. An existing file is first
//! read without modifying it, so that a damaged file stays as it was found.

mod copy_on_write;
mod kept;
mod pages;
mod simulated;

use std::fs::{self, File, OpenOptions};
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use copy_on_write::CopyOnWrite;
pub use kept::{Kept, place_of, place_on};
use pages::PAGE_BYTES;
use redb::{Builder, Database, DatabaseError, StorageBackend as _};

/// The size of one file's page cache, in bytes. The file's contents are in memory anyway, so 16 MiB only has to hold the
/// upper pages of the tree and the pages that one save changes.
const PAGES_BYTES_MAX: usize = 16 << 20;

/// A human-readable reason why a file cannot be used.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Why a file was rejected.
#[derive(Debug)]
pub enum Refusal {
    /// The file is intact but has another purpose or comes from an incompatible build, or it cannot be accessed.
    Unfit(Failure),
    /// The file is corrupt.
    Damaged(Failure),
}

impl<E: std::error::Error + Send + Sync + 'static> From<E> for Refusal {
    fn from(error: E) -> Self {
        // The errors of redb do not expose their sources, but they quote those of the operating system.
        let is_of_system = error.to_string().contains("(os error ");
        if is_of_system { Self::Unfit(error.into()) } else { Self::Damaged(error.into()) }
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Unfit(why) => why,
            Refusal::Damaged(why) => format!(
                "the file is damaged ({why}): move it away or restore a backup, then try again"
            )
            .into(),
        }
    }
}

/// The database panicked, which some kinds of corruption cause.
#[derive(Debug, thiserror::Error)]
#[error("the storage engine panicked on the file's contents, which are probably corrupt")]
pub struct Panicked;

fn builder() -> Builder {
    let mut builder = Builder::new();
    builder.set_cache_size(PAGES_BYTES_MAX);
    builder
}

/// Checks the integrity of a whole file and then reads it, without modifying it.
///
/// # Errors
/// Fails if the file is damaged or open elsewhere, or if `read` fails.
pub fn read<T>(
    file: &Kept,
    read: impl FnOnce(&Database) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    glance(file, |database| match database.check_integrity()? {
        true => read(database),
        false => Err(Refusal::Damaged("the database's integrity check failed".into())),
    })
}

/// Like [`read`], but without the integrity check.
///
/// # Errors
/// The same as for [`read`].
pub fn glance<T>(
    file: &Kept,
    read: impl FnOnce(&mut Database) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let mut database = caught(|| open_unmodified(file))?;
    let read = caught(|| read(&mut database));
    // Closed in a separate step: a second panic during unwinding would abort the process.
    close(database);
    read
}

/// Opens a file for writing.
///
/// # Errors
/// Any error of the database.
pub fn open(file: &Kept) -> Result<Database, Failure> {
    caught(|| Ok(builder().create_with_backend(file.verified())?))
}

/// Closes a database, and ignores the panic that closing may cause after a failure.
pub fn close(database: Database) {
    let _ = caught::<_, Panicked>(|| {
        drop(database);
        Ok(())
    });
}

/// Runs an operation on a database, and turns a panic into an error.
///
/// # Errors
/// The operation's own error, or [`Panicked`].
pub fn caught<T, E: From<Panicked>>(act: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    catch_unwind(AssertUnwindSafe(act)).unwrap_or_else(|_| Err(Panicked.into()))
}

/// Creates an empty database file. The file appears at `path` only once it is complete.
///
/// # Errors
/// Any I/O error.
pub fn make(path: &Path) -> Result<(), Failure> {
    make_with_prefix(path, &[])
}

fn make_with_prefix(path: &Path, prefix: &[u8]) -> Result<(), Failure> {
    let mut new = path.as_os_str().to_owned();
    new.push(format!(".{}.new", std::process::id()));
    let new = PathBuf::from(new);
    // An earlier process with the same id may have left this file behind.
    let _ = fs::remove_file(&new);
    let made = build(&new, prefix).and_then(|()| match fs::hard_link(&new, path) {
        // Another node created the file first, so its file is kept.
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        // Not every file system has hard links.
        Err(_) => Ok(fs::rename(&new, path)?),
        Ok(()) => Ok(()),
    });
    let _ = fs::remove_file(&new);
    // The directory entry must survive a power failure too. Not every system can sync a directory.
    if let Some(folder) = path.parent() {
        let _ = File::open(folder).and_then(|folder| folder.sync_all());
    }
    made
}

fn build(path: &Path, prefix: &[u8]) -> Result<(), Failure> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.open(path)?;
    format(&Kept::open(path)?, prefix)
}

/// Writes the bytes that precede the database of an empty file.
///
/// # Errors
/// Any I/O error.
pub fn write_prefix(file: &Kept, prefix: &[u8]) -> Result<(), Failure> {
    // After one large write, Linux caches the prefix in large pages, and counts a whole one as written for each small save.
    for (offset, page) in (0..).step_by(PAGE_BYTES).zip(prefix.chunks(PAGE_BYTES)) {
        file.write(offset, page)?;
    }
    Ok(())
}

/// Writes `prefix` and a database without entries to an empty file.
fn format(file: &Kept, prefix: &[u8]) -> Result<(), Failure> {
    write_prefix(file, prefix)?;
    let database = builder().create_with_backend(file.skip(prefix.len() as u64))?;
    Ok(database.begin_write()?.commit()?)
}

/// Opens the database in a file without modifying the file.
fn open_unmodified(file: &Kept) -> Result<Database, Refusal> {
    if file.len()? == 0 {
        return Err(Refusal::Damaged("the file is empty or truncated".into()));
    }
    builder().create_with_backend(CopyOnWrite::new(file.verified())?).map_err(refusal)
}

fn refusal(error: DatabaseError) -> Refusal {
    if matches!(error, DatabaseError::DatabaseAlreadyOpen) {
        return Refusal::Unfit("the file is already open in another process, node or cache".into());
    }
    error.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_the_system_cannot_read_is_not_called_damaged() {
        let error = || std::io::Error::from_raw_os_error(5);
        assert!(matches!(Refusal::from(error()), Refusal::Unfit(_)));
        assert!(matches!(refusal(error().into()), Refusal::Unfit(_)));
    }
}
