//! The changes of a range of a table as a stream.
//!
//! A stream has no queue that writers fill. It keeps the rows that it has last reported on, and compares them with the
//! latest ones when it is polled. A writer only wakes it, so a slow reader gets fewer changes, and never falls behind.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::ops::RangeBounds;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use futures_core::{FusedStream, Stream};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{NodeForServices, RequestEnd};
use tokio::sync::mpsc;
use tokio::task::coop::poll_proceed;

use super::WATCHES_MAX;
use crate::error::{TableError, counted};
use crate::proto::View;
use crate::proto::keys::{Span, TableKey};
use crate::proto::row::Row;
use crate::proto::tree::{Item as _, Tree};
use crate::proto::wire::Group;
use crate::table::{Table, TableSnapshot};
use crate::transaction::untracked::check_outside_transaction;

/// A row that was put or removed: an item of [`TableChanges`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableChange<K, V> {
    /// The key of the row.
    pub key: K,
    /// The new value; `None` if the row was removed.
    pub value: Option<V>,
    /// The row's version, which increases with each change to the row. For a removal, it is a version of the replica at
    /// which the row was gone.
    pub version: u64,
}

/// Why a [`TableChanges`] stream has ended early. To continue, call [`Table::changes`] again, and start from its snapshot.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TableChangesError {
    /// The node has joined a reformed Raft group, whose versions cannot be compared with the earlier ones.
    #[error(
        "the stream of changes has ended, because the tables were reformed: call `changes` again, and continue from its snapshot"
    )]
    Reformed,
    /// The table cannot be read: `Halted`, `WrongKey` if its key type has changed, or `BadValue` for a value of another
    /// type.
    #[error(transparent)]
    Table(#[from] TableError),
}

/// A stream of the changes within a range of a table, returned by [`Table::changes`].
///
/// It ends after an error, and when the node has shut down.
#[must_use = "streams do nothing unless they are polled"]
pub struct TableChanges<K, V> {
    table: Table<K, V>,
    span: Span,
    group: Group,
    /// The rows as they are after the pending changes. Keeping a whole view would keep old rows of all other tables too.
    rows: Tree<Row>,
    pending: VecDeque<Pending>,
    /// Has a message if the table may have changed. `None` once no further changes will be looked for.
    wakeups: Option<Wakeups>,
    end: RequestEnd,
}

/// The registration of a stream, which ends when this is dropped.
struct Wakeups {
    receiver: mpsc::Receiver<()>,
    streams: Weak<Streams>,
    table: Arc<str>,
    number: u64,
}

struct Pending {
    /// The new row, or the one that was removed.
    row: Row,
    /// The version of the replica, if the row was removed.
    removed_at: Option<u64>,
}

/// Wakes the streams of a node, by table. It is an extension of the node, so the streams end when the node drops its
/// services.
#[derive(Default)]
pub(super) struct Streams(Mutex<OrdMap<Arc<str>, Senders>>);

/// The senders of one table, by [`Wakeups::number`].
type Senders = OrdMap<u64, mpsc::Sender<()>>;

impl<K: TableKey, V: Serialize + DeserializeOwned> Table<K, V> {
    /// Returns a snapshot, and a [`Stream`] of the changes within a range after that snapshot. It is the form of
    /// [`Table::watch`] for code that is not an actor.
    ///
    /// The stream cannot fall behind. Whenever its reader has caught up, it yields the rows that differ from the local replica
    /// at that moment, in key order. So a slow reader gets only the last change to each row. Until then, the stream keeps the
    /// table's earlier rows in memory, as a snapshot does.
    ///
    /// ```
    /// # async fn f(stock: &starlings_tables::Table<String, u32>) -> Result<(), Box<dyn std::error::Error>> {
    /// let (snapshot, mut changes) = stock.changes(..)?;
    /// println!("{} items", snapshot.stats().rows);
    /// drop(snapshot);
    /// while let Some(change) = changes.next().await {
    ///     let change = change?;
    ///     println!("{}: {:?}", change.key, change.value);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `TooLarge` beyond 10,000 streams of this table; `Closed`; and those of [`Table::snapshot`].
    #[doc(alias("subscribe", "stream"))]
    #[expect(clippy::type_complexity, reason = "an alias would hide the two parts")]
    pub fn changes(
        &self,
        keys: impl RangeBounds<K>,
    ) -> Result<(TableSnapshot<K, V>, TableChanges<K, V>), TableError> {
        check_outside_transaction()?;
        let tables = &self.raw.tables;
        // The stream is added first, so that it misses neither a later view nor the end of the node.
        let streams = tables.node().extension(Streams::default);
        let wakeups = Some(streams.add(&self.raw.name)?);
        if tables.node().is_closing() {
            return Err(TableError::Closed);
        }
        tables.shared().watches.0.lock().streams = Arc::downgrade(&streams);
        let view = tables.view()?;
        let changes = TableChanges {
            table: self.clone(),
            span: Span::of(&keys),
            group: view.group,
            rows: rows_of(&view, self.name()),
            pending: VecDeque::new(),
            wakeups,
            end: RequestEnd::default(),
        };
        Ok((self.at(view)?, changes))
    }
}

impl<K: TableKey, V: Serialize + DeserializeOwned> TableChanges<K, V> {
    /// Waits for the next change. Returns `None` after an error, and once the node has shut down.
    ///
    /// # Cancel safety
    /// Nothing is lost when the future is dropped.
    pub async fn next(&mut self) -> Option<Result<TableChange<K, V>, TableChangesError>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    fn poll_change(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<TableChange<K, V>>, TableChangesError>> {
        if self.end.is_due(self.table.raw.tables.node(), cx) {
            return Poll::Ready(Ok(None));
        }
        loop {
            // A reader of many changes must let other tasks run.
            let budget = ready!(poll_proceed(cx));
            if let Some(Pending { row, removed_at }) = self.pending.pop_front() {
                budget.made_progress();
                let key = self.table.key_of(row.key())?;
                let value = removed_at.is_none().then(|| self.table.value_of(&row)).transpose()?;
                let version = removed_at.unwrap_or_else(|| row.version());
                return Poll::Ready(Ok(Some(TableChange { key, value, version })));
            }
            drop(budget);
            let Some(wakeups) = &mut self.wakeups else { return Poll::Ready(Ok(None)) };
            match ready!(wakeups.receiver.poll_recv(cx)) {
                Some(()) => self.compare()?,
                None => return Poll::Ready(Ok(None)),
            }
        }
    }

    /// Finds the changes since the last comparison.
    fn compare(&mut self) -> Result<(), TableChangesError> {
        let view = self.table.raw.tables.view()?;
        if view.group != self.group {
            return Err(TableChangesError::Reformed);
        }
        self.table.raw.check_keys(&view)?;
        let rows = rows_of(&view, self.table.name());
        let mut pending = VecDeque::new();
        rows.changes_since(&self.rows, |old, new| {
            if let Some(row) = new.or(old).filter(|row| self.span.contains(row.key())) {
                let removed_at = new.is_none().then_some(view.index);
                pending.push_back(Pending { row: row.clone(), removed_at });
            }
        });
        (self.rows, self.pending) = (rows, pending);
        Ok(())
    }
}

impl<K: TableKey, V: Serialize + DeserializeOwned> Stream for TableChanges<K, V> {
    type Item = Result<TableChange<K, V>, TableChangesError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let item = ready!(self.poll_change(cx)).transpose();
        if !matches!(item, Some(Ok(_))) {
            self.wakeups = None;
            (self.rows, self.pending) = Default::default();
        }
        Poll::Ready(item)
    }
}

impl<K: TableKey, V: Serialize + DeserializeOwned> FusedStream for TableChanges<K, V> {
    fn is_terminated(&self) -> bool {
        self.wakeups.is_none()
    }
}

impl Streams {
    fn add(self: &Arc<Self>, table: &Arc<str>) -> Result<Wakeups, TableError> {
        let mut by_table = self.0.lock();
        let streams = by_table.entry(Arc::clone(table)).or_default();
        TableError::check_size(counted::WATCHES, streams.len() + 1, WATCHES_MAX)?;
        let (sender, receiver) = mpsc::channel(1);
        let number = streams.last_key_value().map_or(0, |(last, _)| last + 1);
        streams.insert(number, sender);
        Ok(Wakeups { receiver, streams: Arc::downgrade(self), table: Arc::clone(table), number })
    }

    /// Wakes the streams of the tables that differ between two views.
    pub(super) fn on_view(&self, before: &View, view: &View) {
        let written = |view: &View, name: &str| view.rows.table(name).map(|table| table.written);
        self.wake(|name| {
            before.group != view.group || written(before, name) != written(view, name)
        });
    }

    /// Wakes the streams of the selected tables.
    pub(super) fn wake(&self, is_selected: impl Fn(&str) -> bool) {
        for (_, stream) in self.0.lock().iter().filter(|it| is_selected(it.0)).flat_map(|it| it.1) {
            let _ = stream.try_send(());
        }
    }
}

impl Drop for Wakeups {
    fn drop(&mut self) {
        let Some(streams) = self.streams.upgrade() else { return };
        let mut by_table = streams.0.lock();
        let Some(senders) = by_table.get_mut(&self.table) else { return };
        if senders.remove(&self.number).is_some() && senders.is_empty() {
            by_table.remove(&self.table);
        }
    }
}

impl<K, V> fmt::Debug for TableChanges<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TableChanges").field(&self.table.raw.name).finish()
    }
}

fn rows_of(view: &View, table: &str) -> Tree<Row> {
    view.rows.table(table).map(|table| table.rows.clone()).unwrap_or_default()
}

#[cfg(test)]
mod tests;
