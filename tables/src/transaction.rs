//! Transactions: a closure runs on a snapshot, and what it writes is applied if what it has read is still so.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::service::Form;

use crate::catalog::{CATALOG, Description, TABLES_MAX};
use crate::error::{TableError, counted};
use crate::lock::{Holder, Token};
use crate::proto::View;
use crate::proto::keys::{Span, TableKey, ToKey, after, bytes_of};
use crate::proto::row::Row;
use crate::proto::rows::Rows;
use crate::proto::tree::Item as _;
use crate::proto::wire::{Change, Write};
use crate::read_set::ReadSet;
use crate::service::{Tables, Written};
use crate::table::{Table, Untyped};
use crate::write_window::WriteKind;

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
pub const TRANSACTION_BYTES_MAX: usize = 4 << 20;

/// The maximum number of rows that a transaction may write, including index rows.
///
/// Each replica takes about 20 ms to apply this many.
pub const WRITES_MAX: usize = 10_000;

/// Most times that a transaction runs before it fails. It waits between the later runs, for up to a second in total.
const RUNS_MAX: u32 = 16;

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
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("examples/transaction.md"))]
#[doc(alias("Transaction", "ACID", "compare-and-swap"))]
pub struct Tx<'a> {
    pub(crate) tables: &'a Tables,
    pub(crate) view: &'a View,
    reads: ReadSet,
    /// By table and key.
    writes: BTreeMap<(Arc<str>, Vec<u8>), Option<Encoded>>,
    /// The snapshot with these writes, once a range was read that has one of them.
    overlay: Option<Rows>,
    /// The number of tables that this transaction is the first to write to.
    new_tables: usize,
    /// How many of them are of the program's tables and their indexes.
    written: usize,
    /// Whether the rows that it writes are held by it: those of a lock.
    pub(crate) is_owned: bool,
    pub(crate) kind: WriteKind,
}

impl Tables {
    /// Runs a serializable transaction. Either all its writes are applied atomically, at a moment when everything that it
    /// read is still current, or none is.
    ///
    /// If another write conflicts with it, the closure runs again, up to 16 times in total. It must therefore have no side
    /// effects other than its writes, and must not block. A transaction that writes nothing, or aborts, has also seen every
    /// write that was acknowledged before the call.
    ///
    /// # Errors
    /// Nothing is written after an error of the closure, such as `Aborted`, `TooLarge` or `BadValue`, or after `NoQuorum`,
    /// `Contended`, `Overloaded`, `Storage`, `Halted` or `Closed`. After `Unknown` or `Forgotten`, the transaction may have
    /// been committed.
    ///
    /// # Cancel safety
    /// If the future is dropped, the transaction may still be committed, at most once and as a whole.
    pub async fn transaction<T>(
        &self,
        body: impl FnMut(&mut Tx<'_>) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        Ok(self.run(body).await?.0)
    }

    /// Like [`Self::transaction`], but also returns the holder of any rows that the transaction owns.
    pub(crate) async fn run<T>(
        &self,
        mut body: impl FnMut(&mut Tx<'_>) -> Result<T, TableError>,
    ) -> Result<(T, Option<(Token, Holder)>), TableError> {
        // Whether this copy has all that was acknowledged before the call.
        let mut is_fresh = false;
        for run in 0..RUNS_MAX {
            if run > 2 {
                // Those that meet again and again part by chance.
                let chance =
                    xxhash_rust::xxh3::xxh3_64(&self.driver().now().as_nanos().to_le_bytes());
                tokio::time::sleep(Duration::from_millis(chance % (1 << (run - 2).min(8)))).await;
            }
            let view = self.first_view().await?;
            let mut tx = Tx {
                tables: self,
                view: &view,
                reads: ReadSet::default(),
                writes: BTreeMap::new(),
                overlay: None,
                new_tables: 0,
                written: 0,
                is_owned: false,
                kind: WriteKind::Ordinary,
            };
            match body(&mut tx) {
                Ok(value) if !tx.writes.is_empty() => {
                    let change = tx.encode()?;
                    let group = view.group;
                    let Tx { is_owned, kind, .. } = tx;
                    drop(tx);
                    drop(view);
                    if let Written::Committed(version, holder) =
                        self.write(group, change, is_owned, kind).await?
                    {
                        return Ok((
                            value,
                            holder.map(|holder| (Token { epoch: group.began, version }, holder)),
                        ));
                    }
                }
                Err(error @ TableError::TooLarge { .. }) => return Err(error),
                outcome => {
                    if is_fresh || tx.reads.is_empty() || tx.holds_in(&*self.fresh_view().await?) {
                        return outcome.map(|value| (value, None));
                    }
                    is_fresh = true;
                }
            }
        }
        Err(TableError::Contended)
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
        table.raw.check_keys(self.view)?;
        self.row(&table.raw.name, bytes_of(key)).map(|row| table.value_of(&row)).transpose()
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
        table.raw.check_keys(self.view)?;
        self.rows(&table.raw.name, Span::of(&keys), count)
            .iter()
            .map(|row| table.pair_of(row))
            .collect()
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
        table.check_keys(self.view)?;
        let is_there = self.row(&table.name, key.clone()).is_some();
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
        let place = (Arc::clone(&table.name), key);
        let places = in_indexes.iter().map(|(place, _)| place).chain([&place]);
        let written = self.written + places.filter(|it| !self.writes.contains_key(it)).count();
        TableError::check_size(counted::WRITES, written, WRITES_MAX)?;
        self.written = written;
        if described.is_none() {
            self.new_tables += 1;
            self.describe(table, &description);
        }
        for ((table, key), value) in in_indexes.into_iter().chain([(place, value)]) {
            self.write(&table, key, value);
        }
        Ok(())
    }

    /// The row of a table in the catalog, unless it is reset.
    pub(crate) fn described(&mut self, table: &Untyped) -> Result<Option<Row>, TableError> {
        let row = self.row(&self.tables.shared().indexes.catalog, table.name.as_bytes().to_vec());
        let count =
            self.view.rows.table(CATALOG).map_or(0, |catalog| catalog.rows.len()) + self.new_tables;
        TableError::check_size(
            counted::TABLES,
            if row.is_some() { 0 } else { count + 1 },
            TABLES_MAX,
        )?;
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
        if let Some(overlay) = &mut self.overlay {
            overlay.set(0, table, &key, written_row(&key, value.as_ref()));
        }
        self.writes.insert((Arc::clone(table), key), value);
    }

    /// Reads one row.
    pub(crate) fn row(&mut self, table: &Arc<str>, key: Vec<u8>) -> Option<Row> {
        let place = (Arc::clone(table), key);
        if let Some(written) = self.writes.get(&place) {
            return written_row(&place.1, written.as_ref());
        }
        let row = self.view.rows.get(table, &place.1).cloned();
        self.reads.note_key(table, place.1, row.is_some());
        row
    }

    /// Reads the first rows of a span.
    pub(crate) fn rows(&mut self, table: &Arc<str>, mut span: Span, count: usize) -> Vec<Row> {
        let written = self.writes.range((Arc::clone(table), span.from.clone())..).next();
        if self.overlay.is_none()
            && written.is_some_and(|((name, key), _)| name == table && span.contains(key))
        {
            let overlay = self.overlay.insert(self.view.rows.clone());
            for ((table, key), value) in &self.writes {
                overlay.set(0, table, key, written_row(key, value.as_ref()));
            }
        }
        let own = self.overlay.as_ref().unwrap_or(&self.view.rows);
        let rows: Vec<_> = own.within(table, span.clone()).take(count).collect();
        if rows.len() == count {
            span.to = Some(
                rows.last().map_or_else(|| span.from.clone(), |row| after(row.key().to_vec())),
            );
        }
        self.reads.note_span(table, span, &self.view.rows);
        rows
    }

    /// Whether all that it has read is so in later rows too.
    fn holds_in(&self, later: &View) -> bool {
        later.group == self.view.group
            && self.reads.iter().all(|read| later.rows.holds(self.view.index, &read))
    }

    fn encode(&self) -> Result<bytes::Bytes, TableError> {
        let writes = self.writes.iter().map(|((table, key), value)| {
            let form = value.as_ref().map_or(0, |(_, form)| *form);
            Write {
                table,
                key,
                value: value.as_ref().map(|(bytes, _)| &bytes[..]),
                form,
                is_owned: self.is_owned,
            }
        });
        let change = Change {
            at: self.view.index,
            reads: self.reads.iter().collect(),
            writes: writes.collect(),
        };
        let bytes = postcard::to_extend(&change, Vec::with_capacity(256)).unwrap_or_default();
        TableError::check_size(counted::TRANSACTION_BYTES, bytes.len(), TRANSACTION_BYTES_MAX)?;
        Ok(bytes.into())
    }
}

pub(crate) fn check_sizes(key: &[u8], value: Option<&Encoded>) -> Result<(), TableError> {
    TableError::check_size(counted::KEY_BYTES, key.len(), KEY_BYTES_MAX)?;
    TableError::check_size(
        counted::VALUE_BYTES,
        value.map_or(0, |(bytes, _)| bytes.len()),
        VALUE_BYTES_MAX,
    )
}

fn written_row(key: &[u8], value: Option<&Encoded>) -> Option<Row> {
    value.and_then(|(bytes, form)| Row::new(0, key, (*form, bytes), None))
}

impl fmt::Debug for Tx<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tx")
            .field("at", &self.view.index)
            .field("writes", &self.writes.len())
            .finish_non_exhaustive()
    }
}
