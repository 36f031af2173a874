//! A place for the files of one measurement.

use std::io;
use std::path::{Path, PathBuf};

/// A folder that is removed when this value is dropped. It is next to the program, because the system's temporary folder
/// may be in memory.
pub struct Folder(PathBuf);

impl Folder {
    pub fn create() -> io::Result<Self> {
        let name = format!("tables-{}", std::process::id());
        let path = std::env::current_exe()?.with_file_name(name);
        std::fs::create_dir(&path)?;
        Ok(Self(path))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
