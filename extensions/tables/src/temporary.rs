//! A file that is written under a temporary name, so that its final name never refers to an incomplete file.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The temporary name of a new file. Dropping it removes that name.
#[derive(Debug)]
pub(crate) struct Temporary {
    path: PathBuf,
    target: PathBuf,
}

/// Removes a temporary name when it is dropped.
///
/// A future holds it while a blocking thread has the [`Temporary`], because a process that drops the future and exits does
/// not wait for that thread.
#[derive(Debug)]
pub(crate) struct CancelGuard(PathBuf);

impl Temporary {
    /// Creates an empty file in the folder of `target`, which must be an absolute path. Only its owner can read it.
    pub(crate) fn create(target: PathBuf, random: u64) -> io::Result<(Self, File)> {
        Self::create_at(
            target.with_added_extension(format!("{:08x}.partial", random >> 32)),
            target,
        )
    }

    /// Like [`Temporary::create`], for the holder of the target's lock. The name is always the same, so that a file that
    /// a killed process has left is removed.
    #[cfg(feature = "durable")]
    pub(crate) fn create_exclusively(target: PathBuf) -> io::Result<(Self, File)> {
        let path = target.with_added_extension("partial");
        let _ = fs::remove_file(&path);
        Self::create_at(path, target)
    }

    fn create_at(path: PathBuf, target: PathBuf) -> io::Result<(Self, File)> {
        let mut options = OpenOptions::new();
        options.write(true).create_new(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = options.open(&path)?;
        Ok((Self { path, target }, file))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn target(&self) -> &Path {
        &self.target
    }

    pub(crate) fn cancel_guard(&self) -> CancelGuard {
        CancelGuard(self.path.clone())
    }

    /// Gives the file its final name, in place of any file that has that name.
    pub(crate) fn replace_target(self) -> io::Result<()> {
        fs::rename(&self.path, &self.target)?;
        self.sync_folder()
    }

    /// Gives the file its final name, or fails with `AlreadyExists`.
    #[cfg(feature = "durable")]
    pub(crate) fn create_target(self) -> io::Result<()> {
        match fs::hard_link(&self.path, &self.target) {
            Ok(()) => self.sync_folder(),
            Err(_) if self.target.try_exists()? => Err(ErrorKind::AlreadyExists.into()),
            // Not every file system has hard links.
            Err(_) => self.replace_target(),
        }
    }

    /// Removes the temporary name, and makes the final name survive a power failure.
    fn sync_folder(self) -> io::Result<()> {
        let target = self.target.clone();
        drop(self);
        sync_folder_of(&target).map_err(|why| {
            io::Error::other(format!(
                "the new file is complete, but its folder cannot be synced: {why}"
            ))
        })
    }
}

/// Makes the name of a file survive a power failure. Not every system can open or sync a folder, which is no error.
pub(crate) fn sync_folder_of(path: &Path) -> io::Result<()> {
    let Some(Ok(folder)) = path.parent().map(File::open) else { return Ok(()) };
    match folder.sync_all() {
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => {
            Ok(())
        }
        synced => synced,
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
