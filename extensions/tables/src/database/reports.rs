//! The reports `store`, `store_gauges` and `locks`.

use std::sync::Arc;

use starlings_replication::{Cell, Reports, Rows};
use starlings_runtime::Node;
use starlings_runtime::internal::services::NodeForServices;

use super::Database;
use crate::replica::voters::LOCKS_COLUMNS;
use crate::service::Tables;
use crate::store::LockSpace;

const STORE_COLUMNS: &[&str] =
    &["name", "id", "is_up", "latency", "operations", "failures", "busy", "error"];

/// The most rows of the report `locks`.
const LOCKS_SHOWN_MAX: usize = 10_000;

pub(super) fn add(node: &Node) {
    let reports = Reports::of(node);
    reports.add("store", STORE_COLUMNS, async |node, rows| store(&node, rows));
    reports.add("store_gauges", &["name", "value"], gauges);
    reports.add("locks", LOCKS_COLUMNS, locks);
}

fn store(node: &Node, mut rows: Rows) -> Rows {
    let Some(database) = node.find_extension::<Database>() else { return rows };
    let finding = super::peers::finding(node);
    let health = database.health.lock();
    let error = health.fault().or(finding.as_ref());
    rows.push([
        database.store.name().into(),
        health.renewal.as_ref().map(|it| it.store_id.as_str()).into(),
        (health.renewal.is_some() && error.is_none()).into(),
        health.renewal.as_ref().map(|it| it.latency).into(),
        health.operations.into(),
        health.failures.into(),
        health.busy.into(),
        error.map(ToString::to_string).into(),
    ]);
    rows
}

/// The database, unless a report would only wait for it. The report `store` then says why.
fn reachable(node: &Node) -> Option<Arc<Database>> {
    node.find_extension::<Database>().filter(|database| database.health.lock().renewal.is_some())
}

async fn gauges(node: Node, mut rows: Rows) -> Rows {
    let Some(database) = reachable(&node) else { return rows };
    for (name, value) in database.store.gauges().await.unwrap_or_default() {
        rows.push([name.into(), value.into()]);
    }
    rows
}

async fn locks(node: Node, mut rows: Rows) -> Rows {
    let Some(database) = reachable(&node) else { return rows };
    for held in database.store.held_keys(LOCKS_SHOWN_MAX).await.unwrap_or_default() {
        let holder = Tables::of(&node).holder_in(&held).ok().map(|pid| pid.node().to_string());
        rows.push([
            held.key.into(),
            (held.space == LockSpace::Names).into(),
            holder.into(),
            Cell::Empty,
        ]);
    }
    rows
}
