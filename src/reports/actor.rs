//! The report `actor`, which describes the one actor whose pid is the filter of the query.
//!
//! A cell cannot hold a list, so the actor's names and links continue in the rows after the first.

use starlings_replication::internal::reports::RowsForServices;
use starlings_replication::{Cell, Reports, Rows};
use starlings_runtime::internal::inspection::NodeForInspection;
use starlings_runtime::{ActorInfo, AnyPid, NodeInstance, PidText};

use super::cluster_names::ClusterNames;
use super::doing;

const ACTOR: &[&str] = doing::columns_after![
    "name",
    "link",
    "pid",
    "type",
    "mailbox",
    "capacity",
    "oldest",
    "handled",
    "postponed",
    "dropped",
    "parent",
    "traps_exits",
    "monitors",
    "watchers",
    "busy";
    "cluster_name"
];

pub(super) fn add(reports: &Reports) {
    reports.add_blocking("actor", ACTOR, |node, rows| {
        let Some(pid) = take_pid(rows, node.instance()) else { return };

        // One name beyond the limit lets the total show that rows are missing.
        let names_max =
            if rows.is_selected_by("cluster_name") { usize::MAX } else { rows.limit() + 1 };
        node.visit_actor(pid.serial(), |seen| {
            let mut doing = vec![seen.time_in_handler().into()];
            doing.extend(doing::cells(&seen));
            if let Some(info) = seen.info() {
                push(rows, info, doing, ClusterNames::on(node).of(seen.pid(), names_max));
            }
        });
    });
}

/// Takes the filter of the query, and returns it if it is a pid of this incarnation of the queried node.
fn take_pid(rows: &mut Rows, queried: &NodeInstance) -> Option<AnyPid> {
    let PidText { node, incarnation, serial } = rows.take_filter()?.parse().ok()?;
    let is_local = node.is_none_or(|node| node == queried.node)
        && incarnation.is_none_or(|incarnation| incarnation == queried.incarnation);
    is_local.then(|| AnyPid::unbound(queried.clone(), serial))
}

/// `doing` holds the cells from `busy` to `waited`.
fn push(rows: &mut Rows, info: ActorInfo, doing: Vec<Cell>, cluster_names: Vec<String>) {
    let len = info.names.len().max(info.links.len()).max(cluster_names.len());
    let mut cluster_names = cluster_names.into_iter();
    let mut finish_row = |mut row: Vec<Cell>| {
        row.resize(ACTOR.len() - 1, Cell::Empty);
        row.push(cluster_names.next().into());
        rows.push(row);
    };

    let mut names = info.names.into_iter();
    let mut links = info.links.into_iter();
    let mut next_row = || vec![Cell::from(names.next()), links.next().into()];
    let mut first = next_row();
    first.extend([
        info.pid.into(),
        info.type_name.into(),
        info.mailbox_len.into(),
        info.mailbox_capacity.into(),
        info.oldest.into(),
        info.handled.into(),
        info.postponed.into(),
        info.dropped.into(),
        info.parent.into(),
        info.traps_exits.into(),
        info.monitors.into(),
        info.watchers.into(),
    ]);
    first.extend(doing);
    finish_row(first);
    for _ in 1..len {
        finish_row(next_row());
    }
}
