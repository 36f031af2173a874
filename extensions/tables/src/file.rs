//! The file of a node's tables: write-ahead logs and a `redb` database.
//!
//! Most saves append one record to a log, with one sync. A *checkpoint* is a transaction of the database that takes over such
//! records and the latest snapshot, and so empties a log. It usually runs in the background, while saves go to the other log.
//! A *full* checkpoint makes a save itself. It is needed if the save depends on its snapshot, if it fits into no log, or if it is
//! the first since the start or since a failure.
//!
//! Saves wait for the syncs of a background checkpoint, because both are in one file, and for its end if the other log
//! fills up. A large checkpoint syncs the file about every 4 MiB, so that it delays other saves on the same disk only
//! briefly. A full checkpoint raises the seed by two.
//!
//! | file | holds |
//! |---|---|
//! | `layout` | the formats, and where the parts lie |
//! | `conversion` | replacing a file of an earlier layout |
//! | `wal`, `database`, `removals` | reading and writing each part |
//! | `backlog` | what the database lacks, and which log is in use |
//! | `space`, `discarded` | giving space back |
//! | `reserve` | the space for leaving a full disk |
//! | `writer` | the actor that makes the saves |

mod backlog;
mod conversion;
mod database;
mod discarded;
#[cfg(starlings_fuzz)]
pub(crate) mod fuzzing;
mod layout;
mod removals;
mod reserve;
mod space;
mod wal;
mod writer;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use redb::{Database, StorageBackend as _};
use starlings_replication::disk::{self, Failure, Kept, Refusal};
use starlings_runtime::internal::services::{NodeForServices, Platform};
use starlings_runtime::{Node, NodeId};

use crate::error::TableError;
use crate::proto::row::Row;
use crate::proto::rows::Rows;
use crate::proto::wire::Head;
use crate::proto::{Identity, Save, Saved};
use crate::temporary::sync_folder_of;
use backlog::{Backlog, Checkpoint};
use database::{About, Contents, StoredRows};
use layout::Layout;
use reserve::Reserve;
use wal::{Appender, EncodedRecord, Seed};
pub(crate) use writer::child;

/// What to do about a damaged file. A backup lacks what the voter has promised, and the others may not notice.
const DAMAGED: &str = "move the file away, and the node will copy the rows from the other nodes; restore a backup only if no other node has a tables file";

/// What to do about the damaged file of a node that has no list of voters, or is the only voter.
const DAMAGED_ALONE: &str = "no other voter has the rows: move the file away and restore a backup, or the node will start with empty tables";

/// How long a node that ends without a graceful shutdown waits for a save in progress. 1 s: a healthy disk takes
/// milliseconds. After that, the file is closed with the last handle of the tables.
const CLOSE_WAIT_MAX: Duration = Duration::from_secs(1);

/// The file. It is open and locked until the node shuts down.
#[derive(Debug)]
pub(crate) struct File {
    path: PathBuf,
    node: NodeId,
    /// The save that the machine waits for.
    due: Mutex<Option<Arc<DueSave>>>,
    /// Why it has failed so far.
    failure: Mutex<Option<String>>,
    /// Locked for a whole transaction, and before `backlog`.
    open: Mutex<Option<Open>>,
    backlog: Mutex<Backlog>,
}

/// A save that the machine waits for.
#[derive(Debug)]
pub(crate) struct DueSave {
    pub(crate) save: Save,
    pub(crate) may_defer_snapshot: bool,
}

/// The database.
#[derive(Debug)]
struct Open {
    file: Kept,
    /// `None` before the first checkpoint, and after a transaction has failed.
    database: Option<Database>,
    /// The rows that the database has.
    rows: Rows,
    /// The rows that it may have instead, because a commit that has failed can still be in the file.
    doubtful_rows: Option<Rows>,
    compactions: space::Schedule,
    deletion: Deletion,
    reserve: Reserve,
}

/// What was read from a file.
struct Loaded {
    open: Open,
    backlog: Backlog,
    saved: Option<Saved>,
}

/// The state of the deletion of [`discarded`] tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Deletion {
    /// The last transaction left no discarded table, or there was none yet: a node that never saves changes nothing.
    Idle,
    Running,
    /// A step has failed. The next one waits for a snapshot, since each failure makes a save open the database again.
    Failed,
}

impl File {
    /// Opens the file, or makes it, and reads it. Only a file of an earlier layout is changed, by its conversion.
    pub(crate) async fn load(
        path: PathBuf,
        node: &Node,
        list: &[NodeId],
    ) -> Result<(Arc<Self>, Option<Saved>), TableError> {
        let (opened_path, platform) = (path.clone(), node.platform().clone());
        let (name, is_alone) = (node.name().clone(), list.is_empty());
        let advice = if list.iter().all(|voter| *voter == name) { DAMAGED_ALONE } else { DAMAGED };
        let load = move || -> Result<_, Failure> {
            let read = || -> Result<_, Failure> {
                let file = Kept::open_on(&platform, &opened_path, &layout::prefix())?;
                Loaded::read(file, &name, is_alone).map_err(|refusal| match refusal {
                    Refusal::Unfit(why) => why,
                    Refusal::Damaged(why) => {
                        format!("the file is damaged ({why}): {advice}").into()
                    }
                })
            };
            let mut loaded = read()?;
            while !loaded.backlog.has_two_logs() {
                loaded.convert(&platform, &name)?;
                loaded = read()?;
            }

            if platform.simulator().is_none() {
                // The last process may have been killed before the name of a new or converted file was durable.
                let _ = sync_folder_of(loaded.open.file.path());
                loaded.open.reserve = Reserve::beside(&loaded.open.file);
                loaded.open.reserve.refill(&loaded.open.rows);
            }
            Ok(loaded)
        };
        let loaded =
            node.platform().spawn_blocking(load).await.unwrap_or_else(|error| Err(error.into()));
        let Loaded { open, backlog, saved } = loaded
            .map_err(|why| TableError::Storage { path: path.clone(), why: why.to_string() })?;
        let file = Self {
            path,
            node: node.name().clone(),
            due: Mutex::default(),
            failure: Mutex::default(),
            open: Mutex::new(Some(open)),
            backlog: Mutex::new(backlog),
        };
        Ok((Arc::new(file), saved))
    }

    /// Has the actor make a save. Without an actor, its successor does.
    pub(crate) fn begin(&self, node: &Node, save: DueSave) {
        *self.due.lock() = Some(Arc::new(save));
        writer::wake(node);
    }

    /// The size of the file, or `None` if it is not on a real disk.
    pub(crate) fn bytes(&self) -> Option<u64> {
        std::fs::metadata(&self.path).ok().map(|metadata| metadata.len())
    }

    /// Why the file takes nothing, if so.
    pub(crate) fn failure(&self) -> Option<TableError> {
        self.failure.lock().clone().map(|why| TableError::Storage { path: self.path.clone(), why })
    }

    /// The error of a write that is refused because the disk is full.
    pub(crate) fn full_error(&self) -> TableError {
        let why = "the disk is full, so the write was not sent: remove rows or enlarge the volume";
        TableError::Storage { path: self.path.clone(), why: why.to_owned() }
    }

    /// Returns whether the disk counts as full, or `None` during a checkpoint. If it did so far, looks for space again.
    fn check_full(&self) -> Option<bool> {
        let mut open = self.open.try_lock()?;
        open.as_mut().map(|it| it.reserve.missing_bytes > 0 && it.reserve.refill(&it.rows))
    }

    /// Closes and unlocks the file. Later saves fail.
    fn close(&self) {
        if let Some(mut backlog) = self.backlog.try_lock_for(CLOSE_WAIT_MAX) {
            backlog.close();
        }
        let open = self.open.try_lock_for(CLOSE_WAIT_MAX).and_then(|mut open| open.take());
        if let Some(Open { database: Some(database), .. }) = open {
            disk::close(database);
        }
    }

    /// Makes a save. During a deletion, returns the rows that a snapshot has replaced, because freeing them may take long.
    fn save(&self, due: &DueSave) -> Result<Option<Rows>, Failure> {
        let DueSave { ref save, may_defer_snapshot } = *due;
        let may_append = save.snapshot.is_none() || may_defer_snapshot;
        if may_append && let Some(mut record) = EncodedRecord::of(save)? {
            if self.backlog.lock().append(save, &mut record)? {
                return Ok(None);
            }
            // Both logs are in use. This waits for the checkpoint of the other one, or makes it.
            let replaced = self.checkpoint_with(Backlog::checkpoint_of_sealed_log);
            if self.backlog.lock().append(save, &mut record)? {
                return Ok(replaced);
            }
        }
        let mut open = self.open.lock();
        let open = open.as_mut().ok_or("the file is closed")?;
        check_in_place(&open.file)?;
        let checkpoint = self.backlog.lock().begin_full_checkpoint(save)?;
        self.write(open, checkpoint, Backlog::on_full_checkpoint_done)
    }

    fn is_background_checkpoint_due(&self) -> bool {
        self.backlog.lock().is_background_checkpoint_due()
    }

    /// Makes a checkpoint if one is due. Saves continue meanwhile. Returns the same as [`File::save`].
    fn checkpoint_if_due(&self) -> Option<Rows> {
        self.checkpoint_with(Backlog::begin_background_checkpoint)
    }

    fn checkpoint_with(&self, begin: fn(&mut Backlog) -> Option<Checkpoint>) -> Option<Rows> {
        let mut open = self.open.lock();
        let open = open.as_mut()?;
        let checkpoint = begin(&mut self.backlog.lock())?;
        self.write(open, checkpoint, Backlog::on_background_checkpoint_done).unwrap_or_else(|why| {
            let (node, path) = (&self.node, self.path.display());
            tracing::warn!(%node, %path, %why, "a checkpoint of the tables file has failed; no data was lost, and the next save tries again");
            None
        })
    }

    fn write(
        &self,
        open: &mut Open,
        checkpoint: Checkpoint,
        on_done: fn(&mut Backlog),
    ) -> Result<Option<Rows>, Failure> {
        let is_first = open.database.is_none();
        let written = open.checkpoint(&self.node, &checkpoint);
        open.reserve.refill(&open.rows);
        let replaced = match written {
            Ok(replaced) => replaced,
            Err(why) => {
                self.backlog.lock().on_checkpoint_failed(checkpoint);
                return Err(why);
            }
        };
        on_done(&mut self.backlog.lock());
        if is_first || checkpoint.snapshot.is_some() {
            open.compact_if_due(&self.node);
            self.require_checkpoint_if_closed(open);
        }
        Ok(replaced)
    }

    /// Has the next save open the database again after a failure, and report the error if that fails too.
    fn require_checkpoint_if_closed(&self, open: &Open) {
        if open.database.is_none() {
            self.backlog.lock().require_checkpoint();
        }
    }

    /// Whether a deletion can make a step. It cannot during a checkpoint, or after a failed save until a save succeeds.
    fn is_deleting(&self) -> bool {
        let is_running = |it: &Open| it.deletion == Deletion::Running && it.database.is_some();
        self.failure.lock().is_none()
            && self.open.try_lock().is_some_and(|open| open.as_ref().is_some_and(is_running))
    }

    /// Makes one step of a deletion. A failure loses nothing, so it is only logged.
    fn delete_step(&self) {
        let Some(mut open) = self.open.try_lock() else { return };
        let Some(open) = open.as_mut() else { return };
        let Some(database) = open.database.take() else { return };
        let file = &open.file;
        match disk::caught(|| check_in_place(file).and_then(|()| discarded::step(&database))) {
            Ok(is_left) => {
                open.database = Some(database);
                if !is_left {
                    open.deletion = Deletion::Idle;
                    open.compact_if_due(&self.node);
                }
            }
            Err(why) => {
                disk::close(database);
                open.deletion = Deletion::Failed;
                let (node, path) = (&self.node, self.path.display());
                tracing::warn!(%node, %path, %why, "removed rows cannot be deleted from the tables file; no data was lost, and the node tries again after its next snapshot");
            }
        }
        self.require_checkpoint_if_closed(open);
    }
}

impl Loaded {
    fn read(file: Kept, node: &NodeId, is_alone: bool) -> Result<Self, Refusal> {
        let Layout { logs, database: file } = Layout::of(file)?;
        let contents = disk::read(&file, database::read)?;
        let mut open = Open {
            file,
            database: None,
            rows: Rows::default(),
            doubtful_rows: None,
            compactions: space::Schedule::default(),
            deletion: Deletion::Idle,
            reserve: Reserve::default(),
        };
        let Some(Contents { node: owner, identity, snapshot, mut entries, wal_seed }) = contents
        else {
            return Ok(Self { open, backlog: Backlog::read(logs, None)?, saved: None });
        };
        // Two nodes with copies of one file would vote as one member. A node on its own may have another name at each start.
        if owner != node.as_str() && !is_alone {
            let why = format!(
                "the file belongs to the node {owner}: start this node under that name, or, if other voters have the rows, without the file"
            );
            return Err(Refusal::Unfit(why.into()));
        }
        let backlog = Backlog::read(logs, wal_seed)?;
        backlog.changes().apply_to(&mut entries);
        // A checkpoint in the background may have a snapshot that is later than its log.
        let first = snapshot.head.last.index.saturating_add(1);
        let entries = entries.split_off(&first);
        if !entries.keys().zip(first..).all(|(it, wanted)| *it == wanted) {
            return Err(Refusal::Damaged("the Raft log has a gap".into()));
        }
        // A killed process may have left its last save unsynced, and this one is going to rely on it.
        open.file.sync_data().map_err(layout::unreadable)?;
        open.rows = snapshot.rows.clone();
        let identity = backlog.identity().unwrap_or(identity);
        let saved = Saved { identity, snapshot, entries: entries.into_values().collect() };
        Ok(Self { open, backlog, saved: Some(saved) })
    }

    /// Replaces the file by one of the current layout, and unlocks both.
    fn convert(self, platform: &Platform, node: &NodeId) -> Result<(), Failure> {
        // A simulated disk has only the files that this build has made, so this is the file of a cache.
        if platform.simulator().is_some() {
            return Err(database::FOREIGN.into());
        }

        let file = &self.open.file;
        conversion::convert(file, node, self.saved.as_ref(), Kept::open).map_err(|why| {
            format!(
                "the file has an earlier format, and its conversion has failed ({why}); no data was lost: the node must be able to replace the file, and its folder must have space for a copy"
            )
        })?;
        tracing::info!(%node, path = %file.path().display(), "the tables file was converted to the current format");
        Ok(())
    }
}

impl Open {
    /// Returns the same as [`File::save`].
    fn checkpoint(
        &mut self,
        node: &NodeId,
        checkpoint: &Checkpoint,
    ) -> Result<Option<Rows>, Failure> {
        let Checkpoint { ref identity, wal_seed, ref changes, ref snapshot } = *checkpoint;
        let opened = self.database.take().map_or_else(|| disk::open(&self.file), Ok)?;
        let about = About { node, identity, wal_seed };
        let snapshot = snapshot.as_ref();
        let (doubtful, has_room) = (self.doubtful_rows.as_ref(), self.reserve.missing_bytes == 0);
        let has = StoredRows { certain: &self.rows, doubtful, has_room };
        let write = || database::checkpoint(&opened, about, changes, has, snapshot);
        let has_discarded = match disk::caught(write) {
            Ok(has_discarded) => has_discarded,
            Err(why) => {
                disk::close(opened);
                // Only the first failure has to be remembered: from then on, one save is repeated until it succeeds.
                if self.doubtful_rows.is_none() {
                    self.doubtful_rows = snapshot.map(|it| it.rows.clone());
                }
                return Err(why);
            }
        };
        self.database = Some(opened);
        self.doubtful_rows.take_if(|_| snapshot.is_some());
        if !has_discarded {
            self.deletion = Deletion::Idle;
        } else if self.deletion == Deletion::Idle || snapshot.is_some() {
            self.deletion = Deletion::Running;
        }
        let replaced = snapshot.map(|it| std::mem::replace(&mut self.rows, it.rows.clone()));
        Ok(replaced.filter(|_| has_discarded))
    }

    /// The save before it is already durable, so a failure is only logged. The next save then opens the database again.
    fn compact_if_due(&mut self, node: &NodeId) {
        if self.deletion != Deletion::Idle {
            return self.compactions.postpone();
        }
        let (row_bytes, missing) = (space::row_bytes(&self.rows), self.reserve.missing_bytes);
        let is_due = |_: &mut _| self.compactions.take_due(row_bytes, missing);
        let Some(mut database) = self.database.take_if(is_due) else { return };
        let file = &self.file;
        let path = file.path().display();
        let bytes_before = file.len().ok();
        match disk::caught(|| space::compact(&mut database, file, row_bytes, missing)) {
            Ok(has_compacted) => {
                self.database = Some(database);
                if has_compacted {
                    let bytes = file.len().ok();
                    tracing::info!(%node, %path, bytes_before, bytes, "the tables file was compacted");
                }
            }
            Err(why) => {
                disk::close(database);
                tracing::warn!(%node, %path, %why, "the tables file cannot be compacted; no data was lost, and the next start tries again");
            }
        }
    }
}

fn check_in_place(file: &Kept) -> Result<(), Failure> {
    if file.is_in_place()? != Some(true) {
        return Err("the file was moved or removed: put it back".into());
    }
    Ok(())
}

/// Adds a row of the named table to a new file.
pub(crate) type Insert<'a> = dyn FnMut(&str, &Row) -> Result<(), Failure> + 'a;

/// Turns an empty file into a tables file with one snapshot, whose rows `fill` inserts, and checks the result.
pub(crate) fn create(
    path: &Path,
    node: &NodeId,
    identity: Identity,
    head: Head,
    fill: impl FnOnce(&mut Insert<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let about = About { node, identity: &identity, wal_seed: Seed::default().next(&identity)? };
    let write = |database: &Database| database::initialize(database, about, &head, fill);
    initialize(&Kept::open(path)?, about.wal_seed, write)
}

/// Turns an empty file into a durable tables file, whose database `write` fills and gives this seed, and checks the result.
fn initialize(
    file: &Kept,
    wal_seed: Seed,
    write: impl FnOnce(&Database) -> Result<(), Failure>,
) -> Result<(), Failure> {
    disk::write_prefix(file, &layout::prefix())?;
    let Layout { logs, database: file } = Layout::of(file.clone())?;
    let database = disk::open(&file)?;
    let written = disk::caught(|| write(&database));
    disk::close(database);
    written?;

    // With this mark, a database that loses its only commit counts as damaged instead of new.
    Appender::begin(wal_seed.log_in(&logs).ok_or("the file has no log")?.clone(), wal_seed)?;
    file.sync_data()?;
    Ok(disk::read(&file, |_| Ok(()))?)
}

#[cfg(test)]
mod tests;
