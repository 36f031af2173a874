//! Double buffering, as in the left-right pattern, which lets most writes change a table's tree in place although readers never lock it.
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

/// How much memory the spare trees of a store may hold for writes that they have missed, and for the rows that those have removed
/// or replaced. Beyond this, all of them catch up.
const LAG_BYTES_MAX: usize = 1 << 20;

/// The capacity that the list of missed writes keeps after a large transaction.
const MISSED_CAPACITY: usize = 64;

/// The spare trees of a store. Every change to a table that has one must go through it, or remove it.
#[derive(Debug, Default)]
pub(super) struct Spares {
    by_table: BTreeMap<Arc<str>, Spare>,
    /// An upper bound of what [`LAG_BYTES_MAX`] limits.
    lag_bytes: usize,
}

/// An earlier state of a table's tree, and the writes since then.
#[derive(Debug)]
struct Spare {
    tree: Tree<Row>,
    missed: Vec<Missed>,
}

#[derive(Debug)]
enum Missed {
    Insert(Row, Revisions),
    Remove(Row, Revisions),
}

impl Spares {
    /// Puts or removes a row in the `current` tree of a table. Returns the row that previously had the key.
    pub(super) fn set(
        &mut self,
        table: &Arc<str>,
        current: &mut Tree<Row>,
        key: &[u8],
        row: Option<Row>,
    ) -> Option<Row> {
        let spare = match self.by_table.get_mut(table) {
            Some(spare) => spare,
            // The spare begins as a clone, and gets its own nodes as they are written to.
            None => self
                .by_table
                .entry(Arc::clone(table))
                .or_insert(Spare { tree: current.clone(), missed: Vec::new() }),
        };
        let before = spare.set(current, key, row);
        self.lag_bytes += size_of::<Missed>() + before.as_ref().map_or(0, |row| row.bytes().len());
        if self.lag_bytes > LAG_BYTES_MAX {
            self.lag_bytes = 0;
            for spare in self.by_table.values_mut() {
                spare.catch_up();
            }
        }
        before
    }

    /// Removes the spare tree of a table that is being emptied. Freeing a large tree takes long, so that is left to the thread
    /// that drops the table's last snapshot.
    pub(super) fn remove(&mut self, table: &str) {
        if let Some(spare) = self.by_table.remove(table) {
            spare.tree.free_with_last_clone();
        }
    }

    /// Like [`Spares::remove`], for all tables.
    pub(super) fn remove_all(&mut self) {
        for spare in std::mem::take(&mut self.by_table).into_values() {
            spare.tree.free_with_last_clone();
        }
    }
}

impl Spare {
    fn set(&mut self, current: &mut Tree<Row>, key: &[u8], row: Option<Row>) -> Option<Row> {
        if current.is_shared() {
            self.catch_up();
            std::mem::swap(current, &mut self.tree);
        }
        let revisions = current.reserve_revisions();
        if let Some(row) = row {
            self.missed.push(Missed::Insert(row.clone(), revisions));
            return current.insert_with(row, revisions);
        }
        let removed = current.remove_with(key, revisions)?;
        self.missed.push(Missed::Remove(removed.clone(), revisions));
        Some(removed)
    }

    fn catch_up(&mut self) {
        for write in self.missed.drain(..) {
            match write {
                Missed::Insert(row, revisions) => self.tree.insert_with(row, revisions),
                Missed::Remove(row, revisions) => self.tree.remove_with(row.key(), revisions),
            };
        }
        self.missed.shrink_to(MISSED_CAPACITY);
    }
}

#[cfg(test)]
mod tests;
