//! Deletes a replaced `rows` table in steps.
//!
//! Deleting a `redb` table reads all its pages, and renaming one reads none. So a save that rewrites the rows only renames
//! a large table, and the writer deletes that *discarded table* between saves. Nothing reads a discarded table, and its
//! name is the only record of the work that is left, so the deletion can stop after any transaction.
//!
//! Work is measured by [`space::cost`].

use redb::{Database, ReadableTable as _, TableHandle as _, WriteTransaction};
use starlings_replication::disk::Failure;

use super::database::{ROWS, RowsDefinition};
use super::space;
use crate::proto::rows::Rows;

/// The work budget of one step: about 2,000 rows of 1 KB. A save may have to wait for one step.
const STEP_BYTES: usize = 4 << 20;

/// The name of a discarded table is this prefix and a number.
const PREFIX: &str = "discarded.";

/// Deletes the table `rows`, or renames it if the deletion would take several steps. The argument gives an estimate of the cost.
pub(super) fn discard(writing: &WriteTransaction, rows: &Rows) -> Result<(), Failure> {
    let cost: usize = rows.tables().map(|it| space::cost(it.rows.len(), it.bytes)).sum();
    if cost <= STEP_BYTES {
        return Ok(writing.delete_table(ROWS).map(drop)?);
    }
    let taken = names(writing)?;
    let mut candidates = (0..=taken.len()).map(|number| format!("{PREFIX}{number}"));
    let name = candidates.find(|name| !taken.contains(name)).ok_or("no table name is free")?;
    Ok(writing.rename_table(ROWS, RowsDefinition::new(&name))?)
}

/// Returns the names of the discarded tables.
pub(super) fn names(writing: &WriteTransaction) -> Result<Vec<String>, Failure> {
    let names = writing.list_tables()?.map(|table| table.name().to_owned());
    Ok(names.filter(|name| name.starts_with(PREFIX)).collect())
}

/// Makes one step in a transaction of its own, and returns whether a discarded table is left.
pub(super) fn step(database: &Database) -> Result<bool, Failure> {
    let writing = space::begin(database)?;
    delete(&writing, &names(&writing)?, STEP_BYTES)?;
    let is_left = !names(&writing)?.is_empty();
    writing.commit()?;
    Ok(is_left)
}

/// Deletes rows from these tables until `budget` is spent, and drops each table that becomes empty.
pub(super) fn delete(
    writing: &WriteTransaction,
    names: &[String],
    mut budget: usize,
) -> Result<(), Failure> {
    for name in names {
        let mut stored = writing.open_table(RowsDefinition::new(name))?;
        let mut first_kept = None;
        for row in stored.iter()? {
            let (key, row) = row?;
            if budget == 0 {
                let (table, key) = key.value();
                first_kept = Some((table.to_owned(), key.to_vec()));
                break;
            }
            budget = budget.saturating_sub(space::cost(1, row.value().len()));
        }
        if let Some((table, key)) = first_kept {
            return Ok(stored.retain_in(..(table.as_str(), key.as_slice()), |_, _| false)?);
        }
        writing.delete_table(stored)?;
    }
    Ok(())
}
