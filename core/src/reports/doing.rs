//! What an actor is doing, as cells of several reports, and the report `waits`, which lists the actors that await a call.

use starlings_replication::{Cell, Reports};
use starlings_runtime::service::{AwaitedCall, Seen};

const WAITS: &[&str] =
    &["pid", "type", "key", "method", "waits_for", "waits_for_key", "called", "waited"];

pub(super) fn add(reports: &Reports) {
    reports.add_blocking("waits", WAITS, |node, rows| {
        node.each_actor(|seen| {
            if seen.awaited_call().is_some() {
                let mut row = vec![seen.pid().clone().into(), seen.type_name.into()];
                row.extend(cells(&seen));
                rows.push(row);
            }
        });
    });
}

/// The cells `key`, `method`, `waits_for`, `waits_for_key`, `called` and `waited`.
pub(super) fn cells(seen: &Seen<'_>) -> Vec<Cell> {
    let mut cells = vec![seen.key().into(), seen.method().into()];
    if let Some(AwaitedCall { pid, key, method, time }) = seen.awaited_call() {
        cells.extend([pid.into(), key.into(), method.into(), time.into()]);
    }
    cells.resize(6, Cell::Empty);
    cells
}
