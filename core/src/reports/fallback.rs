//! Reports about a node of an earlier release, assembled from calls to its inspector.
//!
//! Releases before 0.1.2 have no reports, and 0.1.2 lacks the reports `actor` and `full_tree`. Cells that the inspector
//! cannot fill are empty.

#![expect(deprecated, reason = "earlier releases answer only through their inspector")]

use starlings_replication::{Cell, Query, Report, ReportError, Rows, holdings};
use starlings_runtime::{Node, NodeId};

use super::walk::Line;
use super::{SERVICES, actor, process, service_row, trees};
use crate::inspector::{self, InspectorMethods as _, NodeStats, TreeNode};

const KNOWN: [&str; 6] = ["actor", "full_tree", "node", "services", "sessions", "tree"];

/// The columns of the report `sessions` that the inspector can fill.
const SESSIONS: &[&str] = &["peer", "is_hidden"];

pub(super) async fn ask(node: &Node, of: &NodeId, query: Query) -> Result<Report, ReportError> {
    let inspector = inspector::inspector(node, of).await?;
    let (columns, all): (_, Vec<_>) = match query.name() {
        "actor" => {
            let mut rows = Rows::new(actor::ACTOR, query)?;
            if let Some(pid) = actor::take_pid(&mut rows, inspector.any().instance())
                && let Some(info) = inspector.info(node.bind(&pid)).await?
            {
                actor::push(&mut rows, info, Vec::new());
            }
            return Ok(rows.finish());
        }
        "node" => (process::NODE, vec![node_row(inspector.stats().await?)]),
        "services" => (SERVICES, holdings(node, of).await?.into_iter().map(service_row).collect()),
        "sessions" => (SESSIONS, inspector.stats().await?.nodes.iter().map(session_row).collect()),
        "tree" | "full_tree" => {
            (trees::TREE, inspector.tree().await?.into_iter().map(tree_row).collect())
        }
        _ => return Err(ReportError::NoReport { known: KNOWN.map(ToOwned::to_owned).into() }),
    };
    let mut rows = Rows::new(columns, query)?;
    for row in all {
        rows.push(row);
    }
    Ok(rows.finish())
}

fn node_row(stats: NodeStats) -> Vec<Cell> {
    let NodeStats { actors, spawned, exited, refused, undeliverable, nodes, address } = stats;
    let counts = [actors, spawned, exited, refused, undeliverable].map(Cell::from);
    counts.into_iter().chain([nodes.len().into(), address.into()]).collect()
}

fn session_row(peer: &NodeId) -> Vec<Cell> {
    vec![peer.as_str().into(), false.into()]
}

fn tree_row(actor: TreeNode) -> Vec<Cell> {
    let TreeNode { depth, id, pid, type_name, restarts, mailbox_len } = actor;
    trees::row(Line { depth, id, pid, type_name, restarts, mailbox_len, is_silent: None })
}
