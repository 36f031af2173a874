//! The file of a node's tables: a write-ahead log and a `redb` database.
//!
//! Most saves append one record to the log, with one sync. A *checkpoint* is a transaction of the database that takes over
//! those records together with one more save, and so empties the log. It is made for a save that has a snapshot, that does not
//! fit into the log, or that is the first since the start or since a failure.
//!
//! | file | holds |
//! |---|---|
//! | `layout` | the formats, and where the parts lie |
//! | `wal`, `database` | reading and writing each part |
//! | `space`, `discarded` | giving space back |
//! | `writer` | the actor that makes the saves |

mod database;
mod discarded;
mod layout;
mod space;
mod wal;
mod writer;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use redb::{Database, StorageBackend as _};
use starlings_replication::disc::{self, Failure, Kept, Refusal};
use starlings_runtime::{Node, NodeId};

use crate::error::TableError;
use crate::proto::row::Row;
use crate::proto::rows::Rows;
use crate::proto::wire::Head;
use crate::proto::{Identity, Save, Saved};
use database::{About, Contents};
use layout::Layout;
use wal::{Appender, Changes, Seed};
pub(crate) use writer::child;

/// What to do about a damaged file. A backup lacks what the voter has promised, and the others may not notice.
const DAMAGED: &str = "move the file away, and the node will copy the rows from the other nodes; restore a backup only if no other node has a tables file";

/// What to do about the damaged file of a node without a list of voters.
const DAMAGED_ALONE: &str = "this node has no list of voters, so no other node has its rows: move the file away and restore a backup, or the node will start with empty tables";

/// How long a node that ends without a graceful shutdown waits for a save in progress. 1 s: a healthy disk takes
/// milliseconds. After that, the file is closed with the last handle of the tables.
const CLOSE_WAIT_MAX: Duration = Duration::from_secs(1);

/// The file. It is open and locked until the node shuts down.
#[derive(Debug)]
pub(crate) struct File {
    path: PathBuf,
    node: NodeId,
    /// The save that the machine waits for.
    due: Mutex<Option<Arc<Save>>>,
    /// Why it has failed so far.
    failure: Mutex<Option<String>>,
    open: Mutex<Option<Open>>,
}

#[derive(Debug)]
struct Open {
    layout: Layout,
    /// `None` before the first checkpoint, and after a transaction has failed.
    database: Option<Database>,
    /// `None` if the next save must be a checkpoint.
    appender: Option<Appender>,
    /// The seed that the database has, unless a checkpoint has failed.
    wal_seed: Seed,
    changes: Changes,
    /// The rows that the database has.
    rows: Rows,
    compactions: space::Schedule,
    deletion: Deletion,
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
    /// Opens the file, or makes it, and reads it without a change to it.
    pub(crate) async fn load(
        path: PathBuf,
        node: &Node,
        is_alone: bool,
    ) -> Result<(Arc<Self>, Option<Saved>), TableError> {
        let place = path.clone();
        let name = node.name().clone();
        let platform = node.platform().clone();
        let load = move || -> Result<_, Failure> {
            let file = Kept::open_on(&platform, &place, &layout::prefix())?;
            Open::load(file, &name, is_alone).map_err(|refusal| match refusal {
                Refusal::Unfit(why) => why,
                Refusal::Damaged(why) => {
                    let advice = if is_alone { DAMAGED_ALONE } else { DAMAGED };
                    format!("the file is damaged ({why}): {advice}").into()
                }
            })
        };
        let loaded =
            node.platform().spawn_blocking(load).await.unwrap_or_else(|error| Err(error.into()));
        let (open, saved) = loaded
            .map_err(|why| TableError::Storage { path: path.clone(), why: why.to_string() })?;
        let open = Mutex::new(Some(open));
        let (due, failure) = Default::default();
        Ok((Arc::new(Self { path, node: node.name().clone(), due, failure, open }), saved))
    }

    /// Has the actor make a save. Without an actor, its successor does.
    pub(crate) fn begin(&self, node: &Node, save: Save) {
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

    /// Closes and unlocks the file. Later saves fail.
    fn close(&self) {
        let open = self.open.try_lock_for(CLOSE_WAIT_MAX).and_then(|mut open| open.take());
        if let Some(Open { database: Some(database), .. }) = open {
            disc::close(database);
        }
    }

    /// Makes a save. During a deletion, returns the rows that a snapshot has replaced, because freeing them may take long.
    fn save(&self, save: &Save) -> Result<Option<Rows>, Failure> {
        let mut open = self.open.lock();
        let open = open.as_mut().ok_or("the file is closed")?;
        check_in_place(&open.layout.database)?;
        open.changes.add(save.kept, &save.entries);
        // After a failed sync, the state of the log is unknown, so the appender is not put back.
        if let Some(mut appender) = open.appender.take()
            && save.snapshot.is_none()
            && open.database.is_some()
            && appender.append(save)?
        {
            open.appender = Some(appender);
            return Ok(None);
        }
        open.checkpoint(&self.node, save)
    }

    /// Whether a deletion can make a step. After a failed save, it cannot until a save succeeds.
    fn is_deleting(&self) -> bool {
        let is_running = |it: &Open| it.deletion == Deletion::Running && it.database.is_some();
        self.failure.lock().is_none() && self.open.lock().as_ref().is_some_and(is_running)
    }

    /// Makes one step of a deletion. A failure loses nothing, so it is only logged.
    fn delete_step(&self) {
        let mut open = self.open.lock();
        let Some(open) = open.as_mut() else { return };
        let Some(database) = open.database.take() else { return };
        let file = &open.layout.database;
        match disc::caught(|| check_in_place(file).and_then(|()| discarded::step(&database))) {
            Ok(is_left) => {
                open.database = Some(database);
                if !is_left {
                    open.deletion = Deletion::Idle;
                    open.compact_if_due(&self.node);
                }
            }
            Err(why) => {
                disc::close(database);
                open.deletion = Deletion::Failed;
                let (node, path) = (&self.node, self.path.display());
                tracing::warn!(%node, %path, %why, "removed rows cannot be deleted from the tables file; no data was lost, and the node tries again after its next snapshot");
            }
        }
    }
}

impl Open {
    fn load(file: Kept, node: &NodeId, is_alone: bool) -> Result<(Self, Option<Saved>), Refusal> {
        let layout = Layout::of(file)?;
        let contents = disc::read(&layout.database, database::read)?;
        let mut open = Self {
            layout,
            database: None,
            appender: None,
            wal_seed: Seed::default(),
            changes: Changes::default(),
            rows: Rows::default(),
            compactions: space::Schedule::default(),
            deletion: Deletion::Idle,
        };
        let Some(contents) = contents else {
            if let Some(parts) = &open.layout.wal {
                wal::Mark::read(parts, Seed::default())?;
            }
            return Ok((open, None));
        };
        // Two nodes with copies of one file would vote as one member. A node on its own may have another name at each start.
        if contents.node != node.as_str() && !is_alone {
            let why = format!("the file belongs to the node {}", contents.node);
            return Err(Refusal::Unfit(why.into()));
        }
        let saved = open.replay(contents)?;
        // A killed process may have left its last save unsynced, and this one is going to rely on it.
        open.layout.database.sync_data().map_err(layout::unreadable)?;
        Ok((open, Some(saved)))
    }

    /// Adds the saves in the write-ahead log to the contents of the database.
    fn replay(&mut self, contents: Contents) -> Result<Saved, Refusal> {
        let Contents { mut identity, snapshot, mut entries, wal_seed, .. } = contents;
        if let Some(seed) = wal_seed {
            let missing = || Refusal::Damaged("the write-ahead log is missing".into());
            self.wal_seed = seed;
            for record in wal::read(self.layout.wal.as_ref().ok_or_else(missing)?, seed)? {
                identity = record.identity;
                self.changes.add(record.kept, &record.entries);
            }
        }
        self.changes.apply_to(&mut entries);
        if !entries.keys().zip(snapshot.head.last.index + 1..).all(|(it, wanted)| *it == wanted) {
            return Err(Refusal::Damaged("the Raft log has a gap".into()));
        }
        self.rows = snapshot.rows.clone();
        Ok(Saved { identity, snapshot, entries: entries.into_values().collect() })
    }

    /// Writes `changes` and the rest of a save to the database. Returns the same as [`File::save`].
    fn checkpoint(&mut self, node: &NodeId, save: &Save) -> Result<Option<Rows>, Failure> {
        let Layout { format, wal, database: file } = &self.layout;
        let is_first = self.database.is_none();
        let opened = self.database.take().map_or_else(|| disc::open(file), Ok)?;
        self.wal_seed = self.wal_seed.next(&save.identity)?;
        let wal_seed = wal.is_some().then_some(self.wal_seed);
        let about = About { format: *format, node, identity: &save.identity, wal_seed };
        let snapshot = save.snapshot.as_ref();
        let write = || database::checkpoint(&opened, about, &self.changes, &self.rows, snapshot);
        let has_discarded = match disc::caught(write) {
            Ok(has_discarded) => has_discarded,
            Err(why) => {
                disc::close(opened);
                return Err(why);
            }
        };
        self.database = Some(opened);
        // The save is durable. If the log cannot be written, the next save is a checkpoint too.
        self.appender = wal.clone().and_then(|wal| Appender::begin(wal, self.wal_seed).ok());
        self.changes = Changes::default();
        if !has_discarded {
            self.deletion = Deletion::Idle;
        } else if self.deletion == Deletion::Idle || snapshot.is_some() {
            self.deletion = Deletion::Running;
        }
        let replaced = snapshot.map(|it| std::mem::replace(&mut self.rows, it.rows.clone()));
        if is_first || snapshot.is_some() {
            self.compact_if_due(node);
        }
        Ok(replaced.filter(|_| has_discarded))
    }

    /// The save before it is already durable, so a failure is only logged. The next save then opens the database again.
    fn compact_if_due(&mut self, node: &NodeId) {
        if self.deletion != Deletion::Idle {
            return self.compactions.postpone();
        }
        let row_bytes = space::row_bytes(&self.rows);
        let Some(mut database) = self.database.take_if(|_| self.compactions.take_due(row_bytes))
        else {
            return;
        };
        let file = &self.layout.database;
        let path = file.path().display();
        let bytes_before = file.len().ok();
        match disc::caught(|| space::compact(&mut database, file, row_bytes)) {
            Ok(has_compacted) => {
                self.database = Some(database);
                if has_compacted {
                    let bytes = file.len().ok();
                    tracing::info!(%node, %path, bytes_before, bytes, "the tables file was compacted");
                }
            }
            Err(why) => {
                disc::close(database);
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
    let file = Kept::open(path)?;
    file.write(0, &layout::prefix())?;
    let Layout { format, database: file, .. } = Layout::of(file)?;
    let wal_seed = Some(Seed::default().next(&identity)?);
    let about = About { format, node, identity: &identity, wal_seed };
    let database = disc::open(&file)?;
    let written = disc::caught(|| database::initialize(&database, about, &head, fill));
    disc::close(database);
    written?;
    Ok(disc::read(&file, |_| Ok(()))?)
}

#[cfg(test)]
mod tests;
