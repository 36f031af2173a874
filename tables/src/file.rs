//! The file of a node's tables, a `redb` database, and the actor that writes it.
//!
//! ```text
//! about   format: 1 as u32    node: its name    identity: an `Identity`    head: the `Head` of the last snapshot
//! rows    (table, key) -> the bytes of the `Row`, as of that snapshot
//! log     index -> the `Entry`, for those after that snapshot
//! ```
//!
//! The format is little-endian; the others are postcard. Each save is one transaction. `about` may also have a note of
//! [`space`], which readers can ignore, as they can the tables of [`discarded`].

mod discarded;
mod space;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use redb::{
    Database, ReadableDatabase as _, ReadableTable as _, StorageBackend as _, TableDefinition,
    WriteTransaction,
};
use serde::de::DeserializeOwned;
use starlings_replication::disc::{self, Failure, Kept};
use starlings_runtime::{
    ChildSpec, Cx, ExitReason, Node, NodeId, RegisterError, Shutdown, Timeout, actor, spec,
};

use crate::error::TableError;
use crate::proto::row::Row;
use crate::proto::rows::Rows;
use crate::proto::store::Snapshot;
use crate::proto::tree::Item as _;
use crate::proto::wire::{Entry, Head};
use crate::proto::{Identity, Save, Saved, State};
use crate::service::Tables;

type RowsDefinition<'a> = TableDefinition<'a, (&'static str, &'static [u8]), &'static [u8]>;

const ABOUT: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("about");
const ROWS: RowsDefinition<'_> = TableDefinition::new("rows");
const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");

/// The format of the file. A file of a later one is refused.
const FORMAT: u32 = 1;

/// What to do about a damaged file. A backup lacks what the voter has promised, and the others may not notice.
const DAMAGED: &str = "move the file away, and the node will copy the rows from the other nodes; restore a backup only if no other node has a tables file";

/// The local name of the actor.
const WRITER: &str = "starlings.tables.file";

/// Time between two tries of a save.
const RETRY: Duration = Duration::from_secs(1);

/// Time between two steps of a deletion. 10 ms: several saves fit in between on a fast disk.
const STEP_INTERVAL: Duration = Duration::from_millis(10);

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
    file: Kept,
    /// `None` before the first save, and after one has failed.
    database: Option<Database>,
    /// The rows that the file has.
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
            let file = Kept::open_on(&platform, &place)?;
            match disc::read(&file, |database| read(database, &name, is_alone)) {
                Ok(saved) => Ok((saved, file)),
                Err(disc::Refusal::Unfit(why)) => Err(why),
                Err(disc::Refusal::Damaged(why)) => {
                    Err(format!("the file is damaged ({why}): {DAMAGED}").into())
                }
            }
        };
        let loaded =
            node.platform().spawn_blocking(load).await.unwrap_or_else(|error| Err(error.into()));
        let (saved, file) = loaded
            .map_err(|why| TableError::Storage { path: path.clone(), why: why.to_string() })?;
        let rows = saved.as_ref().map(|saved| saved.snapshot.rows.clone()).unwrap_or_default();
        let compactions = space::Schedule::default();
        let open = Open { file, database: None, rows, compactions, deletion: Deletion::Idle };
        let open = Mutex::new(Some(open));
        let (due, failure) = Default::default();
        Ok((Arc::new(Self { path, node: node.name().clone(), due, failure, open }), saved))
    }

    /// Has the actor make a save. Without an actor, its successor does.
    pub(crate) fn begin(&self, node: &Node, save: Save) {
        *self.due.lock() = Some(Arc::new(save));
        if let Some(writer) = node.whereis(WRITER) {
            node.notify(&writer, Due);
        }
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
        let is_first = open.database.is_none();
        let Open { file, database, rows, deletion, .. } = open;
        check_in_place(file)?;
        let opened = database.take().map_or_else(|| disc::open(file), Ok)?;
        let has_discarded = match disc::caught(|| write(&opened, &self.node, rows, save)) {
            Ok(has_discarded) => has_discarded,
            Err(why) => {
                disc::close(opened);
                return Err(why);
            }
        };
        *database = Some(opened);
        if !has_discarded {
            *deletion = Deletion::Idle;
        } else if *deletion == Deletion::Idle || save.snapshot.is_some() {
            *deletion = Deletion::Running;
        }
        let replaced = save.snapshot.as_ref().map(|it| std::mem::replace(rows, it.rows.clone()));
        if is_first || save.snapshot.is_some() {
            open.compact_if_due(&self.node);
        }
        Ok(replaced.filter(|_| has_discarded))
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
        match disc::caught(|| check_in_place(&open.file).and_then(|()| discarded::step(&database)))
        {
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
        let path = self.file.path().display();
        let bytes_before = self.file.len().ok();
        match disc::caught(|| space::compact(&mut database, &self.file, row_bytes)) {
            Ok(has_compacted) => {
                self.database = Some(database);
                if has_compacted {
                    let bytes = self.file.len().ok();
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
    let database = disc::open(&file)?;
    let written = disc::caught::<_, Failure>(|| {
        let writing = begin(&database, node, &identity)?;
        write_head(&writing, &head)?;
        let mut stored = writing.open_table(ROWS)?;
        fill(&mut |table, row| Ok(stored.insert((table, row.key()), row.bytes()).map(drop)?))?;
        drop(stored);
        Ok(writing.commit()?)
    });
    disc::close(database);
    written?;
    Ok(disc::read(&file, |_| Ok(()))?)
}

fn read(
    database: &Database,
    node: &NodeId,
    is_alone: bool,
) -> Result<Option<Saved>, disc::Refusal> {
    let reading = database.begin_read()?;
    let unfit = |why: String| disc::Refusal::Unfit(why.into());
    if reading.list_tables()?.next().is_none() {
        return Ok(None);
    }
    let about = reading
        .open_table(ABOUT)
        .map_err(|_| unfit("the file is not a Starlings tables file".to_owned()))?;
    let field = |key: &str| -> Result<Vec<u8>, disc::Refusal> {
        Ok(about
            .get(key)?
            .ok_or_else(|| unfit("the file is not a Starlings tables file".to_owned()))?
            .value()
            .to_vec())
    };
    let name = String::from_utf8(field("node")?)?;
    let format = u32::from_le_bytes(field("format")?[..].try_into()?);
    if format > FORMAT {
        return Err(unfit(format!(
            "the file has format {format}, but this build reads only formats up to {FORMAT}: use a newer release"
        )));
    }
    let (identity, mut snapshot): (Identity, _) =
        (decode(&field("identity")?)?, Snapshot::of(decode(&field("head")?)?));
    // Two nodes with copies of one file would vote as one member. A node on its own may have another name at each start.
    if name != node.as_str() && !is_alone {
        return Err(unfit(format!("the file belongs to the node {name}")));
    }
    let damaged = |why: &str| disc::Refusal::Damaged(why.into());
    for row in reading.open_table(ROWS)?.iter()? {
        let (key, row) = row?;
        snapshot.add(
            key.value().0,
            &Row::decode(row.value()).ok_or_else(|| damaged("a row is malformed"))?,
        );
    }
    let mut entries = Vec::new();
    for (wanted, entry) in (snapshot.head.last.index + 1..).zip(reading.open_table(LOG)?.iter()?) {
        let (index, entry) = entry?;
        entries.push(
            Some(decode::<Entry>(entry.value())?)
                .filter(|_| index.value() == wanted)
                .ok_or_else(|| damaged("the Raft log has a gap"))?,
        );
    }
    Ok(Some(Saved { identity, snapshot, entries }))
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, postcard::Error> {
    postcard::take_from_bytes(bytes).map(|(value, _)| value)
}

/// Makes a save in a file that has these rows, and returns whether the file has a discarded table. Making a save twice
/// changes nothing that is read.
fn write(database: &Database, node: &NodeId, has: &Rows, save: &Save) -> Result<bool, Failure> {
    let writing = begin(database, node, &save.identity)?;
    let mut log = writing.open_table(LOG)?;
    log.retain_in(save.kept + 1.., |_, _| false)?;
    for (index, entry) in (save.kept + 1..).zip(&save.entries) {
        log.insert(index, &postcard::to_allocvec(entry)?[..])?;
    }
    drop(log);
    if let Some(Snapshot { head, rows }) = &save.snapshot {
        write_head(&writing, head)?;
        write_rows(&writing, has, rows)?;
    }
    let has_discarded = !discarded::names(&writing)?.is_empty();
    writing.commit()?;
    Ok(has_discarded)
}

/// Begins the transaction of a save.
fn begin(
    database: &Database,
    node: &NodeId,
    identity: &Identity,
) -> Result<WriteTransaction, Failure> {
    let mut writing = database.begin_write()?;
    // With one phase, a last commit that is damaged after a kill counts as one that never was.
    writing.set_two_phase_commit(true);
    let mut about = writing.open_table(ABOUT)?;
    about.insert("node", node.as_str().as_bytes())?;
    about.insert("identity", &postcard::to_allocvec(identity)?[..])?;
    drop(about);
    Ok(writing)
}

/// Writes the head of a snapshot, and removes the entries that the snapshot covers.
fn write_head(writing: &WriteTransaction, head: &Head) -> Result<(), Failure> {
    let mut about = writing.open_table(ABOUT)?;
    about.insert("format", &FORMAT.to_le_bytes()[..])?;
    about.insert("head", &postcard::to_allocvec(head)?[..])?;
    Ok(writing.open_table(LOG)?.retain_in(..=head.last.index, |_, _| false)?)
}

/// Replaces the rows that the file has by those of a snapshot.
///
/// Saves that follow each other without a gap leave no time for the steps of a deletion. So a snapshot deletes as much of
/// the tables that were discarded before it as it inserts, and discarded rows cannot pile up.
fn write_rows(writing: &WriteTransaction, has: &Rows, rows: &Rows) -> Result<(), Failure> {
    let discarded_before = discarded::names(writing)?;
    let none = Rows::default();
    let has = if space::is_rewrite_cheaper(has, rows) {
        discarded::discard(writing, has)?;
        &none
    } else {
        has
    };
    let mut stored = writing.open_table(ROWS)?;
    let mut outcome = Ok(());
    let mut inserted_cost = 0;
    rows.changes_since(has, |table, old, new| match (&outcome, old, new) {
        (Ok(()), _, Some(row)) => {
            inserted_cost += space::cost(1, row.bytes().len());
            outcome = stored.insert((table, row.key()), row.bytes()).map(drop);
        }
        (Ok(()), Some(row), None) => outcome = stored.remove((table, row.key())).map(drop),
        _ => {}
    });
    outcome?;
    discarded::delete(writing, &discarded_before, inserted_cost)
}

/// The actor, to stand before the server of the tables.
pub(crate) fn child(tables: Tables, file: Arc<File>) -> ChildSpec {
    tables.node().extension(|| CloseWithNode(Arc::clone(&file)));
    spec::<Writer>((tables, file))
        .id("tables-file")
        .shutdown(Shutdown::After(Duration::from_secs(60)))
}

/// Closes the file when the node drops its services, even if the writer was killed and the program still has a table.
struct CloseWithNode(Arc<File>);

impl Drop for CloseWithNode {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// A save may be due.
#[derive(Debug)]
struct Due;

/// The next step of a deletion is due.
#[derive(Debug)]
struct StepDue;

#[derive(Debug)]
struct Writer {
    tables: Tables,
    file: Arc<File>,
    retry: Option<Timeout>,
    next_step: Option<Timeout>,
}

// With both options, it has a thread of its own unless the clock is paused.
#[actor(thread = true, service_thread = true, crate = starlings_runtime)]
impl Writer {
    fn init(args: (Tables, Arc<File>), cx: &mut Cx<Self>) -> Result<Self, RegisterError> {
        cx.node().register(WRITER, &cx.pid())?;
        cx.node().notify(cx.pid().any(), Due);
        Ok(Self { tables: args.0, file: args.1, retry: None, next_step: None })
    }

    #[info]
    async fn due(&mut self, _due: Due, cx: &mut Cx<Self>) {
        let save = self.file.due.lock().clone();
        if let Some(save) = save {
            cx.node().platform().disk_latency().await;
            self.save(&save, cx);
        }
        self.schedule_step(cx);
    }

    #[info]
    async fn step_due(&mut self, _due: StepDue, cx: &mut Cx<Self>) {
        self.next_step = None;
        // The handler of a save that is due schedules the step again.
        if self.file.due.lock().is_some() {
            return;
        }
        cx.node().platform().disk_latency().await;
        self.file.delete_step();
        self.schedule_step(cx);
    }

    fn terminate(&mut self, reason: &ExitReason, cx: &mut Cx<Self>) {
        if *reason == ExitReason::Shutdown && cx.node().is_leaving() {
            self.file.close();
        }
    }
}

impl Writer {
    fn save(&mut self, save: &Save, cx: &mut Cx<Self>) {
        let saved = self.file.save(save);
        let failure = saved.as_ref().err().map(ToString::to_string);
        let node = cx.node().name();
        let path = self.file.path.display();
        match (std::mem::replace(&mut *self.file.failure.lock(), failure.clone()), &failure) {
            (None, Some(why)) => {
                tracing::error!(%node, %path, why, "the tables cannot be saved to their file; this node retries every second");
            }
            (Some(_), None) => {
                tracing::info!(%node, %path, "the tables can be saved to their file again");
            }
            (None, None) | (Some(_), Some(_)) => {}
        }
        cx.node().state_waiters().wake();
        self.retry = failure.is_some().then(|| cx.timeout(RETRY, Due));
        if failure.is_none() {
            *self.file.due.lock() = None;
            self.tables.driver().apply(State::saved);
        }
        if let Ok(Some(replaced)) = saved {
            drop(cx.node().platform().spawn_blocking(move || drop(replaced)));
        }
    }

    fn schedule_step(&mut self, cx: &mut Cx<Self>) {
        if self.next_step.is_none() && self.file.is_deleting() {
            self.next_step = Some(cx.timeout(STEP_INTERVAL, StepDue));
        }
    }
}

#[cfg(test)]
mod tests;
