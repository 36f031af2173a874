//! The report `starlings.key`, which finds this node's instances of the one keyed actor whose `KIND/ID` is the filter of the query.
//!
//! It looks at the node's actors instead of asking the host. So it never starts an actor, finds an instance that is slow
//! to exit after its shard has left, and works while the program blocks its threads.

use starlings_replication::internal::reports::RowsForServices;
use starlings_replication::{Cell, Reports, Rows};
use starlings_runtime::internal::inspection::NodeForInspection;
use starlings_runtime::{AnyPid, Node};

use crate::control::{KEY_REPORT, KeyAddress};
use crate::service;

const KEY: &[&str] = &["type", "host", "pid"];

pub(crate) fn add(node: &Node) {
    Reports::of(node).add_blocking(KEY_REPORT, KEY, fill);
}

/// Pushes no row if the kind is unknown, and one without a pid if this node has no instance.
fn fill(node: &Node, rows: &mut Rows) {
    let Some(address) = rows.take_filter() else { return };
    let Some(KeyAddress { kind, id }) = KeyAddress::parse(&address) else { return };
    let hosts = service::hosts(node, &kind);
    let Some(any_host) = hosts.first() else { return };

    let mut pids: Vec<Cell> = Vec::new();
    if hosts.iter().any(AnyPid::is_local) {
        node.each_actor(|seen| {
            if seen.key().as_ref() == Some(&address) {
                pids.push(seen.pid().clone().into());
            }
        });
    }
    if pids.is_empty() {
        pids.push(Cell::Empty);
    }

    let actor = service::shape(node, &kind).and_then(Result::ok).map(|shape| shape.actor);
    let host = service::node_of_key(node, &kind, &id).unwrap_or_else(|| any_host.node().clone());
    for pid in pids {
        rows.push([actor.as_deref().into(), host.as_str().into(), pid]);
    }
}
