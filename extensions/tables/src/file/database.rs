//! The `redb` database in a tables file.
//!
//! ```text
//! about   format: u32    node: its name    identity: an `Identity`    head: the `Head` of the last snapshot
//!         wal_seed: u64, which selects the records of the write-ahead log that follow this state
//! rows    (table, key) -> the bytes of the `Row`, as of that snapshot
//! log     index -> the `Entry`, for those after that snapshot
//! ```
//!
//! Numbers are little-endian, and the other values are postcard. `about` may also have a note of [`space`], which readers can
//! ignore, as they can the tables of [`discarded`].

use redb::{
    Database, ReadableDatabase as _, ReadableTable as _, TableDefinition, WriteTransaction,
};
use starlings_replication::disk::{Failure, Refusal};
use starlings_replication::internal::proto::batch::decode;
use starlings_runtime::NodeId;
use starlings_runtime::internal::ordered::OrdMap;

use super::layout::{self, FORMAT};
use super::removals::Removals;
use super::wal::{Changes, Seed};
use super::{Insert, discarded, space};
use crate::proto::Identity;
use crate::proto::row::Row;
use crate::proto::rows::Rows;
use crate::proto::store::Snapshot;
use crate::proto::tree::Item as _;
use crate::proto::wire::{Entry, Head};

pub(super) type RowsDefinition<'a> =
    TableDefinition<'a, (&'static str, &'static [u8]), &'static [u8]>;

pub(super) const ABOUT: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("about");
pub(super) const ROWS: RowsDefinition<'_> = TableDefinition::new("rows");
const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");

const WAL_SEED: &str = "wal_seed";

pub(super) const FOREIGN: &str = "the file is not a Starlings tables file";

/// What the database holds, without the saves in the write-ahead log.
pub(super) struct Contents {
    pub(super) node: String,
    pub(super) identity: Identity,
    pub(super) snapshot: Snapshot,
    pub(super) entries: OrdMap<u64, Entry>,
    pub(super) wal_seed: Option<Seed>,
}

/// The fields that every checkpoint writes.
#[derive(Clone, Copy)]
pub(super) struct About<'a> {
    pub(super) node: &'a NodeId,
    pub(super) identity: &'a Identity,
    pub(super) wal_seed: Seed,
}

/// The rows that a database has.
#[derive(Clone, Copy)]
pub(super) struct StoredRows<'a> {
    /// Those of the last checkpoint that has succeeded.
    pub(super) certain: &'a Rows,
    /// Those of a later one that has failed, and may have been committed nevertheless.
    pub(super) doubtful: Option<&'a Rows>,
    /// Whether the disk may have room for a second copy of the rows that stay.
    pub(super) has_room: bool,
}

/// Returns `None` if nothing has been saved yet.
pub(super) fn read(database: &Database) -> Result<Option<Contents>, Refusal> {
    let reading = database.begin_read()?;
    if reading.list_tables()?.next().is_none() {
        return Ok(None);
    }
    let foreign = || Refusal::Unfit(FOREIGN.into());
    let about = reading.open_table(ABOUT).map_err(|_| foreign())?;
    let field = |key: &str| -> Result<Vec<u8>, Refusal> {
        Ok(about.get(key)?.ok_or_else(foreign)?.value().to_vec())
    };
    let node = String::from_utf8(field("node")?)?;

    let format = u32::from_le_bytes(field("format")?[..].try_into()?);
    layout::check_format(format)?;
    let has_log = if format == FORMAT { about.get(WAL_SEED)?.is_some() } else { format > 1 };
    let wal_seed = if has_log {
        Some(Seed(u64::from_le_bytes(field(WAL_SEED)?[..].try_into()?)))
    } else {
        None
    };

    let identity = decode(&field("identity")?)?;
    let mut snapshot = Snapshot::of(decode(&field("head")?)?);
    for row in reading.open_table(ROWS)?.iter()? {
        let (key, row) = row?;
        let malformed = || Refusal::Damaged("a row is malformed".into());
        snapshot.add(key.value().0, &Row::decode(row.value()).ok_or_else(malformed)?);
    }
    let mut entries = OrdMap::new();
    for entry in reading.open_table(LOG)?.iter()? {
        let (index, entry) = entry?;
        entries.insert(index.value(), decode(entry.value())?);
    }
    Ok(Some(Contents { node, identity, snapshot, entries, wal_seed }))
}

/// Writes changes of the Raft log, and perhaps a snapshot, to a database that has the rows `has`. Returns whether it then has
/// a discarded table. Repeating a checkpoint changes nothing that is read.
pub(super) fn checkpoint(
    database: &Database,
    about: About<'_>,
    changes: &Changes,
    has: StoredRows<'_>,
    snapshot: Option<&Snapshot>,
) -> Result<bool, Failure> {
    let writing = begin(database, about)?;
    let mut log = writing.open_table(LOG)?;
    if let Some(first) = changes.first_replaced() {
        log.retain_in(first.., |_, _| false)?;
    }
    for (index, entry) in changes.after(snapshot.map_or(0, |it| it.head.last.index)) {
        log.insert(index, &postcard::to_vec(entry)?[..])?;
    }
    drop(log);
    if let Some(Snapshot { head, rows }) = snapshot {
        write_head(&writing, head)?;
        // Only differences are written, so the database must first have rows that are known.
        if let Some(doubtful) = has.doubtful {
            write_rows(&writing, StoredRows { doubtful: None, ..has }, doubtful)?;
        }
        write_rows(&writing, has, rows)?;
    }
    let has_discarded = !discarded::names(&writing)?.is_empty();
    writing.commit()?;
    Ok(has_discarded)
}

/// Writes the first snapshot, whose rows `fill` inserts.
pub(super) fn initialize(
    database: &Database,
    about: About<'_>,
    head: &Head,
    fill: impl FnOnce(&mut Insert<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let writing = begin(database, about)?;
    write_head(&writing, head)?;
    let mut stored = writing.open_table(ROWS)?;
    fill(&mut |table, row| Ok(stored.insert((table, row.key()), row.bytes()).map(drop)?))?;
    drop(stored);
    Ok(writing.commit()?)
}

fn begin(database: &Database, about: About<'_>) -> Result<WriteTransaction, Failure> {
    let writing = space::begin(database)?;
    let mut table = writing.open_table(ABOUT)?;
    table.insert("format", &FORMAT.to_le_bytes()[..])?;
    table.insert("node", about.node.as_str().as_bytes())?;
    table.insert("identity", &postcard::to_vec(about.identity)?[..])?;
    table.insert(WAL_SEED, &about.wal_seed.0.to_le_bytes()[..])?;
    drop(table);
    Ok(writing)
}

/// Writes the head of a snapshot, and removes the entries that the snapshot covers.
fn write_head(writing: &WriteTransaction, head: &Head) -> Result<(), Failure> {
    writing.open_table(ABOUT)?.insert("head", &postcard::to_vec(head)?[..])?;
    Ok(writing.open_table(LOG)?.retain_in(..=head.last.index, |_, _| false)?)
}

/// Replaces the rows that the file has by those of a snapshot. It must have the doubtful rows, if there are any.
///
/// Saves that follow each other without a gap leave no time for the steps of a deletion. So a snapshot deletes as much of
/// the tables that were discarded before it as it inserts, and discarded rows cannot pile up.
fn write_rows(writing: &WriteTransaction, has: StoredRows<'_>, rows: &Rows) -> Result<(), Failure> {
    let discarded_before = discarded::names(writing)?;
    let none = Rows::default();
    let (has_room, has) = (has.has_room, has.doubtful.unwrap_or(has.certain));
    let has = if has_room && space::is_rewrite_cheaper(has, rows) {
        discarded::discard(writing, has)?;
        &none
    } else {
        has
    };
    let mut stored = writing.open_table(ROWS)?;
    let mut outcome = Ok(());
    let mut inserted_cost = 0;
    let mut removals = Removals::new(rows);
    rows.changes_since(has, |table, old, new| match (&outcome, old, new) {
        (Ok(()), _, Some(row)) => {
            inserted_cost += space::cost(1, row.bytes().len());
            outcome = stored.insert((table, row.key()), row.bytes()).map(drop);
        }
        (Ok(()), Some(row), None) => outcome = removals.add(&mut stored, table, row),
        _ => {}
    });
    outcome?;
    removals.flush(&mut stored)?;
    discarded::delete(writing, &discarded_before, inserted_cost)
}
