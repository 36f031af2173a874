//! Watches: actors that get the changes of a range of a table, as the differences between this node's snapshots.

mod changes;

use std::fmt;
use std::ops::RangeBounds;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{AnyPid, Node};

use crate::error::{TableError, counted};
use crate::proto::View;
use crate::proto::keys::{Span, TableKey};
use crate::proto::row::Row;
use crate::proto::tree::Item as _;
use crate::table::{Table, TableSnapshot, Untyped};
use crate::transaction::untracked::check_outside_transaction;
use changes::Streams;
pub use changes::{TableChange, TableChanges, TableChangesError};

/// Most watches of one table on one node; further ones are refused. Each watch searches the changes of every entry.
const WATCHES_MAX: usize = 10_000;

/// Most bytes of rows in the events of one watch that its actor has not dropped. Beyond this, the watch ends. A mailbox
/// has the same limit for messages from other nodes.
const BEHIND_BYTES_MAX: usize = 64 << 20;

/// Identifies a watch of a table on its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TableWatch {
    /// The serial of its actor.
    actor: u64,
    number: u64,
}

/// The event that a subscriber receives when a row in a watched range is put or removed.
///
/// Changes that the replica applies together arrive in key order. If several of them affect one row, only the last is
/// delivered.
pub struct TableChanged<K, V> {
    table: Table<K, V>,
    watch: TableWatch,
    version: u64,
    /// The new row, or the one that was removed.
    row: Row,
    is_removed: bool,
    /// The bytes of all events of its watch.
    behind: Arc<AtomicUsize>,
}

/// The event that tells a subscriber that its watch has ended. Watch again, and continue from the new snapshot.
///
/// This happens if the subscriber falls behind, if the table's key type changes, or if the node halts or joins a
/// reformed Raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableLagged {
    /// The name of the table.
    pub table: Arc<str>,
    /// The watch.
    pub watch: TableWatch,
}

/// Offers an actor one change: the row, whether it is removed, and the version. `false` if the actor takes no more.
type Offer = Box<dyn Fn(&Row, bool, u64) -> bool + Send + Sync>;

struct Watch {
    pid: AnyPid,
    table: Arc<Untyped>,
    span: Span,
    offer: Offer,
}

#[derive(Default)]
pub(crate) struct Watches(Mutex<Watching>);

#[derive(Default)]
struct Watching {
    /// How many were made.
    count: u64,
    by_table: OrdMap<Arc<str>, OrdMap<TableWatch, Watch>>,
    /// The live actors that have ever watched. The end of each is asked for once, since that cannot be taken back.
    actors: OrdSet<AnyPid>,
    streams: Weak<Streams>,
}

impl<K: TableKey, V: Serialize + DeserializeOwned + 'static> Table<K, V> {
    /// Subscribes a local actor to changes within a range, and returns a snapshot. The actor receives a [`TableChanged`]
    /// for each change after that snapshot.
    ///
    /// The watch ends when the actor exits, with [`Table::unwatch`], or with a [`TableLagged`] event. Outside of an actor,
    /// use [`Table::changes`].
    ///
    /// # Errors
    /// `NoProc`; `TooLarge` beyond 10,000 watches; and those of [`Table::snapshot`].
    pub fn watch(
        &self,
        keys: impl RangeBounds<K>,
        pid: &impl AsRef<AnyPid>,
    ) -> Result<(TableWatch, TableSnapshot<K, V>), TableError> {
        check_outside_transaction()?;
        let tables = &self.raw.tables;
        let span = Span::of(&keys);
        let node = tables.node();
        let pid = tables.node().bind(pid.as_ref());
        if !pid.is_local() || !node.is_alive(&pid) {
            return Err(TableError::NoProc);
        }
        let mut guard = tables.shared().watches.0.lock();
        let Some(view) = tables.shared().view.load_full() else {
            drop(guard);
            return Err(tables.why_no_view());
        };
        let snapshot = self.at(view)?;
        let Watching { count, by_table, actors, .. } = &mut *guard;
        let watches = by_table.entry(Arc::clone(&self.raw.name)).or_default();
        TableError::check_size(counted::WATCHES, watches.len() + 1, WATCHES_MAX)?;
        *count += 1;
        let watch = TableWatch { actor: pid.serial(), number: *count };
        let table = self.clone();
        let to = pid.clone();
        let behind = Arc::new(AtomicUsize::new(0));
        let offer = move |row: &Row, is_removed, version| {
            let before = behind.fetch_add(row.bytes().len(), Ordering::Relaxed);
            let row = row.clone();
            let behind = Arc::clone(&behind);
            let changed =
                TableChanged { table: table.clone(), watch, version, row, is_removed, behind };
            before < BEHIND_BYTES_MAX && table.raw.tables.node().offer(&to, changed)
        };
        // The watch keeps the tables, and they it, until its actor has ended.
        let tables = tables.clone();
        let is_first = actors.insert(pid.clone());
        watches.insert(
            watch,
            Watch { pid: pid.clone(), table: Arc::clone(&self.raw), span, offer: Box::new(offer) },
        );
        drop(guard);
        if is_first {
            node.at_end(&pid.clone(), move || {
                let mut watches = tables.shared().watches.0.lock();
                watches.actors.remove(&pid);
                let [first, last] =
                    [0, u64::MAX].map(|number| TableWatch { actor: pid.serial(), number });
                for watches in watches.by_table.values_mut() {
                    watches.extract_if(first..=last, |_, _| true).for_each(drop);
                }
            });
        }
        Ok((watch, snapshot))
    }

    /// Cancels a watch. Returns `false` if it had already ended. Events that are already in the mailbox stay there.
    pub fn unwatch(&self, watch: TableWatch) -> bool {
        let mut watches = self.raw.tables.shared().watches.0.lock();
        watches.by_table.get_mut(self.name()).and_then(|watches| watches.remove(&watch)).is_some()
    }
}

impl Watching {
    fn end_all(&mut self, node: &Node) {
        for (table, watches) in std::mem::take(&mut self.by_table) {
            for (watch, Watch { pid, .. }) in watches {
                node.notify_failure(&pid, TableLagged { table: Arc::clone(&table), watch });
            }
        }
    }
}

impl Watches {
    /// Shows readers no rows any more, and ends all watches.
    pub(crate) fn withdraw(&self, node: &Node, shown: &ArcSwapOption<View>) {
        let mut watches = self.0.lock();
        shown.store(None);
        if let Some(streams) = watches.streams.upgrade() {
            streams.wake(|_| true);
        }
        watches.end_all(node);
    }

    /// Publishes the next rows to readers, and their differences to watchers. Returns the previous rows.
    pub(crate) fn publish(
        &self,
        node: &Node,
        shown: &ArcSwapOption<View>,
        view: &Arc<View>,
    ) -> Option<Arc<View>> {
        // Under the lock, so that a new watch begins either before this or after it.
        let mut watches = self.0.lock();
        let before = shown.swap(Some(Arc::clone(view)))?;
        if let Some(streams) = watches.streams.upgrade() {
            streams.on_view(&before, view);
        }
        // The versions of two groups do not compare.
        if before.group != view.group {
            watches.end_all(node);
        }
        watches.by_table.retain(|name, watches| {
            let mut changes = Vec::new();
            view.rows.changes_in(name, &before.rows, |row, is_removed| {
                changes.push((row.clone(), is_removed));
            });
            if changes.is_empty() {
                return !watches.is_empty();
            }
            watches.retain(|watch, Watch { pid, table, span, offer }| {
                let first = changes.partition_point(|(row, _)| row.key() < span.from.as_slice());
                let mut within =
                    changes.iter().skip(first).take_while(|(row, _)| span.contains(row.key()));
                let goes_on = table.check_keys(view).is_ok()
                    && within.all(|(row, is_removed)| {
                        offer(
                            row,
                            *is_removed,
                            if *is_removed { view.index } else { row.version() },
                        )
                    });
                if !goes_on {
                    node.notify_failure(
                        pid,
                        TableLagged { table: Arc::clone(name), watch: *watch },
                    );
                }
                goes_on
            });
            !watches.is_empty()
        });
        Some(before)
    }
}

impl<K: TableKey, V: Serialize + DeserializeOwned> TableChanged<K, V> {
    /// The table.
    #[must_use]
    pub const fn table(&self) -> &Table<K, V> {
        &self.table
    }

    /// The watch.
    #[must_use]
    pub const fn watch(&self) -> TableWatch {
        self.watch
    }

    /// Returns the row's version, which increases with each change to the row.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// The key of the row.
    ///
    /// # Errors
    /// `WrongKey` if the table was written with another key type.
    pub fn key(&self) -> Result<K, TableError> {
        self.table.key_of(self.row.key())
    }

    /// The new value; `None` if the row is removed.
    ///
    /// # Errors
    /// `BadValue` if the value is of another type.
    pub fn value(&self) -> Result<Option<V>, TableError> {
        (!self.is_removed).then(|| self.table.value_of(&self.row)).transpose()
    }
}

impl<K, V> Drop for TableChanged<K, V> {
    fn drop(&mut self) {
        self.behind.fetch_sub(self.row.bytes().len(), Ordering::Relaxed);
    }
}

/// Omits the key and the value, because events are logged.
impl<K, V> fmt::Debug for TableChanged<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TableChanged").field(&self.table).field(&self.version).finish()
    }
}

impl fmt::Debug for Watches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Watches")
    }
}
