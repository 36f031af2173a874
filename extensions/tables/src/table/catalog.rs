//! The tables that the crate keeps for itself, and the one of them that describes the program's.
//!
//! Each transaction that writes to a table reads its description. So a change of that is ordered with all writes.

use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch;

use crate::error::TableError;
use crate::proto::row::Row;
use crate::proto::rows::Rows;

/// Each table of the program, by its name: a [`Description`], or no bytes once it is reset.
pub(crate) const CATALOG: &str = "starlings.tables";

/// Locks, and strong names: the pid of the holder, or one of its node.
pub(crate) const LOCKS: &str = "starlings.locks";
pub(crate) const NAMES: &str = "starlings.names";

/// Maps an actor's kind and name to its saved state, and to the pid of the instance that owns that state.
pub(crate) const LIVES: &str = "starlings.lives";
pub(crate) const STATES: &str = "starlings.states";

/// What concerns all durable actors. Its name exempts it from the refusals of a full disk.
pub(crate) const DURABLE_META: &str = "starlings.durable\tmeta";

/// The keys in it that record the [format](crate::store::DurableFormat). The first takeover in new tables writes the first.
pub(crate) const IS_NEW: &[u8] = b"format new";
pub(crate) const STAYS_EMBEDDED: &[u8] = b"format embedded";
pub(crate) const HAS_ROWS: &[u8] = b"format rows";

/// By actor type: the nodes that host it. In a database, this is the kind of those records.
pub(crate) const HOSTS: &str = "starlings.hosts";

/// By kind and key: the keyed actors that are kept running, each with the time of its `keep`, and the recent releases.
pub(crate) const KEPT: &str = "starlings.kept";

/// Not stored. A guest that fetches the name of a table from it gets [`index_tables`].
pub(crate) const INDEX_TABLES: &str = "starlings.index";

/// Most tables that a program may have. Each snapshot begins with a list of all of them.
pub(crate) const TABLES_MAX: usize = 4096;

/// What is known of a table. Frozen: files have it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Description<'a> {
    /// The kind of its keys.
    pub(crate) keys: &'a str,
    #[serde(borrow)]
    pub(crate) indexes: Vec<IndexDescription<'a>>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct IndexDescription<'a> {
    pub(crate) name: &'a str,
    pub(crate) keys: &'a str,
    /// Whether the rows from before it was begun are in it.
    pub(crate) is_built: bool,
}

impl<'a> Description<'a> {
    /// That of a table with this kind of keys, from its row in the catalog, if it has one.
    pub(crate) fn read(row: Option<&'a Row>, keys: &'a str) -> Result<Self, TableError> {
        let description = Self::decode(row)?.unwrap_or_else(|| Self { keys, indexes: Vec::new() });
        check_keys(description.keys, keys)?;
        Ok(description)
    }

    /// `None` for a table that was never written to, or was reset.
    pub(crate) fn decode(row: Option<&'a Row>) -> Result<Option<Self>, TableError> {
        let Some(bytes) = row.map(Row::value).filter(|bytes| !bytes.is_empty()) else {
            return Ok(None);
        };
        let bad =
            |error| TableError::BadValue(format!("cannot decode the table's metadata: {error}"));
        Ok(Some(batch::decode(bytes).map_err(bad)?))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        batch::encode(self)
    }
}

/// Whether durable actors use rows. A build that knows only embedded messages would ignore those, so it must not use such tables.
pub(crate) fn has_durable_rows(rows: &Rows) -> bool {
    rows.get(DURABLE_META, HAS_ROWS).is_some()
}

pub(crate) fn check_keys(stored: &str, wanted: &str) -> Result<(), TableError> {
    let wrong = || TableError::WrongKey { stored: stored.to_owned(), wanted: wanted.to_owned() };
    if stored == wanted { Ok(()) } else { Err(wrong()) }
}

pub(crate) fn check_name(name: &str) -> Result<(), TableError> {
    let is_fit = (1..=255).contains(&name.len())
        && !name.starts_with("starlings.")
        && !name.contains(char::is_control);
    if is_fit { Ok(()) } else { Err(TableError::BadName) }
}

/// The tables of all indexes that a table has or has had.
pub(crate) fn index_tables(rows: &Rows, table: &str) -> Vec<String> {
    let (all, start) = (rows.tables().map(|it| it.name.to_string()), index_table(table, ""));
    all.filter(|name| name.starts_with(&start)).collect()
}

/// The table that holds an index: for each row, its key in the index and then its own, without a value.
pub(crate) fn index_table(table: &str, index: &str) -> String {
    format!("starlings.index\t{table}\t{index}")
}
