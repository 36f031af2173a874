//! The report `keyed`, which has one row for each kind that the node hosts.

use starlings_replication::{Cell, Reports, Rows};
use starlings_runtime::service::INSPECTION_WAIT_MAX;
use starlings_runtime::{Node, NodeId};
use tokio::time::{Instant, timeout_at};

use crate::host::{Host, HostMethods as _};
use crate::kind::KeyedActors as _;
use crate::proto::KindInfo;
use crate::service;
use crate::stats::Stats;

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
];

pub(crate) fn add(node: &Node) {
    Reports::of(node).add("keyed", KEYED, fill);
}

async fn fill(node: Node, mut rows: Rows) -> Rows {
    let hosts: Vec<_> = service::of(&node)
        .read(|state| state.own_hosts().map(|(kind, host)| (kind.clone(), host.clone())).collect());
    let ask = |(kind, host)| (kind, node.pid::<Host>(&host).counts().send());
    let asked: Vec<_> = hosts.into_iter().map(ask).collect();
    let kinds = node.kinds();
    // A call's own timeout would run on the program's threads.
    let deadline = Instant::now() + INSPECTION_WAIT_MAX;
    for (kind, counts) in asked {
        let Some(info) = kinds.iter().find(|info| info.name == kind.as_str()) else { continue };
        let mut row = placement_cells(info, node.name());
        if let Ok(Ok(counts)) = timeout_at(deadline, counts).await {
            row.extend(stats_cells(&Stats::decode(&counts)));
        }
        rows.push(row);
    }
    rows
}

fn placement_cells(info: &KindInfo, node: &NodeId) -> Vec<Cell> {
    let shards = info.nodes.get(node).copied().unwrap_or_default();
    let moving = info.moves.iter().filter(|shard| shard.on == *node).count();
    vec![info.name.as_str().into(), shards.into(), moving.into()]
}

fn stats_cells(stats: &Stats) -> [Cell; 12] {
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
