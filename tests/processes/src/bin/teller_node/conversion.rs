//! Converts the stored lists to the encoding with names, and counts how they are stored.

use starlings::prelude::*;
use starlings_processes::teller::{Answer, Census};

use crate::{List, ledger, lists};

pub(crate) async fn rewrite(node: &Node) -> Result<Answer, TableError> {
    let table: Table<i64, List> = node.open_table(lists::TABLE).await?;
    table.rewrite().await?;
    node.tables().rewrite_keyed_states::<List>(ledger::KIND).await?;
    Ok(Answer::Rewritten)
}

pub(crate) async fn census(node: &Node) -> Result<Answer, TableError> {
    let table: Table<i64, List> = node.open_table(lists::TABLE).await?;
    let snapshot = table.fresh().await?;
    let mut rows_with_added_field = 0;
    for row in snapshot.range(..) {
        let (_, list) = row?;
        rows_with_added_field += usize::from(list.has_added_field());
    }
    Ok(Answer::Census(Census {
        rows: snapshot.stats().rows,
        rows_without_names: snapshot.stats().rows_without_names,
        states_without_names: node.tables().saved_state_stats()?.rows_without_names,
        rows_with_added_field,
    }))
}
