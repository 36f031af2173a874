//! The reports that every node has; `docs/reports.md` lists them.
//!
//! For a node whose build has no reports, three of them are assembled from calls to its inspector.

mod actors;
mod process;
mod trees;

use starlings_replication::{
    Cell, Holding, Query, Report, ReportError, Reports, Rows, Services, holdings,
};
use starlings_runtime::{CallError, ChildSpec, Entry, Node, NodeId, spec};

use crate::inspector::{self, Inspector, InspectorMethods as _};

const SERVICES: &[&str] = &["service", "version", "own", "copied", "behind"];
const EVENTS: &[&str] = &["ago", "topic", "kind", "about", "pid", "why"];
const TOTALS: &[&str] = &["topic", "kind", "count"];

/// Adds the reports about actors to a node, and returns the child specs of the actors that answer other nodes.
pub(crate) fn install(node: &Node) -> Vec<ChildSpec> {
    add(node);
    let mut children = vec![spec::<Inspector>(()).id("inspector"), Reports::child()];
    #[cfg(feature = "net")]
    if crate::net::transport(node).is_some() {
        children.push(spec::<inspector::InspectorApart>(()).id("inspector-apart"));
    }
    children
}

fn add(node: &Node) {
    let reports = Reports::of(node);
    process::add(&reports);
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
        Err(ReportError::Call(CallError::NoProc)) => ask_earlier_build(node, of, query).await,
        answer => answer,
    }
}

async fn ask_earlier_build(node: &Node, of: &NodeId, query: Query) -> Result<Report, ReportError> {
    let inspector = inspector::inspector(node, of).await?;
    let (columns, all): (_, Vec<_>) = match query.name() {
        "node" => (process::NODE, vec![process::stats_row(inspector.stats().await?)]),
        "tree" => {
            let lines = inspector.tree().await?.into_iter();
            (
                trees::TREE,
                lines.map(|actor| trees::row(inspector::Line { actor, is_silent: None })).collect(),
            )
        }
        "services" => (SERVICES, holdings(node, of).await?.into_iter().map(service_row).collect()),
        _ => {
            let known = ["node", "services", "tree"].map(ToOwned::to_owned).into();
            return Err(ReportError::NoReport { known });
        }
    };
    let mut rows = Rows::new(columns, query)?;
    for row in all {
        rows.push(row);
    }
    Ok(rows.finish())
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
