//! Space that is set aside for the way out of a full disk: a file without contents, beside the tables file.
//!
//! A write that finds the disk full empties the reserve, and is repeated. The disk then counts as full until the reserve fits
//! again. Meanwhile the node refuses writes that add data, so the freed space remains for the writes that are already
//! under way, for removals and for restarts. An empty reserve is the only record of this, so it outlasts a restart.
//!
//! A quota would need a setting, and would not help when other files fill the volume. The reserve is a file of its own,
//! so the format of the tables file is unchanged, and earlier releases ignore it. Writes are refused where they are
//! submitted, because refusing them in the log would need a new outcome on all replicas. One full follower does not
//! stop a quorum that has room, so that follower uses up its reserve and then waits, as after any failed save.

use std::fs::File;
use std::io;
use std::path::Path;

use starlings_replication::disk::Kept;

use crate::proto::rows::Rows;

/// The reserve is as large as the rows, within these limits, and takes at most a third of the volume. 8 MiB hold both
/// write-ahead logs twice, as entries and as rows, and 64 MiB do the same for the write queues of two nodes.
const BYTES_MIN: u64 = 8 << 20;
const BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, Default)]
pub(super) struct Reserve {
    /// `None` on a simulated disk, on systems other than Linux, and if [`open`] fails.
    file: Option<File>,
    /// How much more free space an empty reserve needs. The disk counts as full unless this is 0.
    pub(super) missing_bytes: u64,
}

impl Reserve {
    pub(super) fn beside(tables_file: &Kept) -> Self {
        let file = open(tables_file.path());
        file.iter().flat_map(File::try_clone).for_each(|it| tables_file.set_reserve(it));
        Self { file, missing_bytes: 0 }
    }

    /// Allocates the reserve for these rows if it fits, and returns whether the disk counts as full. A file system that cannot
    /// allocate space has no reserve.
    pub(super) fn refill(&mut self, rows: &Rows) -> bool {
        let wanted = super::space::row_bytes(rows).next_power_of_two().clamp(BYTES_MIN, BYTES_MAX);
        self.missing_bytes = self.file.as_ref().map_or(0, |it| allocate(it, wanted).unwrap_or(0));
        self.missing_bytes > 0
    }
}

/// Opens or creates the reserve. Returns `None` for a file that has contents, which must not be emptied, and for one on another
/// volume, as beside a tables file that is mounted on its own.
#[cfg(target_os = "linux")]
fn open(tables_file: &Path) -> Option<File> {
    use std::os::unix::fs::{FileExt as _, MetadataExt as _};
    let (path, mut start) = (tables_file.with_added_extension("reserve"), [0; 4096]);
    // Where a file system lacks `fallocate`, the C library emulates it by reading and writing.
    let file =
        File::options().read(true).write(true).create(true).truncate(false).open(path).ok()?;
    file.read_at(&mut start, 0).ok()?;
    let is_beside = file.metadata().ok()?.dev() == tables_file.metadata().ok()?.dev();
    (is_beside && start == [0; 4096]).then_some(file)
}

#[cfg(not(target_os = "linux"))]
const fn open(_: &Path) -> Option<File> {
    None
}

/// Returns [`Reserve::missing_bytes`].
#[cfg(target_os = "linux")]
fn allocate(file: &File, wanted: u64) -> io::Result<u64> {
    use nix::errno::Errno;
    let (stat, volume) = (nix::sys::stat::fstat(file)?, nix::sys::statvfs::fstatvfs(file)?);
    let bytes = |blocks| (u128::from(blocks) * u128::from(volume.fragment_size())) as u64;
    // A copy of the reserve may be sparse.
    let held = u64::try_from(stat.st_size.min(stat.st_blocks.saturating_mul(512))).unwrap_or(0);
    let wanted = wanted.min(bytes(volume.blocks()) / 3);
    // Root may also use the blocks that ext4 keeps from other users. Trying instead would fill the volume for a moment each second.
    let free = if stat.st_uid == 0 { volume.blocks_free() } else { volume.blocks_available() };
    let mut missing = wanted.saturating_sub(held + bytes(free));
    if held < wanted
        && missing == 0
        && let Err(error) = nix::fcntl::posix_fallocate(file, 0, wanted.try_into().unwrap_or(0))
    {
        file.set_len(held)?;
        missing = if matches!(error, Errno::ENOSPC | Errno::EDQUOT) { wanted } else { 0 };
    }
    Ok(if held == 0 { missing } else { 0 })
}

#[cfg(not(target_os = "linux"))]
fn allocate(_: &File, _: u64) -> io::Result<u64> {
    Err(io::ErrorKind::Unsupported.into())
}
