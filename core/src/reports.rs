//! The reports that every node has; `docs/reports.md` lists them.

mod actor;
mod actors;
mod fallback;
mod process;
mod trees;
pub(crate) mod walk;

use starlings_replication::{Cell, Holding, Query, Report, ReportError, Reports, Services};
use starlings_runtime::service::Entry;
use starlings_runtime::{CallError, ChildSpec, Node, NodeId};

const SERVICES: &[&str] = &["service", "version", "own", "copied", "behind"];
const EVENTS: &[&str] = &["ago", "topic", "kind", "about", "pid", "why"];
const TOTALS: &[&str] = &["topic", "kind", "count"];

/// Adds the reports about actors to a node, and returns the child specs of the actors that answer other nodes.
pub(crate) fn install(node: &Node) -> Vec<ChildSpec> {
    add(node);
    #[cfg_attr(not(feature = "net"), expect(unused_mut, reason = "only `net` adds a child"))]
    let mut children = vec![crate::inspector::child(), Reports::child()];
    #[cfg(feature = "net")]
    if crate::net::transport(node).is_some() {
        children.push(
            starlings_runtime::spec::<crate::inspector::InspectorApart>(()).id("inspector-apart"),
        );
    }
    children
}

fn add(node: &Node) {
    let reports = Reports::of(node);
    process::add(&reports);
    actor::add(&reports);
    actors::add(&reports);
    trees::add(&reports);
    reports.add_blocking("services", SERVICES, |node, rows| {
        for held in Services::of(node).holdings() {
            rows.push(service_row(held));
        }
    });
    reports.add("events", EVENTS, async |node, mut rows| {
        let home = starlings_replication::home(&node);
        for (topic, Entry { at, kind, about, serial, why }) in node.journal().entries() {
            let text = |text: String| (!text.is_empty()).then_some(text).into();
            let ago = at.elapsed().into();
            let pid = serial.map(|it| home.sibling(it)).into();
            rows.push([ago, topic.name().into(), kind.into(), text(about), pid, text(why)]);
        }
        rows
    });
    reports.add("totals", TOTALS, async |node, mut rows| {
        for (topic, kind, count) in node.journal().counts() {
            rows.push([topic.name().into(), kind.into(), count.into()]);
        }
        rows
    });
}

/// Asks a node for a report.
pub(crate) async fn ask(node: &Node, of: &NodeId, query: Query) -> Result<Report, ReportError> {
    match Reports::of(node).ask(of, &query).await {
        Err(ReportError::Call(CallError::NoProc)) => fallback::ask(node, of, query).await,
        Err(ReportError::NoReport { .. }) if matches!(query.name(), "actor" | "full_tree") => {
            fallback::ask(node, of, query).await
        }
        answer => answer,
    }
}

/// The shell parses the cell `behind`, so its format must not change.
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
