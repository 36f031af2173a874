//! The files of services: `redb` databases that one process has at a time.
//!
//! A file is made under another name, and gets its own once it is whole. It is first read without a change to it, so
//! that a damaged one stays as it is.

mod kept;
mod simulated;
mod trial;

use std::fs::{self, File, OpenOptions};
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

pub use kept::{Kept, place_of, place_on};
use redb::backends::FileBackend;
use redb::{Builder, Database, DatabaseError, StorageBackend};
use trial::Trial;

/// Memory for pages of one file. Bytes. 16 MiB: what it holds is in memory anyway, so this only has to hold the upper
/// pages of the tree, and what one save changes.
const PAGES_BYTES_MAX: usize = 16 << 20;

/// Why a file cannot be used, for people.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Why a file is not used.
#[derive(Debug)]
pub enum Refusal {
    /// It is whole, but not for this use or this build, or it cannot be reached.
    Unfit(Failure),
    /// It is not as it was written.
    Damaged(Failure),
}

impl<E: std::error::Error + Send + Sync + 'static> From<E> for Refusal {
    fn from(error: E) -> Self {
        Self::Damaged(error.into())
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

/// The database has panicked, which it does at some damages.
#[derive(Debug, thiserror::Error)]
#[error("the storage engine panicked on the file's contents, which are probably corrupt")]
pub struct Panicked;

fn builder() -> Builder {
    let mut builder = Builder::new();
    builder.set_cache_size(PAGES_BYTES_MAX);
    builder
}

/// Checks all of a file, and reads it, without a change to it.
///
/// # Errors
/// It is damaged, or open elsewhere; or that of `read`.
pub fn read<T>(
    file: &Kept,
    read: impl FnOnce(&Database) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    glance(file, |database| match database.check_integrity()? {
        true => read(database),
        false => Err(Refusal::Damaged("the database's integrity check failed".into())),
    })
}

/// As [`read`], without the check.
///
/// # Errors
/// As there.
pub fn glance<T>(
    file: &Kept,
    read: impl FnOnce(&mut Database) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let mut database = caught(|| try_out(file))?;
    let read = caught(|| read(&mut database));
    // Closed apart: a panic while another one is handled would end the process.
    close(database);
    read
}

/// Opens a file for writing.
///
/// # Errors
/// Those of the database.
pub fn open(file: &Kept) -> Result<Database, Failure> {
    caught(|| Ok(builder().create_with_backend(file.clone())?))
}

/// Closes a database. After a failure, that may panic.
pub fn close(database: Database) {
    let _ = caught::<_, Panicked>(|| {
        drop(database);
        Ok(())
    });
}

/// Runs something on a database.
///
/// # Errors
/// Its own, or that the database has panicked.
pub fn caught<T, E: From<Panicked>>(act: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    catch_unwind(AssertUnwindSafe(act)).unwrap_or_else(|_| Err(Panicked.into()))
}

/// Makes a file without entries. Nobody sees it before it is whole.
///
/// # Errors
/// Those of the system.
pub fn make(path: &Path) -> Result<(), Failure> {
    let mut new = path.as_os_str().to_owned();
    new.push(format!(".{}.new", std::process::id()));
    let new = PathBuf::from(new);
    // An earlier process with this number may have left it.
    let _ = fs::remove_file(&new);
    let made = build(&new).and_then(|()| match fs::hard_link(&new, path) {
        // Another node was quicker: then it has the file.
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        // Not every file system has links.
        Err(_) => Ok(fs::rename(&new, path)?),
        Ok(()) => Ok(()),
    });
    let _ = fs::remove_file(&new);
    // The name has to outlive a loss of power too. Not every system can do this for folders.
    if let Some(folder) = path.parent() {
        let _ = File::open(folder).and_then(|folder| folder.sync_all());
    }
    made
}

fn build(path: &Path) -> Result<(), Failure> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    format(FileBackend::new(options.open(path)?)?)
}

/// Writes a database without entries to an empty file.
fn format(file: impl StorageBackend) -> Result<(), Failure> {
    let database = builder().create_with_backend(file)?;
    Ok(database.begin_write()?.commit()?)
}

/// Opens the database of a file without a change to it.
fn try_out(file: &Kept) -> Result<Database, Refusal> {
    if file.len()? == 0 {
        return Err(Refusal::Damaged("the file is empty".into()));
    }
    builder().create_with_backend(Trial::new(file.clone())?).map_err(refusal)
}

fn refusal(error: DatabaseError) -> Refusal {
    if matches!(error, DatabaseError::DatabaseAlreadyOpen) {
        return Refusal::Unfit("the file is already open in another process, node or cache".into());
    }
    Refusal::Damaged(error.into())
}
