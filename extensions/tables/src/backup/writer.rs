//! Writes the bytes of a backup to a file, which replaces an earlier backup only once it has been read back.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::Path;

use starlings_runtime::internal::services::Platform;

use super::format::{Contents, Decoder};
use super::{BackupSummary, Fault, blocking, format};
use crate::error::TableError;
use crate::temporary::{CancelGuard, Temporary};

/// Most bytes that are written between two syncs. A save of the tables on the same disk may have to wait for all unsynced
/// bytes, and a disk writes 4 MiB in some tens of milliseconds.
const UNSYNCED_BYTES_MAX: usize = 4 << 20;

/// A backup that is being written. Dropping it removes the file. Its methods block, except for `create`.
#[derive(Debug)]
pub(super) struct BackupWriter {
    pub(super) file: File,
    temporary: Temporary,
    unsynced_bytes: usize,
}

impl BackupWriter {
    /// The caller keeps the guard in its future until the backup is finished.
    pub(super) async fn create(
        platform: &Platform,
        path: &Path,
    ) -> Result<(Self, CancelGuard), TableError> {
        let (target, random) = (path.to_owned(), platform.random());
        let create = move || {
            // A symbolic link stays in place, and the backup that it refers to is replaced.
            let target = fs::canonicalize(&target).or_else(|_| std::path::absolute(&target))?;
            check_replaceable(&target)?;
            let (temporary, file) = Temporary::create(target, random)?;
            let guard = temporary.cancel_guard();
            Ok((Self { file, temporary, unsynced_bytes: 0 }, guard))
        };
        blocking(platform, path, create).await
    }

    pub(super) fn append(&mut self, chunk: &[u8]) -> Result<(), Fault> {
        self.file.write_all(chunk)?;
        self.unsynced_bytes += chunk.len();
        if self.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.file.sync_data()?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Result<BackupSummary, Fault> {
        let Self { file, temporary, .. } = self;
        file.sync_all()?;
        drop(file);
        let Contents { header, summary } = format::verify(temporary.path())?;
        // Another file may have taken the name while the backup was written.
        check_replaceable(temporary.target())?;
        check_superseded(temporary.target(), &header)?;
        temporary.replace_target()?;
        Ok(summary)
    }
}

/// Succeeds if nothing has this path, or a backup has it, even a damaged one.
fn check_replaceable(path: &Path) -> Result<(), Fault> {
    if fs::symlink_metadata(path).is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        return Ok(());
    }
    match format::open(path).and_then(|mut file| format::read_magic(&mut file)) {
        Err(Fault::NotRegular | Fault::Empty | Fault::Foreign | Fault::Truncated) => {
            Err(Fault::Occupied)
        }
        checked => checked,
    }
}

/// Fails if the path has a backup that may hold writes which the new backup has never seen.
fn check_superseded(path: &Path, new: &format::Header) -> Result<(), Fault> {
    match format::open(path).and_then(Decoder::new) {
        Ok(old) if old.header().group.family != new.group.family => Err(Fault::OtherFamily),
        Ok(old) if old.header().group.began > new.group.began || old.header().index > new.index => {
            Err(Fault::LaterVersion)
        }
        Err(Fault::Io(error)) if error.kind() == ErrorKind::NotFound => Ok(()),
        // A backup with a damaged header cannot be restored.
        Ok(_) | Err(Fault::Truncated | Fault::Damaged(_)) => Ok(()),
        Err(fault) => Err(fault),
    }
}
