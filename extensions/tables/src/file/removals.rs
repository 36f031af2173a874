//! Removes adjacent rows from the database as one range, which is several times as fast as removing each. Queues and logs
//! remove most of their rows in such runs.

use redb::{StorageError, Table};

use crate::proto::row::Row;
use crate::proto::rows::Rows;
use crate::proto::tree::Item as _;

type Stored<'a> = Table<'a, (&'static str, &'static [u8]), &'static [u8]>;

pub(super) struct Removals<'a> {
    /// The rows that the database is to have.
    kept: &'a Rows,
    run: Option<Run>,
}

/// Removed rows of one table, between which no row is kept.
struct Run {
    table: String,
    first: Row,
    last: Row,
    next_kept: Option<Row>,
}

impl<'a> Removals<'a> {
    pub(super) const fn new(kept: &'a Rows) -> Self {
        Self { kept, run: None }
    }

    /// Removes a row, at the latest in [`Removals::flush`]. The rows of a table must come in order.
    pub(super) fn add(
        &mut self,
        stored: &mut Stored<'_>,
        table: &str,
        row: &Row,
    ) -> Result<(), StorageError> {
        let continues = |run: &&mut Run| {
            run.table == table && run.next_kept.as_ref().is_none_or(|kept| row.key() < kept.key())
        };
        if let Some(run) = self.run.as_mut().filter(continues) {
            run.last = row.clone();
            return Ok(());
        }
        self.flush(stored)?;
        let next_kept = self.kept.table(table).and_then(|it| it.rows.from(row.key()).next());
        self.run =
            Some(Run { table: table.to_owned(), first: row.clone(), last: row.clone(), next_kept });
        Ok(())
    }

    pub(super) fn flush(&mut self, stored: &mut Stored<'_>) -> Result<(), StorageError> {
        let Some(Run { table, first, last, .. }) = self.run.take() else { return Ok(()) };
        let (first, last) = ((table.as_str(), first.key()), (table.as_str(), last.key()));
        if first == last {
            stored.remove(first).map(drop)
        } else {
            stored.retain_in(first..=last, |_, _| false)
        }
    }
}
