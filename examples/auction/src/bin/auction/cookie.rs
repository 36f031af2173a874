//! The secret with which the nodes authenticate each other.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

/// Returns the cluster's secret. The first node to start creates it, in a file that only this user can read.
pub fn read_or_create(folder: &Path) -> io::Result<Vec<u8>> {
    fs::create_dir_all(folder)?;
    let (path, mut new) = (folder.join("cookie"), tempfile::NamedTempFile::new_in(folder)?);
    write!(new, "{:032x}", rand::random::<u128>())?;
    match new.persist_noclobber(&path) {
        Err(failed) if failed.error.kind() != io::ErrorKind::AlreadyExists => Err(failed.error),
        _ => fs::read(path),
    }
}
