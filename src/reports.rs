//! The reports that every node has: `node`, `actors`, `tree` and `services`.
//!
//! A node of a build without reports gives three of them by the calls of its inspector.

use std::time::Duration;

use starlings_replication::{
    Cell, Holding, Query, Report, ReportError, Reports, Rows, Services, holdings,
};
use starlings_runtime::{ActorInfo, CallError, Node, NodeId};

use crate::inspector::{self, InspectorMethods as _, NodeStats, TreeNode};

/// How long the report `tree` waits for a supervisor. 500 ms: one that takes longer is worth a look.
const SUPERVISOR_WAIT_MAX: Duration = Duration::from_millis(500);

const NODE: &[&str] = &[
    "actors",
    "spawned",
    "exited",
    "refused",
    "undeliverable",
    "peers",
    "address",
    "messages",
    "overflows",
    "given_up",
    "over_limit",
    "refused_connections",
    "is_leaving",
];
const ACTORS: &[&str] =
    &["pid", "type", "names", "mailbox", "oldest", "handled", "postponed", "dropped", "links"];
const TREE: &[&str] = &["depth", "id", "pid", "type", "restarts", "mailbox", "is_silent"];
const SERVICES: &[&str] = &["service", "version", "own", "copied", "behind"];

/// Adds them to a node.
pub(crate) fn add(node: &Node) {
    let reports = Reports::of(node);
    reports.add("node", NODE, async |node, mut rows| {
        let counts = node.counters().read();
        let mut row = node_row(inspector::stats(&node));
        row.extend([counts.messages, counts.overflows, counts.given_up].map(Cell::from));
        row.extend([counts.over_limit, counts.refused_connections].map(Cell::from));
        row.push(node.is_leaving().into());
        rows.push(row);
        rows
    });
    reports.add("actors", ACTORS, |node, rows| {
        aside(rows, move |rows| node.each_actor(|actor| rows.push(actor_row(actor))))
    });
    reports.add("tree", TREE, async |node, mut rows| {
        for (line, is_silent) in inspector::tree(&node, SUPERVISOR_WAIT_MAX).await {
            rows.push(tree_row(line, is_silent));
        }
        rows
    });
    reports.add("services", SERVICES, |node, rows| {
        let held = move || Services::of(&node).holdings().into_iter().map(service_row);
        aside(rows, move |rows| held().for_each(|row| rows.push(row)))
    });
}

/// Fills a report on a thread for blocking work, so that the service thread goes on.
async fn aside(mut rows: Rows, fill: impl FnOnce(&mut Rows) + Send + 'static) -> Rows {
    let filled = tokio::task::spawn_blocking(move || {
        fill(&mut rows);
        rows
    });
    match filled.await {
        Ok(rows) => rows,
        // The runtime ends, and this task with it; or the caller learns of a panic.
        Err(error) => std::panic::resume_unwind(Box::new(error)),
    }
}

/// Asks a node for a report.
pub(crate) async fn ask(node: &Node, of: &NodeId, query: Query) -> Result<Report, ReportError> {
    match Reports::of(node).ask(of, &query).await {
        Err(ReportError::Call(CallError::NoProc)) => ask_earlier_build(node, of, query).await,
        answer => answer,
    }
}

async fn ask_earlier_build(node: &Node, of: &NodeId, query: Query) -> Result<Report, ReportError> {
    let inspector = inspector::inspector(node, of).await?;
    let (columns, all): (_, Vec<_>) = match query.name() {
        "node" => (NODE, vec![node_row(inspector.stats().await?)]),
        "tree" => {
            (TREE, inspector.tree().await?.into_iter().map(|it| tree_row(it, None)).collect())
        }
        "services" => (SERVICES, holdings(node, of).await?.into_iter().map(service_row).collect()),
        _ => {
            let known = ["node", "services", "tree"].map(ToOwned::to_owned).into();
            return Err(ReportError::NoReport { known });
        }
    };
    let mut rows = Rows::new(columns, query)?;
    all.into_iter().for_each(|row| rows.push(row));
    Ok(rows.finish())
}

fn node_row(stats: NodeStats) -> Vec<Cell> {
    let NodeStats { actors, spawned, exited, refused, undeliverable, nodes, address } = stats;
    let counts = [actors, spawned, exited, refused, undeliverable].map(Cell::from);
    counts.into_iter().chain([nodes.len().into(), address.into()]).collect()
}

fn actor_row(actor: ActorInfo) -> Vec<Cell> {
    let names = (!actor.names.is_empty()).then(|| actor.names.join(" "));
    vec![
        actor.pid.into(),
        actor.type_name.into(),
        names.into(),
        actor.mailbox_len.into(),
        actor.oldest.into(),
        actor.handled.into(),
        actor.postponed.into(),
        actor.dropped.into(),
        actor.links.len().into(),
    ]
}

fn tree_row(line: TreeNode, is_silent: Option<bool>) -> Vec<Cell> {
    let TreeNode { depth, id, pid, type_name, restarts, mailbox_len } = line;
    let (restarts, mailbox) = (restarts.into(), mailbox_len.into());
    vec![depth.into(), id.into(), pid.into(), type_name.into(), restarts, mailbox, is_silent.into()]
}

fn service_row(held: Holding) -> Vec<Cell> {
    let behind = held.behind.iter().map(|(node, lacks)| format!("{node} lacks {lacks}"));
    let behind = (!held.behind.is_empty()).then(|| behind.collect::<Vec<_>>().join(", "));
    vec![
        held.service.into(),
        held.version.into(),
        held.own.into(),
        held.copied.into(),
        behind.into(),
    ]
}
