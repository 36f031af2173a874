//! The rows of all tables at one moment, and the rule by which a transaction is valid.
//!
//! **The rule.** A read is a range of keys and the number of rows that it held. It still holds if the range has as many
//! rows, and none was written after the moment of the read. A row that was removed and put again is newer, and one that
//! came and went has changed nothing. So the rule needs no history.
//!
//! A read of a whole table that does not exist holds only if no table has been dropped since.

use std::sync::Arc;

use super::keys::{Span, after};
use super::row::Row;
use super::row::has_names;
use super::spare::Spares;
use super::tree::{Item, Tree};
use super::wire::Read;

/// A table without rows, which counts as changed whenever a table is dropped. It stands in for the tables that no longer exist.
const DROPPED: &str = "starlings.dropped";

/// All tables. A clone is a snapshot.
#[derive(Debug, Clone, Default)]
pub struct Rows(Tree<Arc<Counted>>);

/// A table, and the number of its rows whose values are stored with field names.
#[derive(Debug, Clone)]
struct Counted {
    table: Table,
    named: usize,
}

impl Item for Counted {
    fn key(&self) -> &[u8] {
        self.table.key()
    }

    fn is_same(&self, other: &Self) -> bool {
        self.table.is_same(&other.table)
    }
}

/// One table that was written to.
#[derive(Debug, Clone)]
pub struct Table {
    /// Its name.
    pub name: Arc<str>,
    /// Its rows.
    pub rows: Tree<Row>,
    /// Their bytes.
    pub bytes: usize,
    /// The index of the last entry that changed it.
    pub written: u64,
}

impl Item for Table {
    fn key(&self) -> &[u8] {
        self.name.as_bytes()
    }

    /// Tables of two groups may have been written at the same index, so only their rows can tell.
    fn is_same(&self, _: &Self) -> bool {
        false
    }
}

/// A table that is being written to.
pub(super) struct TableMut<'a> {
    counted: &'a mut Counted,
    spares: Option<&'a mut Spares>,
}

impl TableMut<'_> {
    /// Puts or removes a row. Returns the row that previously had the key.
    pub(super) fn set(&mut self, key: &[u8], row: Option<Row>) -> Option<Row> {
        let Counted { table, named } = &mut *self.counted;
        table.bytes += row.as_ref().map_or(0, |row| row.bytes().len());
        *named += usize::from(row.as_ref().is_some_and(|row| has_names(row.form())));
        let before = match (&mut self.spares, row) {
            (Some(spares), row) => spares.set(&table.name, &mut table.rows, key, row),
            (None, Some(row)) => table.rows.insert(row),
            (None, None) => table.rows.remove(key),
        };
        table.bytes -= before.as_ref().map_or(0, |row| row.bytes().len());
        *named -= usize::from(before.as_ref().is_some_and(|row| has_names(row.form())));
        before
    }
}

impl Rows {
    /// A table, if it was ever written to.
    #[must_use]
    pub fn table(&self, name: &str) -> Option<&Table> {
        self.0.get(name.as_bytes()).map(|counted| &counted.table)
    }

    /// The number of rows of a table whose values are stored with field names.
    #[must_use]
    pub fn named_rows(&self, name: &str) -> usize {
        self.0.get(name.as_bytes()).map_or(0, |counted| counted.named)
    }

    /// All tables, by name.
    pub fn tables(&self) -> impl Iterator<Item = Table> + use<> {
        self.0.from(&[]).map(|counted| counted.table.clone())
    }

    /// A row.
    #[must_use]
    pub fn get(&self, table: &str, key: &[u8]) -> Option<&Row> {
        self.table(table)?.rows.get(key)
    }

    /// Puts or removes a row on behalf of the entry at `index`. Returns the row that previously had the key.
    pub fn set(&mut self, index: u64, name: &str, key: &[u8], row: Option<Row>) -> Option<Row> {
        TableMut { counted: self.mark_written(index, name)?, spares: None }.set(key, row)
    }

    /// Opens a table for the writes of the entry at `index`, and creates it if it is new.
    pub(super) fn table_mut<'a>(
        &'a mut self,
        index: u64,
        name: &str,
        spares: &'a mut Spares,
    ) -> Option<TableMut<'a>> {
        Some(TableMut { counted: self.mark_written(index, name)?, spares: Some(spares) })
    }

    /// Notes that the entry at `index` has changed a table, which is made if it is new.
    pub(super) fn written(&mut self, index: u64, name: &str) {
        self.mark_written(index, name);
    }

    fn mark_written(&mut self, index: u64, name: &str) -> Option<&mut Counted> {
        if self.table(name).is_none() {
            let table = Table { name: name.into(), rows: Tree::default(), bytes: 0, written: 0 };
            self.0.insert(Arc::new(Counted { table, named: 0 }));
        }
        let counted = Arc::make_mut(self.0.get_mut(name.as_bytes())?);
        counted.table.written = counted.table.written.max(index);
        Some(counted)
    }

    /// Removes all rows of a table, and returns their bytes.
    pub(super) fn clear(&mut self, index: u64, name: &str) -> usize {
        let Some(Counted { table, named }) = self.mark_written(index, name) else { return 0 };
        table.rows = Tree::default();
        *named = 0;
        std::mem::take(&mut table.bytes)
    }

    /// Removes a table, and returns the bytes of its rows.
    pub(super) fn drop_table(&mut self, index: u64, name: &str) -> usize {
        self.mark_written(index, DROPPED);
        self.0.remove(name.as_bytes()).map_or(0, |counted| counted.table.bytes)
    }

    /// Whether what was read when the entry `at` was the last one would be read again.
    #[must_use]
    pub fn holds(&self, at: u64, read: &Read<'_>) -> bool {
        match *read {
            Read::Key { table, key, is_there } => match self.get(table, key) {
                Some(row) => is_there && row.version() <= at,
                None => !is_there,
            },
            Read::Range { table, from, to, count } => {
                let Some(table) = self.table(table) else { return count == 0 };
                let rows = table.rows.from(from);
                let mut rows = rows.take_while(|row| to.is_none_or(|to| row.key() < to));
                let is_old = |row: Option<Row>| row.is_some_and(|row| row.version() <= at);
                (0..count).all(|_| is_old(rows.next())) && rows.next().is_none()
            }
            Read::Table { table } => {
                let table = self.table(table).or_else(|| self.table(DROPPED));
                table.is_none_or(|table| table.written <= at)
            }
        }
    }

    /// Visits each row that differs from that of an earlier snapshot: its table, and the row then and now.
    pub fn changes_since(
        &self,
        earlier: &Self,
        mut visit: impl FnMut(&str, Option<&Row>, Option<&Row>),
    ) {
        let empty = Tree::default();
        self.0.changes_since(&earlier.0, |old, new| {
            let [old, new] = [old, new].map(|counted| counted.map(|counted| &counted.table));
            let name = old.or(new).map_or("", |table| &table.name);
            let [old, new] = [old, new].map(|table| table.map_or(&empty, |table| &table.rows));
            new.changes_since(old, |old, new| visit(name, old, new));
        });
    }

    /// Visits the rows of one table that differ from those of an earlier snapshot, in order: each row, and whether it is
    /// removed.
    pub fn changes_in(&self, table: &str, earlier: &Self, mut visit: impl FnMut(&Row, bool)) {
        match [earlier, self].map(|it| it.table(table).map(|it| &it.rows)) {
            [None, None] => {}
            [None, Some(new)] => new.from(&[]).for_each(|row| visit(&row, false)),
            [Some(old), None] => old.from(&[]).for_each(|row| visit(&row, true)),
            [Some(old), Some(new)] => new.changes_since(old, |old, new| {
                if let Some(row) = new.or(old) {
                    visit(row, new.is_none());
                }
            }),
        }
    }

    /// The rows of a table within a span, in order.
    pub fn within(&self, table: &str, span: Span) -> Within {
        let rows = self.table(table).map(|table| table.rows.clone()).unwrap_or_default();
        Within { cursor: rows.from(&span.from), rows, to: span.to }
    }
}

impl<'a> Read<'a> {
    pub(crate) const fn table(&self) -> &'a str {
        let (Self::Key { table, .. } | Self::Range { table, .. } | Self::Table { table }) = *self;
        table
    }

    /// The keys that were read.
    pub(crate) fn span(&self) -> Span {
        match *self {
            Self::Key { key, .. } => Span { from: key.to_vec(), to: Some(after(key.to_vec())) },
            Self::Range { from, to, .. } => {
                Span { from: from.to_vec(), to: to.map(<[u8]>::to_vec) }
            }
            Self::Table { .. } => Span::default(),
        }
    }
}

/// Rows of a snapshot, from both ends.
#[derive(Debug, Clone)]
#[must_use]
pub struct Within {
    rows: Tree<Row>,
    cursor: super::tree::Cursor<Row>,
    /// The end of the span. It moves down with each row that is taken from there.
    to: Option<Vec<u8>>,
}

impl Within {
    /// The next row, without a clone.
    pub fn advance(&mut self) -> Option<&Row> {
        self.cursor.advance().filter(|row| self.to.as_deref().is_none_or(|to| row.key() < to))
    }
}

impl Iterator for Within {
    type Item = Row;

    fn next(&mut self) -> Option<Row> {
        self.advance().cloned()
    }
}

impl DoubleEndedIterator for Within {
    fn next_back(&mut self) -> Option<Row> {
        let first = self.cursor.peek()?;
        let row =
            self.rows.last_before(self.to.as_deref()).filter(|row| row.key() >= first.key())?;
        self.to = Some(row.key().to_vec());
        Some(row.clone())
    }
}

#[cfg(test)]
mod tests;
