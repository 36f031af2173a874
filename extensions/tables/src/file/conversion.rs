//! Converts a file of an earlier [layout](super::layout) when it opens.
//!
//! The converted file is written beside the old one, and takes its name only once it is durable and has been read back.
//! The old file is never written to. So after a failure or a kill, the name refers to one of two complete files.
//!
//! Both files stay locked until the new name is durable. No other process can therefore convert the same file, or save
//! to a file that a loss of power would take away again.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use redb::DatabaseError;
use starlings_replication::disk::{Failure, Kept};
use starlings_runtime::NodeId;

use super::database::{self, About, StoredRows};
use super::wal::{Changes, Seed};
use crate::proto::Saved;
use crate::proto::rows::Rows;
use crate::temporary::Temporary;

/// Replaces `old`, which is locked and has the contents `saved`. `open` opens the new file.
pub(super) fn convert(
    old: &Kept,
    node: &NodeId,
    saved: Option<&Saved>,
    open: impl FnOnce(&Path) -> Result<Kept, DatabaseError>,
) -> Result<(), Failure> {
    // Another process may have converted the file between the moments at which this one opened it and locked it.
    super::check_in_place(old)?;
    let (temporary, file) = Temporary::create_exclusively(old.path().to_owned())?;
    copy_access(&fs::metadata(old.path())?, &file)?;

    let new = open(temporary.path())?;
    write(&new, node, saved)?;
    file.sync_all()?;
    Ok(temporary.replace_target()?)
}

fn write(file: &Kept, node: &NodeId, saved: Option<&Saved>) -> Result<(), Failure> {
    let Some(Saved { identity, snapshot, entries }) = saved else {
        let nothing = |database: &redb::Database| Ok(database.begin_write()?.commit()?);
        return super::initialize(file, Seed::default(), nothing);
    };

    let about = About { node, identity, wal_seed: Seed::default().next(identity)? };
    let mut changes = Changes::default();
    changes.add(snapshot.head.last.index, entries);
    let no_rows = StoredRows { certain: &Rows::default(), doubtful: None, has_room: true };
    super::initialize(file, about.wal_seed, |database| {
        database::checkpoint(database, about, &changes, no_rows, Some(snapshot)).map(drop)
    })
}

/// Gives the new file the owner, group and permissions of the old one. Only root can give a file away, and a user can
/// choose only its own groups. Another group must not get the rights of the old one.
#[cfg(unix)]
fn copy_access(old: &fs::Metadata, new: &File) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
    let _ = fchown(new, None, Some(old.gid()));
    let _ = fchown(new, Some(old.uid()), None);

    let current = new.metadata()?;
    let mode = if current.gid() == old.gid() { old.mode() } else { old.mode() & !0o070 };
    // Some file systems give all files one mode, and refuse to set any.
    if current.mode() == mode {
        return Ok(());
    }
    new.set_permissions(fs::Permissions::from_mode(mode))
}

#[cfg(not(unix))]
fn copy_access(old: &fs::Metadata, new: &File) -> io::Result<()> {
    new.set_permissions(old.permissions())
}
