//! Operations on one row that read it and write it in one step.

use std::borrow::Borrow;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Table;
use crate::error::TableError;
use crate::proto::keys::{TableKey, ToKey, bytes_of};
use crate::proto::row::Row;
use crate::proto::wire::Command;
use crate::table::catalog::Description;
use crate::transaction::untracked::check_outside_transaction;
use crate::transaction::{Contested, Strategy, Tx, check_sizes};

/// A value, and the version of its row.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Versioned<V> {
    /// The value.
    pub value: V,
    /// Increases with each write of the row, even if the row was removed in between.
    pub version: u64,
}

impl<K: TableKey, V: Serialize + DeserializeOwned> Table<K, V> {
    /// Performs a linearizable read of one key: the result includes every write that any node acknowledged before this call.
    /// It also works on a node without a replica.
    ///
    /// # Errors
    /// `BadValue` or `WrongKey` if the table was written with other types; `NoQuorum` after 5 s.
    pub async fn fetch<Q: ToKey + ?Sized>(&self, key: &Q) -> Result<Option<V>, TableError>
    where
        K: Borrow<Q>,
    {
        Ok(self.fetch_versioned(key).await?.map(|found| found.value))
    }

    /// Like [`Table::fetch`], but also returns the version for a later [`Table::compare_and_set`].
    ///
    /// # Errors
    /// The same as [`Table::fetch`].
    pub async fn fetch_versioned<Q: ToKey + ?Sized>(
        &self,
        key: &Q,
    ) -> Result<Option<Versioned<V>>, TableError>
    where
        K: Borrow<Q>,
    {
        check_outside_transaction()?;
        let key = bytes_of(key);
        self.raw.tables.catch_up().await?;
        let view = self.raw.tables.view_of_key(self.name(), &key).await?;
        self.raw.check_keys(&view)?;
        let versioned =
            |row: &Row| Ok(Versioned { value: self.value_of(row)?, version: row.version() });
        view.rows.get(self.name(), &key).map(versioned).transpose()
    }

    /// Replaces the value of a key with the result of `change`, and returns that result. `None` stands for no row.
    ///
    /// Updates of one key run one at a time, in the order of their calls on each node. The closure may run more than once if another
    /// node writes the row, so it must have no side effects. Each update takes one round trip to the quorum; for a counter,
    /// [`Table::add`] is much faster.
    ///
    /// ```
    /// # async fn f(tags: &starlings_tables::Table<String, Vec<String>>) -> Result<(), starlings_tables::TableError> {
    /// tags.update("alice", |old| Some([old.unwrap_or_default(), vec!["admin".to_owned()]].concat())).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as [`Tables::transaction`](crate::Tables::transaction).
    ///
    /// # Cancel safety
    /// An update that is dropped may still be committed.
    pub async fn update<Q: ToKey + ?Sized>(
        &self,
        key: &Q,
        mut change: impl FnMut(Option<V>) -> Option<V>,
    ) -> Result<Option<V>, TableError>
    where
        K: Borrow<Q>,
    {
        let key = bytes_of(key);
        let update = self.with_row(&key, |tx, row| {
            let value = change(row.map(|row| self.value_of(row)).transpose()?);
            if value.is_some() || row.is_some() {
                let encoded = value.as_ref().map(|value| self.encode(&key, value)).transpose()?;
                tx.change(&self.raw, key.clone(), encoded)?;
            }
            Ok(value)
        });
        update.await
    }

    /// Sets the value of a key only if the key has no row. Returns whether it has done so.
    ///
    /// # Errors
    /// The same as [`Table::put`].
    ///
    /// # Cancel safety
    /// A write that is dropped may still be committed.
    pub async fn put_if_absent<Q: ToKey + ?Sized>(
        &self,
        key: &Q,
        value: &V,
    ) -> Result<bool, TableError>
    where
        K: Borrow<Q>,
    {
        self.put_if(bytes_of(key), None, value).await
    }

    /// Sets the value of a key only if its row still has this version. Returns whether it has done so.
    ///
    /// # Errors
    /// The same as [`Table::put`].
    ///
    /// # Cancel safety
    /// A write that is dropped may still be committed.
    #[doc(alias("cas", "compare_and_swap"))]
    pub async fn compare_and_set<Q: ToKey + ?Sized>(
        &self,
        key: &Q,
        version: u64,
        value: &V,
    ) -> Result<bool, TableError>
    where
        K: Borrow<Q>,
    {
        self.put_if(bytes_of(key), Some(version), value).await
    }

    /// Removes the row of a key, and returns its value. Of several callers, only one gets it.
    ///
    /// # Errors
    /// The same as [`Tables::transaction`](crate::Tables::transaction). After `BadValue`, the row stays.
    ///
    /// # Cancel safety
    /// If the future is dropped, the row may still be removed, and nobody gets its value.
    pub async fn take<Q: ToKey + ?Sized>(&self, key: &Q) -> Result<Option<V>, TableError>
    where
        K: Borrow<Q>,
    {
        let key = bytes_of(key);
        let taken = self.with_row(&key, |tx, row| {
            let value = row.map(|row| self.value_of(row)).transpose()?;
            tx.take(&self.raw, key.clone()).map(|_| value)
        });
        taken.await
    }

    async fn put_if(
        &self,
        key: Vec<u8>,
        version: Option<u64>,
        value: &V,
    ) -> Result<bool, TableError> {
        let value = self.encode(&key, value)?;
        let put = self.with_row(&key, |tx, row| {
            let is_expected = row.map(Row::version) == version;
            if is_expected {
                tx.change(&self.raw, key.clone(), Some(value.clone()))?;
            }
            Ok(is_expected)
        });
        put.await
    }

    /// Waits in the queue of a row, and runs a transaction that has read it.
    async fn with_row<T>(
        &self,
        key: &[u8],
        mut body: impl FnMut(&mut Tx<'_>, Option<&Row>) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        let queue_at = Some(Contested::row(&self.raw.name, key.to_vec()));
        let run = self.raw.tables.run(Strategy { queue_at, ..Strategy::default() }, |tx| {
            let row = tx.checked_row(&self.raw, key.to_vec())?;
            body(tx, row.as_ref())
        });
        Ok(run.await?.value)
    }
}

impl<K: TableKey> Table<K, i64> {
    /// Adds to a counter atomically, and returns the sum. A key without a row counts as 0.
    ///
    /// Additions never conflict, so many of them share one round trip to the quorum. On a table with an index, they run one at a time
    /// instead, like [`Table::update`].
    ///
    /// # Errors
    /// `Overflow` if the sum does not fit, and those of [`Tables::transaction`](crate::Tables::transaction).
    ///
    /// # Cancel safety
    /// An addition that is dropped may still be committed, at most once.
    #[doc(alias("increment", "update_counter", "fetch_add"))]
    pub async fn add<Q: ToKey + ?Sized>(&self, key: &Q, amount: i64) -> Result<i64, TableError>
    where
        K: Borrow<Q>,
    {
        let key = bytes_of(key);
        check_sizes(&key, None)?;
        let (_, form) = self.encode(&key, &amount)?;
        let addition = self.raw.tables.run(Strategy::default(), |tx| {
            let described = tx.described(&self.raw)?;
            let row = tx.peek(self.name(), &key);
            tx.check_fetched()?;
            let description = Description::read(described.as_ref(), &self.raw.keys)?;
            let before = row.as_ref().map_or(Ok(0), |row| self.value_of(row));
            let sum = before.and_then(|before| {
                before
                    .checked_add(amount)
                    .ok_or_else(|| TableError::Overflow(self.raw.row_text(&key)))
            });
            if sum.is_ok()
                && described.is_some()
                && description.indexes.is_empty()
                && row.is_none_or(|row| row.form() == form)
            {
                tx.command(&Command::Add { table: self.name(), key: &key, amount, form });
                return Ok(None);
            }
            tx.row(&self.raw.name, key.clone());
            let sum = sum?;
            tx.change(&self.raw, key.clone(), Some(self.encode(&key, &sum)?))?;
            Ok(Some(sum))
        });
        let finished = addition.await?;
        Ok(finished.value.unwrap_or_else(|| finished.version.cast_signed()))
    }
}
