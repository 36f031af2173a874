//! Double buffering, which lets most writes change a table's tree in place although readers never lock it.
//!
//! Readers share the tree that was published last, so a write to it would copy a node on each level. The store therefore
//! also keeps the tree that was published before, which readers have usually let go of. It applies the writes that this
//! spare tree has missed, and swaps the two. The trees have nodes of their own, and share the rows.
//!
//! Only the speed depends on what readers do: a node that a snapshot still uses is copied, as in any tree.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::row::Row;
use super::tree::{Item as _, Revisions, Tree};

/// Most writes that a spare tree may miss. The largest transaction fits, so that it copies no nodes.
const MISSED_MAX: usize = 1 << 14;

/// Most bytes of removed and replaced rows that the spare tree of one table keeps in memory.
const STALE_BYTES_MAX: usize = 256 << 10;

/// The capacity that the list of missed writes keeps after a large transaction.
const MISSED_CAPACITY: usize = 64;

/// The spare trees of a store, by table. Every change to such a table must go through its spare, or remove it.
pub(super) type Spares = BTreeMap<Arc<str>, Spare>;

/// An earlier state of a table's tree, and the writes since then.
#[derive(Debug)]
pub(super) struct Spare {
    tree: Tree<Row>,
    missed: Vec<Missed>,
    /// The bytes of the rows that the missed writes have removed or replaced.
    stale_bytes: usize,
}

#[derive(Debug)]
enum Missed {
    Insert(Row, Revisions),
    Remove(Row, Revisions),
}

impl Spare {
    /// The spare begins as a clone, and gets its own nodes as they are written to.
    pub(super) fn of(tree: &Tree<Row>) -> Self {
        Self { tree: tree.clone(), missed: Vec::new(), stale_bytes: 0 }
    }

    /// Puts or removes a row of the `current` tree. Returns the row that previously had the key.
    pub(super) fn set(
        &mut self,
        current: &mut Tree<Row>,
        key: &[u8],
        row: Option<Row>,
    ) -> Option<Row> {
        if current.is_shared() {
            self.catch_up();
            std::mem::swap(current, &mut self.tree);
        }
        let revisions = current.reserve_revisions();
        let before = if let Some(row) = row {
            self.missed.push(Missed::Insert(row.clone(), revisions));
            current.insert_with(row, revisions)
        } else {
            let removed = current.remove_with(key, revisions)?;
            self.missed.push(Missed::Remove(removed.clone(), revisions));
            Some(removed)
        };
        self.stale_bytes += before.as_ref().map_or(0, |row| row.bytes().len());
        if self.missed.len() >= MISSED_MAX || self.stale_bytes > STALE_BYTES_MAX {
            self.catch_up();
        }
        before
    }

    fn catch_up(&mut self) {
        for write in self.missed.drain(..) {
            match write {
                Missed::Insert(row, revisions) => self.tree.insert_with(row, revisions),
                Missed::Remove(row, revisions) => self.tree.remove_with(row.key(), revisions),
            };
        }
        self.missed.shrink_to(MISSED_CAPACITY);
        self.stale_bytes = 0;
    }
}

#[cfg(test)]
mod tests;
