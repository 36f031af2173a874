//! The reports `names`, `groups` and `group_members`. They read the lookup tables, so that a long report blocks no
//! registration.

use starlings_replication::internal::reports::RowsForServices;
use starlings_replication::{Reports, Rows};
use starlings_runtime::Node;

use crate::DEFAULT_SCOPE;

/// Adds the reports to a node.
pub(crate) fn add_reports(node: &Node) {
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
    reports.add_blocking("group_members", &["pid", "node"], group_members);
}

/// Pushes one page of a group's members, in pid order. The other members are only counted.
fn group_members(node: &Node, rows: &mut Rows) {
    let Some(filter) = rows.take_filter() else { return };
    let whole = MembersPage { skip: 0, scope: DEFAULT_SCOPE, group: &filter };
    let page = MembersPage::parse(&filter).unwrap_or(whole);
    let members = crate::groups::members_in(node, page.scope, page.group);

    let indexes = (page.skip..members.len()).take(rows.limit());
    rows.count_omitted(members.len() - indexes.len());
    for pid in indexes.filter_map(|index| members.get(index)) {
        let home = pid.node().as_str().into();
        rows.push([pid.into(), home]);
    }
}

/// The filter of the report `group_members`.
struct MembersPage<'a> {
    skip: usize,
    scope: &'a str,
    group: &'a str,
}

impl<'a> MembersPage<'a> {
    /// Parses the fields, which are separated by tabs. The group is last, because its name may contain any character.
    fn parse(filter: &'a str) -> Option<Self> {
        let (skip, rest) = filter.split_once('\t')?;
        let (scope, group) = rest.split_once('\t')?;
        Some(Self { skip: skip.parse().ok()?, scope, group })
    }
}
