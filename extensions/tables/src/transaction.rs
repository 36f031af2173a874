//! Optimistic transactions: a closure runs on a snapshot, and its writes are applied if its reads are still current.

mod contention;
mod detached;
mod read_set;
mod retry_loop;
mod row_queue;
pub(crate) mod untracked;
mod write_key;

use std::borrow::Borrow;
use std::fmt;
use std::ops::RangeBounds;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::Form;

use crate::error::{TableError, counted};
use crate::proto::keys::{Span, TableKey, TextKey, ToKey, bytes_of, mismatched_prefix};
use crate::proto::row::Row;
use crate::proto::rows::Rows;
use crate::proto::wire::{Change, Command, Read, Write};
use crate::proto::{Content, View};
use crate::replica::write_window::WriteKind;
use crate::service::Tables;
use crate::table::catalog::{CATALOG, Description, TABLES_MAX};
use crate::table::fetch::{Coverage, Direction, Source, Wanted};
use crate::table::{Table, Untyped};
pub(crate) use detached::Detached;
use read_set::ReadSet;
pub(crate) use retry_loop::{Finished, Strategy};
pub(crate) use row_queue::{Contested, RowQueues};
pub(crate) use write_key::Place;

/// The maximum size of an encoded key, in bytes. Encoding adds two bytes to a string.
///
/// Keys are limited because every branch of a table's tree stores some of them.
pub const KEY_BYTES_MAX: usize = 1 << 10;

/// The maximum size of an encoded value, in bytes.
///
/// Values are limited because all other writes wait while one is replicated and saved.
pub const VALUE_BYTES_MAX: usize = 1 << 20;

/// The maximum size of a transaction, in bytes: its writes, plus the keys that it has read.
///
/// Transactions are limited because all other writes wait while one is replicated and saved.
/// One of more than 64 KiB is passed to other nodes by the program's own threads, and is delayed while those are
/// blocked.
pub const TRANSACTION_BYTES_MAX: usize = 4 << 20;

/// The maximum number of rows that a transaction may write, including index rows.
///
/// Each replica takes about 20 ms to apply this many.
pub const WRITES_MAX: usize = 10_000;

/// An encoded value.
pub(crate) type Encoded = (Vec<u8>, Form);

/// A running transaction, which [`Tables::transaction`] passes to its closure.
///
/// Use a transaction to change several rows atomically, in any tables, or to write a value that depends on a read. Its
/// reads see one snapshot of all tables, plus its own writes. The writes are buffered, and committed together when the
/// closure returns `Ok`.
///
/// Transactions are optimistic: if another write changes something that the closure has read, the closure runs again.
/// It must therefore have no side effects. Return an [`Abort`](crate::Abort) to give up without writing.
///
/// On a node [without a replica](Tables::has_replica), a read of a row that has not been fetched yet fails with `NoReplica`.
/// Return that error with `?`: the row is then fetched, and the closure runs again.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("examples/transaction.md"))]
#[doc(alias("Transaction", "ACID", "compare-and-swap"))]
pub struct Tx<'a> {
    pub(crate) tables: &'a Tables,
    pub(crate) view: &'a View,
    /// Which keys `view` covers, if it is an excerpt.
    coverage: Option<&'a Coverage>,
    /// The reads that the excerpt did not cover. If there are any, the run is discarded.
    missed: Wanted,
    reads: ReadSet,
    writes: OrdMap<Place, Option<Encoded>>,
    /// An encoded [`Command`].
    command: Option<Vec<u8>>,
    /// The row that the command adds to.
    added_to: Option<Contested>,
    /// The snapshot with these writes, once a range was read that has one of them.
    overlay: Option<Rows>,
    /// The number of tables that this transaction is the first to write to.
    new_tables: usize,
    /// How many of them are of the program's tables and their indexes.
    pub(crate) written: usize,
    /// Whether the rows that it writes are held by it: those of a lock.
    pub(crate) is_owned: bool,
    pub(crate) kind: WriteKind,
    /// Set if the transaction commits in a database instead of the tables.
    pub(crate) detached: Option<Detached>,
}

impl<'a> Tx<'a> {
    fn new(tables: &'a Tables, source: &'a Source) -> Self {
        Self {
            tables,
            view: &source.view,
            coverage: source.coverage.as_ref(),
            missed: Wanted::default(),
            reads: ReadSet::default(),
            writes: OrdMap::new(),
            command: None,
            added_to: None,
            overlay: None,
            new_tables: 0,
            written: 0,
            is_owned: false,
            kind: WriteKind::Ordinary,
            detached: None,
        }
    }
}

impl Tx<'_> {
    /// The value of a key.
    ///
    /// # Errors
    /// `BadValue` or `WrongKey` if the table was written with other types.
    pub fn get<K, V, Q>(&mut self, table: &Table<K, V>, key: &Q) -> Result<Option<V>, TableError>
    where
        K: TableKey + Borrow<Q>,
        V: Serialize + DeserializeOwned,
        Q: ToKey + ?Sized,
    {
        let Some(row) = self.checked_row(&table.raw, bytes_of(key))? else { return Ok(None) };
        Ok(Some(table.value_of(&row)?))
    }

    /// Returns the rows within a range. A concurrent insertion or removal within the range also counts as a conflict.
    ///
    /// # Errors
    /// The same as [`Tx::get`].
    pub fn range<K: TableKey, V: Serialize + DeserializeOwned>(
        &mut self,
        table: &Table<K, V>,
        keys: impl RangeBounds<K>,
    ) -> Result<Vec<(K, V)>, TableError> {
        self.first(table, keys, usize::MAX)
    }

    /// Returns up to `count` rows from the start of a range. Changes after the last of these rows do not count as conflicts.
    ///
    /// # Errors
    /// The same as [`Tx::get`].
    pub fn first<K: TableKey, V: Serialize + DeserializeOwned>(
        &mut self,
        table: &Table<K, V>,
        keys: impl RangeBounds<K>,
        count: usize,
    ) -> Result<Vec<(K, V)>, TableError> {
        self.pairs(table, Span::of(&keys), Direction::Ascending, count)
    }

    /// Returns up to `count` rows from the end of a range, with the highest key first. Changes before the last of these rows do
    /// not count as conflicts.
    ///
    /// # Errors
    /// The same as [`Tx::get`].
    pub fn last<K: TableKey, V: Serialize + DeserializeOwned>(
        &mut self,
        table: &Table<K, V>,
        keys: impl RangeBounds<K>,
        count: usize,
    ) -> Result<Vec<(K, V)>, TableError> {
        self.pairs(table, Span::of(&keys), Direction::Descending, count)
    }

    /// For tuple keys, returns the rows whose keys begin with the given element or elements.
    ///
    /// # Errors
    /// `WrongKey` if `first` does not have the types of the leading elements: write `&7_u64` instead of `&7`. Otherwise the same
    /// as [`Tx::get`].
    pub fn prefix<K: TableKey, V: Serialize + DeserializeOwned>(
        &mut self,
        table: &Table<K, V>,
        first: &(impl ToKey + ?Sized),
    ) -> Result<Vec<(K, V)>, TableError> {
        if let Some(kind) = mismatched_prefix(&table.raw.keys, first) {
            return Err(table.raw.wrong_prefix(&kind));
        }
        self.pairs(table, Span::beginning_with(bytes_of(first)), Direction::Ascending, usize::MAX)
    }

    /// Returns the rows whose keys start with this text. For tuple keys, the first element is compared.
    ///
    /// # Errors
    /// The same as [`Tx::get`].
    pub fn starts_with<K: TableKey + TextKey, V: Serialize + DeserializeOwned>(
        &mut self,
        table: &Table<K, V>,
        start: &str,
    ) -> Result<Vec<(K, V)>, TableError> {
        self.pairs(table, Span::of_text_start(start), Direction::Ascending, usize::MAX)
    }

    fn pairs<K: TableKey, V: Serialize + DeserializeOwned>(
        &mut self,
        table: &Table<K, V>,
        span: Span,
        direction: Direction,
        count: usize,
    ) -> Result<Vec<(K, V)>, TableError> {
        let rows = self.rows_from(&table.raw.name, span, direction, count);
        self.check_readable(&table.raw)?;
        rows.iter().map(|row| table.pair_of(row)).collect()
    }

    /// Reads a row of one of the program's tables.
    pub(crate) fn checked_row(
        &mut self,
        table: &Untyped,
        key: Vec<u8>,
    ) -> Result<Option<Row>, TableError> {
        let row = self.row(&table.name, key);
        self.check_readable(table)?;
        Ok(row)
    }

    /// Checks, after a read of a table, that its result may be given to the program.
    pub(crate) fn check_readable(&self, table: &Untyped) -> Result<(), TableError> {
        self.check_fetched()?;
        table.check_keys(self.view)
    }

    /// Fails on a guest, for code that reads `view` directly.
    pub(crate) const fn check_replica(&self) -> Result<(), TableError> {
        if self.coverage.is_some() { Err(TableError::NoReplica) } else { Ok(()) }
    }

    /// Fails once a read has missed the excerpt, so that the program never sees a row as absent that is merely not fetched.
    pub(crate) fn check_fetched(&self) -> Result<(), TableError> {
        if self.missed.is_empty() { Ok(()) } else { Err(TableError::NoReplica) }
    }

    /// Sets the value of a key.
    ///
    /// # Errors
    /// `TooLarge`, `BadValue`, `WrongKey` or `UndeclaredIndex`; the transaction is as it was.
    pub fn put<K, V, Q>(
        &mut self,
        table: &Table<K, V>,
        key: &Q,
        value: &V,
    ) -> Result<(), TableError>
    where
        K: TableKey + Borrow<Q>,
        V: Serialize + DeserializeOwned,
        Q: ToKey + ?Sized,
    {
        let key = bytes_of(key);
        let value = table.encode(&key, value)?;
        self.change(&table.raw, key, Some(value))
    }

    /// Removes the row of a key. Returns `false` if there was none.
    ///
    /// # Errors
    /// The same as [`Tx::put`].
    pub fn remove<K, V, Q>(&mut self, table: &Table<K, V>, key: &Q) -> Result<bool, TableError>
    where
        K: TableKey + Borrow<Q>,
        Q: ToKey + ?Sized,
    {
        self.take(&table.raw, bytes_of(key))
    }

    pub(crate) fn take(&mut self, table: &Untyped, key: Vec<u8>) -> Result<bool, TableError> {
        let is_there = self.checked_row(table, key.clone())?.is_some();
        if is_there {
            self.change(table, key, None)?;
        }
        Ok(is_there)
    }

    /// Writes to a table of the program, and to its indexes.
    pub(crate) fn change(
        &mut self,
        table: &Untyped,
        key: Vec<u8>,
        value: Option<Encoded>,
    ) -> Result<(), TableError> {
        check_sizes(&key, value.as_ref())?;
        let described = self.described(table)?;
        let description = Description::read(described.as_ref(), &table.keys)?;
        let in_indexes = self.index_changes(table, &description, &key, value.as_ref())?;

        // The limit is checked before the first write, so that a row never changes without its indexes.
        let place = Place::new(Arc::clone(&table.name), key);
        let places = in_indexes.iter().map(|(place, _)| place).chain([&place]);
        let written =
            self.written + places.filter(|place| !self.writes.contains_key(place)).count();
        TableError::check_size(counted::WRITES, written, WRITES_MAX)?;
        self.written = written;

        if described.is_none() {
            self.new_tables += 1;
            self.describe(table, &description);
        }
        for (place, value) in in_indexes {
            self.write_at(place, value);
        }
        self.write_at(place, value);
        Ok(())
    }

    /// The row of a table in the catalog, unless it is reset.
    pub(crate) fn described(&mut self, table: &Untyped) -> Result<Option<Row>, TableError> {
        let row = self.row(&self.tables.shared().indexes.catalog, table.name.as_bytes().to_vec());
        if row.is_none() {
            let count = match self.coverage {
                Some(excerpt) => excerpt.tables,
                None => self.view.rows.table(CATALOG).map_or(0, |catalog| catalog.rows.len()),
            };
            TableError::check_size(counted::TABLES, count + self.new_tables + 1, TABLES_MAX)?;
        }
        Ok(row.filter(|row| !row.value().is_empty()))
    }

    pub(crate) fn describe(&mut self, table: &Untyped, description: &Description<'_>) {
        self.write(
            &CATALOG.into(),
            table.name.as_bytes().to_vec(),
            Some((description.encode(), 0)),
        );
    }

    pub(crate) fn write(&mut self, table: &Arc<str>, key: Vec<u8>, value: Option<Encoded>) {
        self.write_at(Place::new(Arc::clone(table), key), value);
    }

    fn write_at(&mut self, place: Place, value: Option<Encoded>) {
        if let Some(overlay) = &mut self.overlay {
            overlay.set(0, &place.table, &place.key, written_row(&place.key, value.as_ref()));
        }
        self.writes.insert(place, value);
    }

    /// Reads one row.
    pub(crate) fn row(&mut self, table: &Arc<str>, key: Vec<u8>) -> Option<Row> {
        let place = Place::new(Arc::clone(table), key);
        if let Some(written) = self.writes.get(&place) {
            return written_row(&place.key, written.as_ref());
        }

        let row = self.peek(table, &place.key);
        self.reads.note_key(table, place.key, row.is_some());
        row
    }

    /// Reads a row of the snapshot. A later change of it is no conflict.
    pub(crate) fn peek(&mut self, table: &str, key: &[u8]) -> Option<Row> {
        if self.coverage.is_some_and(|coverage| !coverage.has_key(table, key)) {
            self.missed.add_key(table, key);
        }
        self.view.rows.get(table, key).cloned()
    }

    /// Reads the first rows of a span.
    pub(crate) fn rows(&mut self, table: &Arc<str>, span: Span, count: usize) -> Vec<Row> {
        self.rows_from(table, span, Direction::Ascending, count)
    }

    pub(crate) fn rows_from(
        &mut self,
        table: &Arc<str>,
        span: Span,
        direction: Direction,
        count: usize,
    ) -> Vec<Row> {
        // A scan must see the transaction's own writes. The overlay is built only when a scan first meets one.
        if self.overlay.is_none() && self.has_write_in(table, &span) {
            let overlay = self.overlay.insert(self.view.rows.clone());
            for (Place { table, key, .. }, value) in &self.writes {
                overlay.set(0, table, key, written_row(key, value.as_ref()));
            }
        }

        let own = self.overlay.as_ref().unwrap_or(&self.view.rows);
        let mut read = span.clone();
        let rows = direction.read(own, table, &mut read, count);
        if count > 0 && self.coverage.is_some_and(|coverage| !coverage.has_span(table, &read)) {
            // Each of its own writes may have removed one of the rows.
            self.missed.add_range(table, span, direction, count.saturating_add(self.writes.len()));
        }

        self.reads.note_span(table, read, &self.view.rows);
        rows
    }

    fn has_write_in(&self, table: &Arc<str>, span: &Span) -> bool {
        let from = Place::new(Arc::clone(table), span.from.clone());
        let Some((place, _)) = self.writes.range(from..).next() else { return false };
        place.table == *table && span.contains(&place.key)
    }

    /// Adds a command. The caller has checked that all members understand it.
    pub(crate) fn command(&mut self, command: &Command<'_>) {
        self.command = postcard::to_vec(command).ok();
        if let Command::Add { table, key, .. } = *command {
            self.added_to = Some(Contested::row(&table.into(), key.to_vec()));
        }
    }

    fn has_writes(&self) -> bool {
        !self.writes.is_empty() || self.command.is_some()
    }

    fn discard_writes(&mut self) {
        self.writes.clear();
    }

    /// Whether all rows that it has read are as they were at this log index.
    pub(crate) fn has_read_nothing_after(&self, index: u64) -> bool {
        self.reads.iter().all(|read| self.view.rows.holds(index, &read))
    }

    /// The reads on which it conflicts with any transaction like it: rows that it also writes, and ranges of tables that it
    /// writes to.
    fn contested(&self) -> impl Iterator<Item = Contested> {
        self.reads.iter().filter(|read| self.is_written(read)).map(|read| Contested::of(&read))
    }

    /// Whether the transaction writes the row that it has read or, for a range, any row of that table.
    fn is_written(&self, read: &Read<'_>) -> bool {
        if let Read::Key { key, .. } = read {
            return self.writes.contains_key(&Place::new(read.table().into(), key.to_vec()));
        }

        let table_start = Place::new(read.table().into(), Vec::new());
        let next = self.writes.range(table_start..).next();
        next.is_some_and(|(place, _)| *place.table == *read.table())
    }

    fn written_rows(&self) -> impl Iterator<Item = Contested> {
        let written =
            self.writes.keys().map(|place| Contested::row(&place.table, place.key.clone()));
        written.chain(self.added_to.clone())
    }

    const fn content(&self) -> Content {
        if self.command.is_some() {
            Content::Command
        } else if self.is_owned {
            Content::OwnedRows
        } else {
            Content::Change
        }
    }

    fn as_change(&self) -> Change<'_> {
        let is_owned = self.is_owned;
        let writes = self.writes.iter().map(|(Place { table, key, .. }, value)| match value {
            Some((bytes, form)) => Write { table, key, value: Some(bytes), form: *form, is_owned },
            None => Write { table, key, value: None, form: 0, is_owned },
        });
        Change { at: self.view.index, reads: self.reads.iter().collect(), writes: writes.collect() }
    }
}

pub(crate) fn check_sizes(key: &[u8], value: Option<&Encoded>) -> Result<(), TableError> {
    TableError::check_size(counted::KEY_BYTES, key.len(), KEY_BYTES_MAX)?;
    if let Some((bytes, _)) = value {
        TableError::check_size(counted::VALUE_BYTES, bytes.len(), VALUE_BYTES_MAX)?;
    }
    Ok(())
}

fn written_row(key: &[u8], value: Option<&Encoded>) -> Option<Row> {
    let (bytes, form) = value?;
    Row::new(0, key, (*form, bytes), None)
}

impl fmt::Debug for Tx<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tx")
            .field("at", &self.view.index)
            .field("writes", &self.writes.len())
            .finish_non_exhaustive()
    }
}
