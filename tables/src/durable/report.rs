//! The report `durable_messages`, which the shell and the observer show. All nodes with the same store report the same rows.

use starlings_replication::{Cell, Reports, Rows};
use starlings_runtime::{ExitReason, Node};
use tokio::time::Instant;

use super::Undelivered;
use super::control::cause;
use crate::service::Tables;

const COLUMNS: &[&str] =
    &["id", "sender", "receiver", "method", "state", "age", "attempts", "waiting", "error"];

/// How many matching messages are counted and sorted, unless the query's limit is higher. The rest of the store is not read,
/// because a report has only 5 s.
const MATCHES_MAX: usize = 1000;

pub(crate) fn add(node: &Node) {
    Reports::of(node).add_fallible("durable_messages", COLUMNS, fill);
}

async fn fill(node: Node, mut rows: Rows) -> Result<Rows, ExitReason> {
    let began = Instant::now();
    let filter = rows.take_filter().unwrap_or_default();
    // One more than the limit, so that the total shows that rows were left out.
    let count = MATCHES_MAX.max(rows.limit() + 1);
    let found =
        Tables::of(&node).waiting_messages(count, |message| matches(message, &filter)).await;

    for message in found.map_err(|error| ExitReason::error(cause(error)))? {
        rows.push(row(message));
    }
    // The store's time counts too, so that the observer polls a large backlog less often.
    rows.note_cost(began.elapsed());
    Ok(rows)
}

fn matches(message: &Undelivered, filter: &str) -> bool {
    let Undelivered { id, from, to, method, error, .. } = message;
    [state(message), id, from, to, method, error].iter().any(|text| text.contains(filter))
}

const fn state(message: &Undelivered) -> &'static str {
    if message.error.is_empty() { "waiting" } else { "failing" }
}

fn row(message: Undelivered) -> Vec<Cell> {
    let state = state(&message);
    let error = if message.error.is_empty() { Cell::Empty } else { message.error.into() };
    vec![
        message.id.into(),
        message.from.into(),
        message.to.into(),
        message.method.into(),
        state.into(),
        message.age.into(),
        message.attempts.into(),
        message.waiting.into(),
        error,
    ]
}
