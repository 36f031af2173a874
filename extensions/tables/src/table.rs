//! One table, with the types of its keys and values: reads from this node's copy, and single writes.
//!
//! Reads fail until a replica has once been up to date, because a node that has just started would show an empty table.

mod atomic;
pub(crate) mod catalog;
mod clearing;
pub(crate) mod fetch;
pub(crate) mod index;
pub(crate) mod reserved;
pub(crate) mod watch;

use std::borrow::Borrow;
use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::internal::services::ReadBack;

use crate::error::TableError;
use crate::proto::View;
use crate::proto::keys::{
    Span, TableKey, TextKey, ToKey, bytes_of, key_of, key_text, mismatched_prefix,
};
use crate::proto::row::Row;
use crate::proto::rows::{Rows, Within};
use crate::proto::tree::Item as _;
use crate::service::Tables;
use crate::transaction::Encoded;
use crate::transaction::untracked::check_outside_transaction;
pub use atomic::Versioned;
use catalog::{CATALOG, Description, check_name};

/// A sorted map that is replicated with Raft. `node.open_table(name)` returns this handle, which is cheap to clone.
///
/// Use a table for data on which nodes must not disagree, such as accounts or stock. If writes must keep working without
/// a quorum, use a cache instead. To change several rows atomically, or to write a value that depends on a read, use a
/// [transaction](Tables::transaction).
///
/// A write returns once a quorum of the voters has it. Reads use the local replica, from any thread and without waiting.
/// They see this node's own writes immediately, and the writes of other nodes shortly after. For a linearizable read, use
/// [`Table::fetch`] or [`Table::fresh`].
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("examples/table.md"))]
#[doc(alias("replicated map", "key-value store", "strong consistency"))]
pub struct Table<K, V> {
    pub(crate) raw: Arc<Untyped>,
    types: PhantomData<fn(K) -> V>,
}

/// A table, whatever its types are.
#[derive(Debug)]
pub(crate) struct Untyped {
    pub(crate) tables: Tables,
    pub(crate) name: Arc<str>,
    /// The kind of its keys.
    pub(crate) keys: String,
    /// The version of the catalog that was seen to have that kind, mixed with the beginning of its group.
    checked: AtomicU64,
}

/// An immutable view of a table at one moment. Its rows stay in memory for as long as the snapshot exists.
pub struct TableSnapshot<K, V> {
    table: Table<K, V>,
    view: Arc<View>,
}

/// A double-ended iterator over rows of a snapshot, in key order.
#[must_use = "iterators do nothing until they are consumed"]
pub struct TableRows<K, V> {
    table: Table<K, V>,
    rows: Within,
    /// Why there are no rows. It is the only item.
    error: Option<WrongPrefix>,
}

/// The kind of a prefix that cannot begin the keys of a table.
struct WrongPrefix(String);

/// The size of a table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableStats {
    /// The number of rows.
    pub rows: usize,
    /// The size of all keys and values in bytes, plus 19 bytes for each row.
    pub bytes: usize,
    /// The version of the table's last change.
    pub version: u64,
    /// The number of rows whose values are stored by position, without field names. Change the value type only once
    /// this is 0: see [`Table::rewrite`].
    pub rows_without_names: usize,
}

impl TableStats {
    pub(crate) fn of(rows: &Rows, name: &str) -> Self {
        rows.table(name).map_or_else(Self::default, |table| Self {
            rows: table.rows.len(),
            bytes: table.bytes,
            version: table.written,
            rows_without_names: table.rows.len() - rows.named_rows(name),
        })
    }
}

impl Tables {
    /// Opens a table, which is empty until it is written to.
    ///
    /// This waits for up to 5 s until the local replica has caught up for the first time. Without a quorum the table still
    /// opens, so that nodes can start one after the other, but its reads fail until there is a quorum.
    ///
    /// The first write determines the table's key type.
    ///
    /// # Errors
    /// `NoTables`, `BadName`, `WrongKey`, `Halted` or `Closed`.
    pub async fn open<K: TableKey, V: Serialize + DeserializeOwned>(
        &self,
        name: &str,
    ) -> Result<Table<K, V>, TableError> {
        check_name(name)?;
        let checked = AtomicU64::new(0);
        let raw = Untyped { tables: self.clone(), name: name.into(), keys: K::kind(), checked };
        match self.first_view().await {
            Ok(view) => raw.check_keys(&view)?,
            Err(TableError::NoQuorum(_) | TableError::NoReplica) => {}
            Err(error) => return Err(error),
        }
        Ok(Table { raw: Arc::new(raw), types: PhantomData })
    }

    /// Lets a table that has no rows and no indexes take a different key type with its next write.
    ///
    /// # Errors
    /// `NotEmpty`, `BadName`, and those of [`Tables::transaction`].
    pub async fn reset(&self, name: &str) -> Result<(), TableError> {
        check_name(name)?;
        let reset = self.transaction(|tx| {
            let catalog = CATALOG.into();
            let key = name.as_bytes().to_vec();
            let row = tx.row(&catalog, key.clone());
            let Some(description) = Description::decode(row.as_ref())? else { return Ok(()) };
            if !description.indexes.is_empty()
                || !tx.rows(&name.into(), Span::default(), 1).is_empty()
            {
                return Err(TableError::NotEmpty);
            }
            tx.write(&catalog, key, Some(Encoded::default()));
            Ok(())
        });
        reset.await
    }
}

impl Untyped {
    /// Refuses rows with another kind of key: the table may have been empty when it was opened.
    pub(crate) fn check_keys(&self, view: &View) -> Result<(), TableError> {
        let Some(catalog) = view.rows.table(CATALOG) else { return Ok(()) };
        let version = catalog.written ^ view.group.began;
        if self.checked.load(Ordering::Relaxed) != version {
            Description::read(catalog.rows.get(self.name.as_bytes()), &self.keys)?;
            self.checked.store(version, Ordering::Relaxed);
        }
        Ok(())
    }

    /// The error for a prefix whose kind cannot begin the keys.
    pub(crate) fn wrong_prefix(&self, kind: &str) -> TableError {
        TableError::WrongKey {
            stored: self.keys.clone(),
            wanted: format!("keys that begin with {kind}"),
        }
    }

    /// Names a row in an error.
    pub(crate) fn row_text(&self, key: &[u8]) -> String {
        format!("row {} of table `{}`", key_text(&self.keys, key), self.name)
    }
}

impl<K: TableKey, V: Serialize + DeserializeOwned> Table<K, V> {
    /// Returns the table's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.raw.name
    }

    /// Returns the value of a key from the local replica.
    ///
    /// # Errors
    /// `BadValue` or `WrongKey` if the table was written with other types. `NoQuorum` until the local replica has caught up
    /// for the first time, and `NoReplica` on a node that has none. `UntrackedRead` within the closure of a transaction.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("examples/table/get.md"))]
    pub fn get<Q: ToKey + ?Sized>(&self, key: &Q) -> Result<Option<V>, TableError>
    where
        K: Borrow<Q>,
    {
        check_outside_transaction()?;
        let view = self.raw.tables.shared().view.load();
        let view = view.as_ref().ok_or_else(|| self.raw.tables.why_no_view())?;
        self.raw.check_keys(view)?;
        view.rows.get(self.name(), &bytes_of(key)).map(|row| self.value_of(row)).transpose()
    }

    /// Returns the rows within a range, from a snapshot of the local replica.
    ///
    /// # Errors
    /// The same as [`Table::snapshot`].
    pub fn range(&self, keys: impl RangeBounds<K>) -> Result<TableRows<K, V>, TableError> {
        Ok(self.snapshot()?.range(keys))
    }

    /// Returns the rows whose keys start with this text, from the local replica. For tuple keys, the first element is
    /// compared.
    ///
    /// ```
    /// # fn f(pages: &starlings_tables::Table<String, u64>) -> Result<(), starlings_tables::TableError> {
    /// for row in pages.starts_with("/docs/")? {
    ///     let (path, visits) = row?;
    ///     println!("{path}: {visits}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as [`Table::snapshot`].
    pub fn starts_with(&self, start: &str) -> Result<TableRows<K, V>, TableError>
    where
        K: TextKey,
    {
        Ok(self.snapshot()?.starts_with(start))
    }

    /// Returns a snapshot of the local replica. This costs no more than cloning an `Arc`.
    ///
    /// # Errors
    /// `WrongKey`, or `NoQuorum` until the local replica has caught up for the first time. `UntrackedRead` within the closure of a
    /// transaction.
    pub fn snapshot(&self) -> Result<TableSnapshot<K, V>, TableError> {
        check_outside_transaction()?;
        self.at(self.raw.tables.view()?)
    }

    /// Performs a linearizable read: returns a snapshot with every write that any node acknowledged before this call.
    ///
    /// # Errors
    /// `WrongKey`; `NoQuorum` after 5 s.
    pub async fn fresh(&self) -> Result<TableSnapshot<K, V>, TableError> {
        check_outside_transaction()?;
        self.at(self.raw.tables.fresh_view().await?)
    }

    /// Sets the value of a key.
    ///
    /// # Errors
    /// `BadValue` if the value could not be read back as a `V`, and those of [`Tables::transaction`].
    ///
    /// # Cancel safety
    /// A write that is dropped may still be committed.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("examples/table/put.md"))]
    pub fn put<Q: ToKey + ?Sized>(
        &self,
        key: &Q,
        value: &V,
    ) -> impl Future<Output = Result<(), TableError>> + Send + use<'_, K, V, Q>
    where
        K: Borrow<Q>,
    {
        let key = bytes_of(key);
        let value = self.encode(&key, value);
        async move {
            let value = value?;
            self.raw
                .tables
                .transaction(|tx| tx.change(&self.raw, key.clone(), Some(value.clone())))
                .await
        }
    }

    /// Removes the row of a key. Returns `false` if there was none.
    ///
    /// # Errors
    /// The same as [`Tables::transaction`].
    ///
    /// # Cancel safety
    /// A write that is dropped may still be committed.
    pub fn remove<Q: ToKey + ?Sized>(
        &self,
        key: &Q,
    ) -> impl Future<Output = Result<bool, TableError>> + Send + use<'_, K, V, Q>
    where
        K: Borrow<Q>,
    {
        let key = bytes_of(key);
        self.raw.tables.transaction(move |tx| tx.take(&self.raw, key.clone()))
    }

    pub(crate) fn at(&self, view: Arc<View>) -> Result<TableSnapshot<K, V>, TableError> {
        self.raw.check_keys(&view)?;
        Ok(TableSnapshot { table: self.clone(), view })
    }

    pub(crate) fn encode(&self, key: &[u8], value: &V) -> Result<Encoded, TableError> {
        let encoded = self.raw.tables.encode_value(value, &[ReadBack::unchanged::<V>()]);
        encoded.map_err(|error| error.about(|| self.raw.row_text(key)))
    }

    pub(crate) fn value_of(&self, row: &Row) -> Result<V, TableError> {
        let value = self.raw.tables.decode_value(row);
        value.map_err(|error| error.about(|| self.raw.row_text(row.key())))
    }

    pub(crate) fn key_of(&self, key: &[u8]) -> Result<K, TableError> {
        key_of(key).ok_or_else(|| TableError::WrongKey {
            stored: "of a different type".to_owned(),
            wanted: K::kind(),
        })
    }

    pub(crate) fn pair_of(&self, row: &Row) -> Result<(K, V), TableError> {
        Ok((self.key_of(row.key())?, self.value_of(row)?))
    }
}

impl<K: TableKey, V: Serialize + DeserializeOwned> TableSnapshot<K, V> {
    /// The value of a key.
    ///
    /// # Errors
    /// `BadValue` if the stored value is of another type.
    pub fn get<Q: ToKey + ?Sized>(&self, key: &Q) -> Result<Option<V>, TableError>
    where
        K: Borrow<Q>,
    {
        let row = self.view.rows.get(self.table.name(), &bytes_of(key));
        row.map(|row| self.table.value_of(row)).transpose()
    }

    /// The rows within a range.
    pub fn range(&self, keys: impl RangeBounds<K>) -> TableRows<K, V> {
        self.within(Span::of(&keys))
    }

    /// For tuple keys, returns the rows whose keys begin with the given element or elements.
    ///
    /// Elements are compared whole. To match the start of a string, use [`TableSnapshot::starts_with`].
    ///
    /// The compiler does not check the type of `first`, so write `&7_u64` instead of `&7`, which is an `i32`. If the
    /// type differs from that of the leading elements, the iterator yields only the error `WrongKey`. As an exception,
    /// an argument other than an `i32` still finds the rows whose keys happen to begin with its bytes.
    pub fn prefix(&self, first: &(impl ToKey + ?Sized)) -> TableRows<K, V> {
        let found = self.within(Span::beginning_with(bytes_of(first)));
        let Some(kind) = mismatched_prefix(&self.table.raw.keys, first) else { return found };
        // A `u32` may be meant as the upper half of a `u64`. An `i32` is a literal without a type.
        if !kind.contains("i32") && found.rows.clone().advance().is_some() {
            return found;
        }
        let nothing = self.within(Span { from: Vec::new(), to: Some(Vec::new()) });
        TableRows { error: Some(WrongPrefix(kind)), ..nothing }
    }

    /// Returns the rows whose keys start with this text. For tuple keys, the first element is compared.
    pub fn starts_with(&self, start: &str) -> TableRows<K, V>
    where
        K: TextKey,
    {
        self.within(Span::of_text_start(start))
    }

    /// The size of the table.
    #[must_use]
    pub fn stats(&self) -> TableStats {
        TableStats::of(&self.view.rows, self.table.name())
    }

    fn within(&self, span: Span) -> TableRows<K, V> {
        TableRows {
            table: self.table.clone(),
            rows: self.view.rows.within(self.table.name(), span),
            error: None,
        }
    }
}

impl<K, V> TableRows<K, V> {
    fn take_error(&mut self) -> Option<TableError> {
        let WrongPrefix(kind) = self.error.take()?;
        Some(self.table.raw.wrong_prefix(&kind))
    }
}

impl<K: TableKey, V: Serialize + DeserializeOwned> Iterator for TableRows<K, V> {
    type Item = Result<(K, V), TableError>;

    fn next(&mut self) -> Option<Self::Item> {
        let pair = self.rows.advance().map(|row| self.table.pair_of(row));
        pair.or_else(|| self.take_error().map(Err))
    }
}

impl<K: TableKey, V: Serialize + DeserializeOwned> DoubleEndedIterator for TableRows<K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let pair = self.rows.next_back().map(|row| self.table.pair_of(&row));
        pair.or_else(|| self.take_error().map(Err))
    }
}

impl<K, V> Clone for Table<K, V> {
    fn clone(&self) -> Self {
        Self { raw: Arc::clone(&self.raw), types: PhantomData }
    }
}

impl<K, V> Clone for TableSnapshot<K, V> {
    fn clone(&self) -> Self {
        Self { table: self.table.clone(), view: Arc::clone(&self.view) }
    }
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Table").field(&self.raw.name).finish()
    }
}

impl<K, V> fmt::Debug for TableSnapshot<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TableSnapshot").field(&self.table.raw.name).field(&self.view.index).finish()
    }
}

impl<K, V> fmt::Debug for TableRows<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TableRows").field(&self.table.raw.name).finish()
    }
}
