//! Runs a transaction, and settles it if its outcome is unknown.

use starlings::prelude::*;
use starlings::tables::Tx;
use starlings_processes::teller::{Answer, Outcome};

/// Returns the answer of the run of `body` that was committed. An error means that nothing was.
pub(crate) async fn commit(
    node: &Node,
    body: impl Fn(&mut Tx<'_>) -> Result<Answer, TableError> + Sync,
) -> Result<Outcome, TableError> {
    // Kept outside the transaction, because `settle` does not return the value of the closure.
    let mut last_run = Answer::Unknown;
    let result = node.transaction(|tx| body(tx).map(|answer| last_run = answer)).await;
    let mut write = match result {
        Ok(()) => return Ok(last_run.into()),
        Err(TableError::Unknown(write)) => write,
        Err(TableError::Forgotten) => return Ok(Answer::Unknown.into()),
        Err(error) => return Err(error),
    };
    let answer = loop {
        match write.settle().await {
            Ok(true) => break last_run,
            Ok(false) => break Answer::Refused("NotCommitted".to_owned()),
            Err(TableError::Unknown(again)) => write = again,
            Err(_) => break Answer::Unknown,
        }
    };
    Ok(Outcome { answer, was_settled: true })
}
