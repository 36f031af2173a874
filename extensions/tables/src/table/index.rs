//! Indexes: rows in a table of their own, which each transaction writes along with the rows that they are of.
//!
//! The function of an index is code of the program, so each node that writes has to have it. One that lacks it is refused.

use std::borrow::Borrow;
use std::collections::VecDeque;
use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeBounds;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::Node;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::{Form, NodeForServices};

use crate::error::{TableError, counted};
use crate::proto::View;
use crate::proto::keys::{Span, TableKey, TextKey, ToKey, after, bytes_of};
use crate::proto::row::Row;
use crate::proto::tree::Item as _;
use crate::table::catalog::{
    CATALOG, Description, IndexDescription, check_keys, check_name, index_table,
};
use crate::table::{Table, Untyped};
use crate::transaction::untracked::check_outside_transaction;
use crate::transaction::{Encoded, KEY_BYTES_MAX, Place, Tx};

/// Rows that one transaction adds to an index that is being built, or removes from one. A concurrent write to any of
/// them makes the transaction run again, without that row.
const BATCH: usize = 128;

/// Most rows that a node names in errors as too long for an index. `TooLarge` holds a `&'static str`, so each of these
/// texts stays in memory until the process exits. Later errors name no row.
const LONG_ROWS_MAX: usize = 256;

/// Most dropped tables whose indexes stay declared without a handle. A program may declare an index once, drop its table, and
/// build the index again from another node, so the declarations of the latest ones are kept.
const DROPPED_MAX: usize = 64;

/// A secondary index: it orders the rows of a table by a key that is computed from each value. Several rows may have
/// the same index key.
pub struct Index<I, K, V> {
    table: Table<K, V>,
    name: Arc<str>,
    /// The table of its rows.
    rows: Arc<str>,
    keys: PhantomData<fn(I) -> I>,
}

type KeyOf = Arc<dyn Fn(&Node, &[u8], Form) -> Result<Vec<u8>, TableError> + Send + Sync>;

/// A write to the table of an index.
type Written = (Place, Option<Encoded>);

/// The indexes that the program of this node has declared.
pub(crate) struct Declared {
    /// The name of the catalog, made once.
    pub(crate) catalog: Arc<str>,
    /// By the table of its rows: the kind of its keys, and its function.
    functions: RwLock<OrdMap<Arc<str>, (String, KeyOf)>>,
    /// For each dropped table whose indexes are declared, the beginning of their names; the earliest first.
    dropped: Mutex<VecDeque<String>>,
    /// See [`LONG_ROWS_MAX`].
    long_rows: Mutex<OrdSet<&'static str>>,
}

impl<K: TableKey, V: Serialize + DeserializeOwned + 'static> Table<K, V> {
    /// Declares a secondary index on this node. `key_of` must return the same key for a value on all nodes, and in all
    /// later releases.
    ///
    /// The index is maintained once [`Index::build`] has been called. From then on, a node that has not declared it cannot
    /// write to the table. So declare it in one release, and build it when all nodes run that release.
    ///
    /// If a row's value cannot be decoded as a `V`, writing or removing that row fails with `BadValue` until the index
    /// is removed.
    ///
    /// The declaration outlasts a `drop_table`. It is forgotten only if the table is not created again, no `Index` of it is
    /// left, and 64 other tables with indexes have been dropped since.
    ///
    /// # Errors
    /// `BadName`.
    pub fn index<I: TableKey>(
        &self,
        name: &str,
        key_of: impl Fn(&V) -> I + Send + Sync + 'static,
    ) -> Result<Index<I, K, V>, TableError> {
        check_name(name)?;
        let rows: Arc<str> = index_table(self.name(), name).into();
        let key_of: KeyOf = Arc::new(move |node, value, form| {
            Ok(bytes_of(&key_of(&node.read_kept(value, form).map_err(TableError::BadValue)?)))
        });
        let rows = self.raw.tables.shared().indexes.declare(rows, (I::kind(), key_of));
        Ok(Index { table: self.clone(), name: name.into(), rows, keys: PhantomData })
    }
}

impl<I: TableKey, K: TableKey, V: Serialize + DeserializeOwned> Index<I, K, V> {
    /// Makes all writers maintain the index, and adds the existing rows to it. Does nothing if the index is already built.
    ///
    /// Writes continue meanwhile, and several nodes may call this concurrently.
    ///
    /// # Errors
    /// The errors of [`Tables::transaction`](crate::Tables::transaction). Partial work is not undone, and a later call
    /// starts over. `BadValue` and `TooLarge` name the row that cannot be read, or whose index key is too long.
    /// `NoReplica` on a node without a replica, unless the index is built already.
    pub async fn build(&self) -> Result<(), TableError> {
        let tables = &self.table.raw.tables;
        let begin = |tx: &mut Tx<'_>| {
            // A guest cannot build an index, but its program may make the same call as the others do.
            if tx.check_replica().is_err() {
                return self
                    .mark(tx, |is_built| is_built)?
                    .filter(|is_built| *is_built)
                    .map(Some)
                    .ok_or(TableError::NoReplica);
            }
            let is_kept = self.mark(tx, |is_built| is_built)?.is_some();
            // A removal that broke off has left rows, which no writer has kept since.
            let is_clean = is_kept || tx.rows(&self.rows, Span::default(), 1).is_empty();
            self.mark(tx, |is_built| is_built.or_else(|| is_clean.then_some(false)))
        };
        loop {
            match tables.transaction(begin).await? {
                Some(true) => return Ok(()),
                Some(false) => break,
                None => match self.clear().await {
                    // Another node has begun to build it.
                    Ok(()) | Err(TableError::IndexNotBuilt(_)) => {}
                    Err(error) => return Err(error),
                },
            }
        }
        self.in_batches(
            &self.table.raw.name,
            |tx, row| {
                let index =
                    IndexDescription { name: &self.name, keys: &I::kind(), is_built: false };
                let key = tx.index_key(
                    &self.table.raw,
                    &index,
                    &self.rows,
                    row.key(),
                    (row.value(), row.form()),
                );
                let key = key.map_err(|error| self.name_long_row(error, row))?;
                tx.write(&self.rows, key, Some((Vec::new(), 0)));
                Ok(())
            },
            true,
        )
        .await
    }

    /// Adds the table, the index and the row to a `TooLarge` of a build, whose caller knows none of the rows.
    fn name_long_row(&self, mut error: TableError, row: &Row) -> TableError {
        if let TableError::TooLarge { what, .. } = &mut error {
            let table = &self.table.raw;
            let text = format!(
                "{} `{}` for {}",
                counted::NAMED_INDEX_KEY_BYTES,
                self.name,
                table.row_text(row.key())
            );
            let mut known = table.tables.shared().indexes.long_rows.lock();
            if !known.contains(text.as_str()) && known.len() < LONG_ROWS_MAX {
                known.insert(text.clone().leak());
            }
            *what = known.get(text.as_str()).copied().unwrap_or(what);
        }
        error
    }

    /// Removes the index and its rows. The rows of the table stay.
    ///
    /// # Errors
    /// The same as [`Tables::transaction`](crate::Tables::transaction). A later call removes what is left.
    pub async fn remove(&self) -> Result<(), TableError> {
        let unmark = |tx: &mut Tx<'_>| tx.check_replica().and_then(|()| self.mark(tx, |_| None));
        self.table.raw.tables.transaction(unmark).await?;
        self.clear().await
    }

    /// Removes the rows of an index that is not kept.
    async fn clear(&self) -> Result<(), TableError> {
        let remove = |tx: &mut Tx<'_>, row: &Row| {
            tx.write(&self.rows, row.key().to_vec(), None);
            Ok(())
        };
        self.in_batches(&self.rows, remove, false).await
    }

    /// Waits until the local replica has every write that any node acknowledged before this call, so that the next read of the
    /// index is linearizable, as in `by_city.fresh().await?.get("Oslo")?`.
    ///
    /// # Errors
    /// The same as [`Table::fresh`].
    pub async fn fresh(&self) -> Result<&Self, TableError> {
        self.table.raw.tables.fresh_view().await.map(|_| self)
    }

    /// Returns the rows that have this index key, from the local replica, sorted by primary key.
    ///
    /// # Errors
    /// `IndexNotBuilt`, and those of [`Table::get`].
    pub fn get<Q: ToKey + ?Sized>(&self, key: &Q) -> Result<Vec<(K, V)>, TableError>
    where
        I: Borrow<Q>,
    {
        self.within(Span::beginning_with(bytes_of(key)))?.collect()
    }

    /// Returns the rows whose index keys are within a range, sorted by index key.
    ///
    /// # Errors
    /// The same as [`Index::get`].
    pub fn range<R: RangeBounds<I>>(
        &self,
        keys: R,
    ) -> Result<
        impl DoubleEndedIterator<Item = Result<(K, V), TableError>> + use<I, K, V, R>,
        TableError,
    > {
        self.within(Span::of_first_parts(&keys))
    }

    /// Returns the rows whose index keys start with this text, sorted by index key.
    ///
    /// # Errors
    /// The same as [`Index::get`].
    pub fn starts_with(
        &self,
        start: &str,
    ) -> Result<
        impl DoubleEndedIterator<Item = Result<(K, V), TableError>> + use<I, K, V>,
        TableError,
    >
    where
        I: TextKey,
    {
        self.within(Span::of_text_start(start))
    }

    fn within(
        &self,
        span: Span,
    ) -> Result<
        impl DoubleEndedIterator<Item = Result<(K, V), TableError>> + use<I, K, V>,
        TableError,
    > {
        check_outside_transaction()?;
        let view = self.table.raw.tables.view()?;
        let table = self.table.clone();
        self.check_built(view.rows.get(CATALOG, table.name().as_bytes()))?;
        let rows = view.rows.within(&self.rows, span);
        Ok(rows.filter_map(move |row| {
            Some(table.pair_of(view.rows.get(table.name(), own_key::<I>(&row)?)?))
        }))
    }

    fn check_built(&self, described: Option<&Row>) -> Result<(), TableError> {
        let description = Description::read(described, &self.table.raw.keys)?;
        let index =
            description.indexes.iter().find(|index| index.name == &*self.name && index.is_built);
        check_keys(index.ok_or_else(|| self.not_built())?.keys, &I::kind())
    }

    fn not_built(&self) -> TableError {
        TableError::IndexNotBuilt(self.name.to_string())
    }

    /// Updates the index's entry in the table's description, and returns the new value: whether the index is built, or
    /// `None` if it is not maintained.
    fn mark(
        &self,
        tx: &mut Tx<'_>,
        change: impl Fn(Option<bool>) -> Option<bool>,
    ) -> Result<Option<bool>, TableError> {
        let described = tx.described(&self.table.raw)?;
        let keys = I::kind();
        let mut description = Description::read(described.as_ref(), &self.table.raw.keys)?;
        let before = description.indexes.extract_if(.., |index| index.name == &*self.name).last();
        let is_built = change(before.map(|index| index.is_built));
        before
            .filter(|_| is_built.is_some())
            .map_or(Ok(()), |index| check_keys(index.keys, &keys))?;
        if is_built != before.map(|index| index.is_built) {
            description.indexes.extend(is_built.map(|is_built| IndexDescription {
                name: &self.name,
                keys: &keys,
                is_built,
            }));
            tx.describe(&self.table.raw, &description);
        }
        Ok(is_built)
    }

    /// Visits the rows of a table that are older than its description, some in each transaction, for as long as the index
    /// is kept, or is not. One that is kept is built by the last of them: writers put later rows into it.
    async fn in_batches(
        &self,
        table: &Arc<str>,
        visit: impl Fn(&mut Tx<'_>, &Row) -> Result<(), TableError>,
        is_kept: bool,
    ) -> Result<(), TableError> {
        // The version of the table's description, and the key before which all rows were visited under it.
        let mut next = Some((None, Vec::new()));
        while let Some((seen, from)) = &next {
            let batch = |tx: &mut Tx<'_>| {
                tx.check_replica()?;
                match self.mark(tx, |is_built| is_built)? {
                    is_built if is_built.is_some() != is_kept => return Err(self.not_built()),
                    Some(true) => return Ok(None),
                    _ => {}
                }
                // Under another description, the index may have been removed and begun again.
                let version = tx.described(&self.table.raw)?.as_ref().map(Row::version);
                let from = if version == *seen { from.clone() } else { Vec::new() };
                let rows = tx.view.rows.within(table, Span { from, to: None });
                let rows: Vec<_> = rows
                    .filter(|row| !is_kept || Some(row.version()) <= version)
                    .take(BATCH)
                    .collect();
                for row in &rows {
                    tx.row(table, row.key().to_vec());
                    visit(tx, row)?;
                }
                if rows.len() < BATCH {
                    self.mark(tx, |is_built| is_built.map(|_| true))?;
                }
                Ok(rows.get(BATCH - 1).map(|row| (version, after(row.key().to_vec()))))
            };
            match self.table.raw.tables.transaction(batch).await {
                // Each conflict has left fewer old rows.
                Err(TableError::Contended) => {}
                later => next = later?,
            }
        }
        Ok(())
    }
}

/// The key of the row that a row of an index is of.
fn own_key<I: TableKey>(row: &Row) -> Option<&[u8]> {
    let mut key = row.key();
    I::take(&mut key).map(|_| key)
}

impl Tx<'_> {
    /// Returns the rows that have this key in an index.
    ///
    /// If another write gives the key to a row or takes it from one before the commit, the transaction conflicts. A
    /// transaction can therefore enforce unique keys.
    ///
    /// # Errors
    /// The same as [`Index::get`].
    pub fn find<I, K, V, Q>(
        &mut self,
        index: &Index<I, K, V>,
        key: &Q,
    ) -> Result<Vec<(K, V)>, TableError>
    where
        I: TableKey + Borrow<Q>,
        K: TableKey,
        V: Serialize + DeserializeOwned,
        Q: ToKey + ?Sized,
    {
        self.find_within(index, Span::beginning_with(bytes_of(key)))
    }

    /// Returns the rows whose index keys are within a range, sorted by index key. A row that enters or leaves the range before
    /// the commit makes the transaction conflict.
    ///
    /// # Errors
    /// The same as [`Index::get`].
    pub fn find_range<I: TableKey, K: TableKey, V: Serialize + DeserializeOwned>(
        &mut self,
        index: &Index<I, K, V>,
        keys: impl RangeBounds<I>,
    ) -> Result<Vec<(K, V)>, TableError> {
        self.find_within(index, Span::of_first_parts(&keys))
    }

    fn find_within<I: TableKey, K: TableKey, V: Serialize + DeserializeOwned>(
        &mut self,
        index: &Index<I, K, V>,
        span: Span,
    ) -> Result<Vec<(K, V)>, TableError> {
        let table = &index.table;
        let described = self.described(&table.raw)?;
        let found = self.rows(&index.rows, span, usize::MAX);
        let row_of = |entry: &Row| self.row(&table.raw.name, own_key::<I>(entry)?.to_vec());
        let rows: Vec<_> = found.iter().filter_map(row_of).collect();
        self.check_fetched()?;
        index.check_built(described.as_ref())?;
        rows.iter().map(|row| table.pair_of(row)).collect()
    }

    /// What a write to a table changes in its indexes.
    pub(crate) fn index_changes(
        &mut self,
        table: &Untyped,
        description: &Description<'_>,
        key: &[u8],
        value: Option<&Encoded>,
    ) -> Result<Vec<Written>, TableError> {
        let mut changes = Vec::new();
        let before = description.indexes.first().and_then(|_| self.row(&table.name, key.to_vec()));
        for index in &description.indexes {
            let rows: Arc<str> = index_table(&table.name, index.name).into();
            let key_of = |value| self.index_key(table, index, &rows, key, value);
            let old = match before.as_ref().map(|row| key_of((row.value(), row.form()))) {
                // Such a row is not in the index.
                Some(Err(TableError::TooLarge { .. })) => None,
                old => old.transpose()?,
            };
            let new = value.map(|(bytes, form)| key_of((bytes, *form))).transpose()?;
            if old != new || !index.is_built {
                changes.extend(
                    old.filter(|old| Some(old) != new.as_ref())
                        .map(|key| (Place::new(Arc::clone(&rows), key), None)),
                );
                changes.extend(
                    new.map(|key| (Place::new(Arc::clone(&rows), key), Some((Vec::new(), 0)))),
                );
            }
        }
        Ok(changes)
    }

    /// The key of a row in the table of an index.
    fn index_key(
        &self,
        table: &Untyped,
        index: &IndexDescription<'_>,
        rows: &str,
        key: &[u8],
        (value, form): (&[u8], Form),
    ) -> Result<Vec<u8>, TableError> {
        let declared = self.tables.shared().indexes.functions.read().get(rows).cloned();
        let (declared, key_of) =
            declared.ok_or_else(|| TableError::UndeclaredIndex(index.name.to_owned()))?;
        check_keys(index.keys, &declared)?;
        let subject = || format!("{}, for index `{}`", table.row_text(key), index.name);
        let first =
            key_of(self.tables.node(), value, form).map_err(|error| error.about(subject))?;
        TableError::check_size(counted::INDEX_KEY_BYTES, first.len(), KEY_BYTES_MAX)?;
        Ok([&first, key].concat())
    }
}

impl Declared {
    /// Declares an index, and forgets those of tables that were dropped long ago. Returns the name that the handles of the
    /// index share with its declaration, whose reference count therefore tells whether one is left.
    fn declare(&self, rows: Arc<str>, function: (String, KeyOf)) -> Arc<str> {
        // The program's closures are dropped after the locks.
        let mut forgotten = Vec::new();
        let (mut functions, mut dropped) = (self.functions.write(), self.dropped.lock());
        dropped.retain(|prefix| !rows.starts_with(prefix));
        let excess = dropped.len().saturating_sub(DROPPED_MAX);
        for prefix in dropped.drain(..excess) {
            let is_unused = |it: &Arc<str>| it.starts_with(&prefix) && Arc::strong_count(it) == 1;
            forgotten.extend(functions.extract_if(.., |it, _| is_unused(it)).map(|it| it.1));
        }
        let rows = functions.get_key_value(&rows).map_or(rows, |it| Arc::clone(it.0));
        forgotten.extend(functions.insert(Arc::clone(&rows), function));
        rows
    }

    /// Notes the tables that were dropped or created again between two views.
    pub(crate) fn on_view(&self, before: &View, view: &View) {
        let written = |view: &View| view.rows.table(CATALOG).map(|table| table.written);
        let functions = self.functions.read();
        if functions.is_empty() || written(before) == written(view) {
            return;
        }
        let mut dropped = self.dropped.lock();
        view.rows.changes_in(CATALOG, &before.rows, |row, is_removed| {
            let prefix = index_table(&String::from_utf8_lossy(row.key()), "");
            dropped.retain(|it| *it != prefix);
            if is_removed && functions.keys().any(|it| it.starts_with(&prefix)) {
                dropped.push_back(prefix);
            }
        });
    }
}

impl Default for Declared {
    fn default() -> Self {
        let (functions, dropped, long_rows) = Default::default();
        Self { catalog: CATALOG.into(), functions, dropped, long_rows }
    }
}

impl fmt::Debug for Declared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.functions.read().keys()).finish()
    }
}

impl<I, K, V> Clone for Index<I, K, V> {
    fn clone(&self) -> Self {
        Self {
            table: self.table.clone(),
            name: Arc::clone(&self.name),
            rows: Arc::clone(&self.rows),
            keys: PhantomData,
        }
    }
}

impl<I, K, V> fmt::Debug for Index<I, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Index").field(&self.table).field(&self.name).finish()
    }
}
