//! The reports `keyed` and `residents`, which have one row for each kind and each resident that the node hosts.

use starlings_registry::Key;
use starlings_replication::{Cell, Reports, Rows};
use starlings_runtime::internal::services::INSPECTION_WAIT_MAX;
use starlings_runtime::{AnyPid, Node, NodeId};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::host::{Host, HostMethods as _, ListResidents};
use crate::kind::KeyedActors as _;
use crate::proto::KindInfo;
use crate::proto::resident::ResidentStatus;
use crate::service;
use crate::stats::HostStats;

const KEYED: &[&str] = &[
    "kind",
    "shards",
    "moving",
    "actors",
    "starts",
    "passivations",
    "moves",
    "failed_starts",
    "refused",
    "crashes",
    "overruns",
    "kills",
    "values",
    "value_bytes",
    "dropped_values",
    "is_evacuated",
];

const RESIDENTS: &[&str] =
    &["kind", "id", "state", "pid", "failures", "last_error", "age", "start_reason"];

pub(crate) fn add(node: &Node) {
    Reports::of(node).add("keyed", KEYED, fill);
}

/// Adds the report `residents`, unless the node has it already.
pub(crate) fn add_residents(node: &Node) {
    Reports::of(node).add("residents", RESIDENTS, fill_residents);
}

async fn fill(node: Node, mut rows: Rows) -> Rows {
    let hosts = own_hosts(&node);
    let ask = |(kind, host)| (kind, node.pid::<Host>(&host).counts().send());
    let asked: Vec<_> = hosts.into_iter().map(ask).collect();
    let kinds = node.kinds();
    // A call's own timeout would run on the program's threads.
    let deadline = Instant::now() + INSPECTION_WAIT_MAX;
    for (kind, counts) in asked {
        let Some(info) = kinds.iter().find(|info| info.name == kind.as_str()) else { continue };
        let mut row = placement_cells(info, node.name());
        if let Ok(Ok(counts)) = timeout_at(deadline, counts).await {
            row.extend(stats_cells(&HostStats::decode(&counts)));
        }

        row.resize(KEYED.len() - 1, Cell::Empty);
        row.push(service::of(&node).read(|state| state.is_evacuated(&kind)).into());
        rows.push(row);
    }
    rows
}

async fn fill_residents(node: Node, mut rows: Rows) -> Rows {
    let mut asked = Vec::new();
    for (kind, host) in own_hosts(&node) {
        let (sender, statuses) = oneshot::channel();
        node.notify(&host, ListResidents(sender));
        asked.push((kind, statuses));
    }

    let deadline = Instant::now() + INSPECTION_WAIT_MAX;
    for (kind, statuses) in asked {
        let Ok(Ok(mut statuses)) = timeout_at(deadline, statuses).await else {
            rows.push([kind.as_str().into(), Cell::Empty, "unknown".into()]);
            continue;
        };

        let began = Instant::now();
        statuses.sort_unstable_by(|one, other| one.id.cmp(&other.id));
        for ResidentStatus { id, state, pid, failures, last_error, age, start_reason } in statuses {
            rows.push([
                kind.as_str().into(),
                Cell::from(&*id),
                state.into(),
                pid.into(),
                failures.into(),
                last_error.as_deref().into(),
                age.into(),
                start_reason.into(),
            ]);
        }
        rows.note_cost(began.elapsed());
    }
    rows
}

fn own_hosts(node: &Node) -> Vec<(Key, AnyPid)> {
    service::of(node)
        .read(|state| state.own_hosts().map(|(kind, host)| (kind.clone(), host.clone())).collect())
}

fn placement_cells(info: &KindInfo, node: &NodeId) -> Vec<Cell> {
    let shards = info.nodes.get(node).copied().unwrap_or_default();
    let moving = info.moves.iter().filter(|shard| shard.on == *node).count();
    vec![info.name.as_str().into(), shards.into(), moving.into()]
}

fn stats_cells(stats: &HostStats) -> [Cell; 12] {
    [
        stats.actors,
        stats.starts,
        stats.passivations,
        stats.moves,
        stats.failed_starts,
        stats.refused,
        stats.crashes,
        stats.overruns,
        stats.kills,
        stats.values,
        stats.value_bytes,
        stats.dropped_values,
    ]
    .map(Cell::from)
}
