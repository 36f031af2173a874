//! A sorted index of a table's keys, which is built on first use.
//!
//! ```text
//!   changes of the table ──▶ queued ──▶ sorted ◀── the table's entries, sorted by the first caller
//! ```
//!
//! The first caller sorts all keys, while changes to the table are only queued. It then applies the queued changes, a few
//! at a time. Writers therefore never wait for the sorting.
//!
//! Invariant: a change is queued after it was made. So a change made before queueing began is already in the table when
//! the table is read, and all others are queued in the order in which they were made.

#![expect(
    clippy::disallowed_types,
    reason = "the index can have many millions of keys, and is built from unsorted ones"
)]

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound as End;

use parking_lot::{Mutex, RwLock};

use super::entry::Entry;

/// The number of changes that are applied, or entries that are read, under one lock of the index. It takes about 1 ms.
const AT_ONCE: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Order {
    keys: RwLock<Sorted>,
    /// Held by the caller that sorts.
    sorting: Mutex<()>,
}

#[derive(Debug, Default)]
struct Sorted {
    /// `None` while they are being sorted.
    entries: Option<BTreeSet<ByKey>>,
    /// The changes that are not in `entries` yet. It is empty once the index is ready.
    queued: VecDeque<Change>,
}

#[derive(Debug)]
pub(super) enum Change {
    Put(Entry),
    Removed(Entry),
}

/// An entry that is ordered by its key.
#[derive(Debug)]
struct ByKey(Entry);

impl Order {
    /// Records a change to the table.
    pub(super) fn note(&self, change: Change) {
        let Sorted { entries, queued } = &mut *self.keys.write();
        match entries {
            Some(entries) if queued.is_empty() => apply_change(entries, change),
            Some(_) | None => queued.push_back(change),
        }
    }

    /// Whether the order can be read.
    pub(super) fn is_ready(&self) -> bool {
        let keys = self.keys.read();
        keys.entries.is_some() && keys.queued.is_empty()
    }

    /// Builds the index from `entries`, or waits for the caller that is building it. Changes are already being queued
    /// when `entries` is called.
    pub(super) fn make<I: Iterator<Item = Entry>>(&self, entries: impl FnOnce() -> I) {
        if self.is_ready() {
            return;
        }
        let _sorting = self.sorting.lock();
        if self.is_ready() {
            return;
        }
        let sorted = entries().map(ByKey).collect();
        self.keys.write().entries = Some(sorted);
        loop {
            let Sorted { entries, queued } = &mut *self.keys.write();
            let Some(entries) = entries.as_mut().filter(|_| !queued.is_empty()) else {
                // Free the queue's memory.
                *queued = VecDeque::new();
                return;
            };
            let some = AT_ONCE.min(queued.len());
            for change in queued.drain(..some) {
                apply_change(entries, change);
            }
        }
    }

    /// Appends up to [`AT_ONCE`] entries in a range to `found` under one lock, and returns their number.
    fn some(&self, keys: (End<&[u8]>, End<&[u8]>), found: &mut Vec<Entry>) -> usize {
        let sorted = self.keys.read();
        let before = found.len();
        let range = sorted.entries.iter().flat_map(|entries| entries.range::<[u8], _>(keys));
        found.extend(range.take(AT_ONCE).map(|entry| entry.0.clone()));
        found.len() - before
    }

    /// The entries whose keys lie in a range, in their order. Those that change meanwhile may be read before the change
    /// or after it.
    pub(super) fn range(&self, (start, end): (End<&[u8]>, End<&[u8]>)) -> Vec<Entry> {
        let mut found = Vec::new();
        if is_empty(start, end) || self.some((start, end), &mut found) < AT_ONCE {
            return found;
        }
        loop {
            let Some(last) = found.last().cloned() else { return found };
            let start = End::Excluded(last.key());
            if is_empty(start, end) || self.some((start, end), &mut found) < AT_ONCE {
                return found;
            }
        }
    }
}

/// Whether no key lies between two bounds. `BTreeSet::range` panics for some such bounds.
fn is_empty(start: End<&[u8]>, end: End<&[u8]>) -> bool {
    match (start, end) {
        (End::Unbounded, _) | (_, End::Unbounded) => false,
        (End::Included(start), End::Included(end)) => start > end,
        (End::Included(start) | End::Excluded(start), End::Included(end) | End::Excluded(end)) => {
            start >= end
        }
    }
}

fn apply_change(entries: &mut BTreeSet<ByKey>, change: Change) {
    match change {
        Change::Put(entry) => drop(entries.replace(ByKey(entry))),
        Change::Removed(entry) => drop(entries.remove(entry.key())),
    }
}

impl Borrow<[u8]> for ByKey {
    fn borrow(&self) -> &[u8] {
        self.0.key()
    }
}

impl PartialEq for ByKey {
    fn eq(&self, other: &Self) -> bool {
        self.0.key() == other.0.key()
    }
}

impl Eq for ByKey {}

impl PartialOrd for ByKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for ByKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.key().cmp(other.0.key())
    }
}

#[cfg(test)]
mod tests;
