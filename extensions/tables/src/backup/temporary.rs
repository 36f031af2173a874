//! A file that is written under a temporary name, so that its final name never refers to an incomplete file.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The temporary name of a new file. Dropping it removes that name.
#[derive(Debug)]
pub(super) struct Temporary {
    path: PathBuf,
    target: PathBuf,
}

/// Removes a temporary name when it is dropped.
///
/// A future holds it while a blocking thread has the [`Temporary`], because a process that drops the future and exits does
/// not wait for that thread.
#[derive(Debug)]
pub(super) struct CancelGuard(PathBuf);

impl Temporary {
    /// Creates an empty file in the folder of `target`, which must be an absolute path. Only its owner can read it.
    pub(super) fn create(target: PathBuf, random: u64) -> io::Result<(Self, File)> {
        let mut path = target.clone().into_os_string();
        path.push(format!(".{:08x}.partial", random >> 32));
        let mut options = OpenOptions::new();
        options.write(true).create_new(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = options.open(&path)?;
        Ok((Self { path: path.into(), target }, file))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn target(&self) -> &Path {
        &self.target
    }

    pub(super) fn cancel_guard(&self) -> CancelGuard {
        CancelGuard(self.path.clone())
    }

    /// Gives the file its final name, in place of any file that has that name.
    pub(super) fn replace_target(self) -> io::Result<()> {
        fs::rename(&self.path, &self.target)?;
        self.sync_folder()
    }

    /// Gives the file its final name, or fails with `AlreadyExists`.
    #[cfg(feature = "durable")]
    pub(super) fn create_target(self) -> io::Result<()> {
        match fs::hard_link(&self.path, &self.target) {
            Ok(()) => self.sync_folder(),
            Err(_) if self.target.try_exists()? => Err(ErrorKind::AlreadyExists.into()),
            // Not every file system has hard links.
            Err(_) => self.replace_target(),
        }
    }

    /// Removes the temporary name, and makes the final name survive a power failure.
    fn sync_folder(self) -> io::Result<()> {
        let folder = self.target.parent().map(File::open);
        drop(self);
        // Not every system can open or sync a folder.
        let Some(Ok(folder)) = folder else { return Ok(()) };
        match folder.sync_all() {
            Err(it) if !matches!(it.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => {
                let why =
                    format!("the new file is complete, but its folder cannot be synced: {it}");
                Err(io::Error::other(why))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

impl Drop for CancelGuard {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}
