//! Double buffering, as in the left-right pattern, which lets most writes change a table's tree in place although readers never lock it.
//!
//! Readers share the tree that was published last, so a write to it would copy a node on each level. The store therefore
//! also keeps the tree that was published before, which readers have usually let go of. It applies the writes that this
//! spare tree has missed, and swaps the two. The trees have nodes of their own, and share the rows.
//!
//! Only the speed depends on what readers do: a node that a snapshot still uses is copied, as in any tree.
//!
//! With a million rows, copying a path takes 3.1 µs for each write, and updating two trees in place takes 1.0 µs, for
//! 25 to 45 more bytes in each row.

use std::sync::Arc;

use starlings_runtime::internal::ordered::OrdMap;

use super::row::Row;
use super::tree::{Item as _, Revisions, Tree};

/// The maximum memory for the missed writes of all spare trees, including the rows that these writes removed or replaced.
/// Above it, all spares catch up.
const LAG_BYTES_MAX: usize = 1 << 20;

/// A spare tree with fewer rows is dropped at once when it is retired, since it has few nodes to free.
const RETIRED_ROWS_MIN: usize = 4096;

/// The capacity that the list of missed writes keeps after a large transaction.
const MISSED_CAPACITY: usize = 64;

/// The spare trees of a store. Change a table that has a spare only through [`Spares::set`], or call
/// [`Spares::retire`] first.
#[derive(Debug, Default)]
pub(super) struct Spares {
    by_table: OrdMap<Arc<str>, Spare>,
    /// An upper bound on the memory of the missed writes. It is reset only when all spares catch up.
    lag_bytes: usize,
    /// The large spares of emptied tables, which wait to be dropped on another thread.
    retired: Vec<Spare>,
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

    /// Gives up the spare tree of a table that is being emptied.
    pub(super) fn retire(&mut self, table: &str) {
        self.retired.extend(self.by_table.remove(table).filter(Spare::is_large));
    }

    pub(super) fn retire_all(&mut self) {
        self.retired
            .extend(std::mem::take(&mut self.by_table).into_values().filter(Spare::is_large));
    }

    /// Takes the trees that were given up. Dropping a large one takes long, so do that on another thread.
    pub(super) fn take_retired(&mut self) -> Option<impl Send + use<>> {
        (!self.retired.is_empty()).then(|| std::mem::take(&mut self.retired))
    }
}

impl Spare {
    const fn is_large(&self) -> bool {
        self.tree.len() >= RETIRED_ROWS_MIN
    }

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
