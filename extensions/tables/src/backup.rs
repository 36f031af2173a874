//! Online backups: a snapshot of all tables in a file of its own format.
//!
//! A backup is made from an immutable view, so it neither copies the rows in memory nor makes writers wait. A file gets its
//! final name only once it is complete and has been read back.
//!
//! | module | holds |
//! |---|---|
//! | `format` | the bytes of a backup, and their verification |
//! | `writer` | writing them to a file |
//! | `remote` | fetching them from another node |
//! | `restore` | making a tables file of them |

mod format;
#[cfg(all(starlings_fuzz, feature = "durable"))]
pub(crate) mod fuzzing;
mod remote;
#[cfg(feature = "durable")]
mod restore;
mod writer;

use std::io;
use std::path::Path;
use std::sync::Arc;

use starlings_runtime::internal::services::{NodeForServices, Platform};

use crate::error::TableError;
use crate::proto::{State, View};
use crate::service::Tables;
use format::Encoder;
pub use remote::RemoteBackupError;
pub(crate) use remote::on_question;
use writer::BackupWriter;

/// What a backup contains.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupSummary {
    /// The version of the snapshot. The backup has every write up to this version, and no later one.
    pub version: u64,
    /// The number of the program's tables that have rows.
    pub tables: u64,
    /// The number of rows in those tables, not counting their indexes.
    pub rows: u64,
    /// The number of saved states of actors.
    pub saved_states: u64,
    /// The size of the file.
    pub bytes: u64,
}

/// Why a backup cannot be written or read. It is the `why` of [`TableError::Backup`].
#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("the path is not a regular file")]
    NotRegular,
    #[error("the file is empty")]
    Empty,
    #[error("the file is not a Starlings backup")]
    Foreign,
    #[error(
        "the file has format {0}, but this build reads only formats up to {max}: use a newer release",
        max = format::FORMAT
    )]
    LaterFormat(u32),
    #[error("the file is truncated or damaged: it ends before its checksum")]
    Truncated,
    #[error("the file is damaged: {0}")]
    Damaged(&'static str),
    #[error(
        "the path already exists and is not a Starlings backup, so it was not replaced: choose another path"
    )]
    Occupied,
    #[error(
        "the path already has a backup of another Raft group, so it was not replaced: check that this node has the cluster's rows, and use a new path"
    )]
    OtherFamily,
    #[error(
        "the path already has a backup of a later version, so it was not replaced: check that this node has not started from an old file, and use a new path"
    )]
    LaterVersion,
}

impl Tables {
    /// Writes a backup of all tables, their indexes and the saved states of actors to a file, while the node keeps running.
    ///
    /// The backup is one consistent snapshot, with every write that any node acknowledged before this call. It has no
    /// locks and no strong names. Writers do not wait for it. Any node with a replica can make one, even if its tables are
    /// only in memory; `TablesConfig::restore` restores it. A node whose disk is full can make one too, and so can a sole
    /// voter whose file is damaged or cannot be written.
    ///
    /// The file is written under a temporary name, synced and verified, and only then replaces an earlier backup at `path`.
    /// That backup must be of the same Raft group, or of one from which it was reformed, so that a cluster that has lost
    /// its rows cannot overwrite their last copy. On Unix, only its owner can read the file.
    ///
    /// Nor is a backup with later writes or of a newer format replaced, although a cluster that started from old files can
    /// replace one once it has committed more writes. Use a new path after a restore. The disk needs room for both files,
    /// and a killed process leaves one whose name ends in `.partial`, which you can delete.
    ///
    /// Rows that are replaced meanwhile stay in memory until the backup ends. The file is neither compressed nor encrypted,
    /// and anyone with the cookie can fetch a backup. There is no point-in-time recovery between backups.
    ///
    /// ```
    /// # async fn f(tables: &starlings_tables::Tables) -> Result<(), starlings_tables::TableError> {
    /// let summary = tables.backup("shop.backup").await?;
    /// println!("{} rows at version {}", summary.rows, summary.version);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `Backup` if the file cannot be written, or if `path` is a file other than a backup of this Raft group. `NoQuorum`
    /// after 5 s, `NoReplica`, `Halted`, `Storage` or `Closed`. No partial file is left, and an earlier backup is kept.
    ///
    /// # Cancel safety
    /// Dropping the future removes the temporary file. A backup that has been read back may still get its name.
    #[doc(alias("snapshot", "dump", "export"))]
    pub async fn backup(&self, path: impl AsRef<Path>) -> Result<BackupSummary, TableError> {
        let mut encoder = self.encoder(self.fresh_view().await)?;
        let platform = self.node().platform();
        let path = path.as_ref();
        let (mut writer, _guard) = BackupWriter::create(platform, path).await?;
        loop {
            let step = move || {
                let Some(chunk) = encoder.next() else { return Ok((writer, None)) };
                writer.append(&chunk)?;
                Ok((writer, Some(encoder)))
            };
            match blocking(platform, path, step).await? {
                (finished, None) => return blocking(platform, path, || finished.finish()).await,
                (unfinished, Some(rest)) => (writer, encoder) = (unfinished, rest),
            }
        }
    }

    /// Takes the outcome of a fresh read. The only voter needs none while it cannot save.
    fn encoder(&self, fresh: Result<Arc<View>, TableError>) -> Result<Encoder, TableError> {
        let view = match fresh {
            Err(it @ TableError::Storage { .. }) => self.driver().read(State::saved_view).ok_or(it),
            fresh => fresh,
        }?;
        let voters = self.driver().read(|it| it.list().iter().map(ToString::to_string).collect());
        Ok(Encoder::new(&view, voters))
    }
}

/// Reads a whole backup, verifies its checksum, and returns what it contains. Use it to check a copy of a backup; it needs
/// no node.
///
/// # Errors
/// `Backup` if the file cannot be read, or is empty, truncated, altered, not a backup, or of a newer format.
///
/// # Panics
/// Outside of a tokio runtime.
pub async fn verify_backup(path: impl AsRef<Path>) -> Result<BackupSummary, TableError> {
    let file = path.as_ref().to_owned();
    let verify = move || format::verify(&file).map(|contents| contents.summary);
    blocking(&Platform::current(), path.as_ref(), verify).await
}

/// Works on the backup at `path` on a blocking thread.
async fn blocking<T: Send + 'static>(
    platform: &Platform,
    path: &Path,
    work: impl FnOnce() -> Result<T, Fault> + Send + 'static,
) -> Result<T, TableError> {
    let done = platform.spawn_blocking(work).await;
    done.map_err(|error| backup_error(path, error))?.map_err(|fault| backup_error(path, fault))
}

fn backup_error(path: &Path, why: impl ToString) -> TableError {
    TableError::Backup { path: path.to_owned(), why: why.to_string() }
}

#[cfg(test)]
mod tests;
