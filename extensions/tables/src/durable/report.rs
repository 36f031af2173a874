//! The report `durable_messages`, which the shell and the observer show. All nodes with the same store report the same rows.

use std::time::Duration;

use starlings_replication::internal::reports::RowsForServices;
use starlings_replication::{Cell, Reports, Rows};
use starlings_runtime::{CALL_TIMEOUT_DEFAULT, ExitReason, Node};
use tokio::time::{Instant, timeout};

use super::control::cause;
use super::{DurableError, Undelivered};
use crate::error::TableError;
use crate::service::Tables;

const COLUMNS: &[&str] =
    &["id", "sender", "receiver", "method", "state", "age", "attempts", "waiting", "error"];

/// How many matching messages are counted and sorted, unless the query's limit is higher. The rest of the store is not read,
/// because a report has only 5 s.
const MATCHES_MAX: usize = 1000;

/// How long the report waits for the store. A read waits out an outage for as long as the whole report may take, so the report
/// gives up a second earlier, which leaves time to send the cause.
const READ_WAIT_MAX: Duration = CALL_TIMEOUT_DEFAULT.saturating_sub(Duration::from_secs(1));

pub(crate) fn add(node: &Node) {
    Reports::of(node).add_fallible("durable_messages", COLUMNS, fill);
    super::request_limit::add_report(node);
}

async fn fill(node: Node, mut rows: Rows) -> Result<Rows, ExitReason> {
    let began = Instant::now();
    let filter = rows.take_filter().unwrap_or_default().to_lowercase();
    // One more than the limit, so that the total shows that rows were left out.
    let count = MATCHES_MAX.max(rows.limit() + 1);
    let tables = Tables::of(&node);
    let reading = tables.waiting_messages(count, |message| matches(message, &filter));

    match timeout(READ_WAIT_MAX, reading).await {
        Ok(Ok(messages)) => {
            for message in messages {
                rows.push(row(message));
            }
        }
        Ok(Err(DurableError::Store(error))) => rows.push(unreadable_row(&error)),
        Ok(Err(error)) => return Err(ExitReason::error(cause(error))),
        Err(_) => rows.push(unreadable_row(&tables.store_trouble())),
    }
    // The store's time counts too, so that the observer polls a large backlog less often.
    rows.note_cost(began.elapsed());
    Ok(rows)
}

fn matches(message: &Undelivered, filter: &str) -> bool {
    let Undelivered { id, from, to, method, error, .. } = message;
    [state(message), id, from, to, method, error]
        .iter()
        .any(|text| text.to_lowercase().contains(filter))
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

/// The only row while the store cannot be read. It ignores the filter, since an empty report would say that no message waits.
fn unreadable_row(error: &TableError) -> Vec<Cell> {
    let cell = |column: &&str| match *column {
        "state" => "unreadable".into(),
        "error" => format!("the stored messages cannot be read: {error}").into(),
        _ => Cell::Empty,
    };
    COLUMNS.iter().map(cell).collect()
}
