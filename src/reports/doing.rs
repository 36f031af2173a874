//! What an actor is doing, as cells of several reports, and the report `waits`, which lists the actors that wait for others.

use starlings_replication::{Cell, Reports};
use starlings_runtime::internal::inspection::{AwaitedCall, NodeForInspection, Seen};

/// The given column names, followed by those of [`cells`], and by any after a semicolon.
macro_rules! columns_after {
    ($($column:literal),+ $(,)? $(; $($last:literal),+)?) => {
        &[$($column,)+ "key", "method", "waits_for", "waits_for_key", "called", "waited" $($(, $last)+)?]
    };
}
pub(super) use columns_after;

const WAITS: &[&str] = columns_after!["pid", "type"];

/// Most waits of one actor that the report `waits` lists.
const WAITS_PER_ACTOR_MAX: usize = 8;

pub(super) fn add(reports: &Reports) {
    reports.add_blocking("waits", WAITS, |node, rows| {
        node.each_actor(|seen| {
            for call in seen.awaited_calls(WAITS_PER_ACTOR_MAX) {
                let mut row = vec![seen.pid().clone().into(), seen.type_name.into()];
                row.extend(cells_with(&seen, Some(call)));
                rows.push(row);
            }
        });
    });
}

/// The actor's key and method, and its oldest wait.
pub(super) fn cells(seen: &Seen<'_>) -> Vec<Cell> {
    cells_with(seen, seen.awaited_calls(1).pop())
}

fn cells_with(seen: &Seen<'_>, call: Option<AwaitedCall>) -> Vec<Cell> {
    let mut cells = vec![seen.key().into(), seen.method().into()];
    match call {
        Some(AwaitedCall { pid, key, method, time }) => {
            cells.extend([pid.into(), key.into(), method.into(), time.into()]);
        }
        None => cells.extend([const { Cell::Empty }; 4]),
    }
    cells
}
