//! The reports `names` and `groups`. They read the lookup tables, so that a long report blocks no registration.

use starlings_replication::Reports;
use starlings_runtime::Node;

/// Adds both reports to a node.
#[doc(hidden)]
pub fn add_reports(node: &Node) {
    let reports = Reports::of(node);
    reports.add_blocking("names", &["name", "pid", "scope"], |node, rows| {
        crate::names::visit_all(node, |scope, name, pid| {
            rows.push([name.into(), pid.clone().into(), scope.into()]);
        });
        for (name, pid) in node.registered() {
            rows.push([name.into(), pid.into()]);
        }
    });
    reports.add_blocking(
        "groups",
        &["group", "scope", "members", "local", "nodes"],
        |node, rows| {
            crate::groups::visit_all(node, |scope, group, members| {
                let counts =
                    [members.len(), members.on(node.instance()).len(), members.nodes().count()];
                let [all, local, nodes] = counts.map(Into::into);
                rows.push([group.into(), scope.into(), all, local, nodes]);
            });
        },
    );
}
