//! The group as people see it: who votes and leads, the reports, and `reform`.

use std::time::Duration;

use starlings_replication::Reports;
use starlings_runtime::{Node, NodeId};
use tokio::time::{sleep, timeout};

use crate::catalog::{LOCKS, NAMES};
use crate::error::TableError;
use crate::proto::keys::Span;
use crate::proto::tree::Item as _;
use crate::proto::{State, WAIT_MAX, is_of};
use crate::service::Tables;

/// The group of a node, as that node knows it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Voters {
    /// The leader, if the node knows one.
    pub leader: Option<NodeId>,
    /// The term: it rises with each election.
    pub term: u64,
    /// The version of this node's copy.
    pub version: u64,
    /// The members. Before the node is in a group: the nodes of its list, none of them up.
    pub members: Vec<Member>,
}

/// One copy of the tables.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Its node; `None` for one that is neither connected nor on the list.
    pub node: Option<NodeId>,
    /// Whether it votes.
    pub votes: bool,
    /// Whether it is connected, and has not waited for its file for 5 s. A node that has lost its rows is another member.
    pub is_up: bool,
    /// Whether this node's list of voters names it.
    pub is_listed: bool,
}

impl Tables {
    /// The group as this node knows it.
    #[must_use]
    pub fn voters(&self) -> Voters {
        self.driver().read(voters)
    }

    /// Waits until this node reaches a majority and its copy is up to date, for as long as that takes.
    ///
    /// # Errors
    /// `Halted`, `Storage` or `Closed`.
    pub async fn ready(&self) -> Result<(), TableError> {
        loop {
            match self.fresh_view().await {
                Err(TableError::NoQuorum(_)) => {}
                outcome => return outcome.map(drop),
            }
        }
    }

    /// Makes a new group of this node's rows, when a majority of the voters is gone for good. This node is then the only
    /// voter, until all nodes of the list are there again. Other members of the old group drop their rows, and follow.
    ///
    /// Writes that only the lost voters had are lost. If those still run beyond a partition, there are two groups.
    ///
    /// The only member of a group may always reform it. It loses its locks, and later tokens have a new epoch.
    ///
    /// # Errors
    /// `Reform` if the group is not lost, or another node has more of it: nothing has changed. `Storage` or `NoQuorum` if
    /// the new group could not be saved within 5 s.
    pub async fn reform(&self) -> Result<(), TableError> {
        self.check_open().await?;
        let reform = |state: &mut State, now, outbox: &mut _| {
            (!state.is_saving()).then(|| state.reform(now, outbox))
        };
        let reformed = async {
            loop {
                match self.driver().apply(reform) {
                    Some(outcome) => return outcome,
                    None => sleep(Duration::from_millis(1)).await,
                }
            }
        };
        timeout(WAIT_MAX, reformed).await.map_err(|_| self.trouble())??;
        tracing::warn!(node = %self.node().name(), "the tables are reformed, with this node as their only voter");
        self.fresh_view().await.map(drop)
    }
}

fn voters(state: &State) -> Voters {
    let status = state.status();
    let member = |id| {
        let listed = || state.list().iter().find(|node| is_of(id, node));
        let node = state.node_of(id).or_else(listed).cloned();
        let is_listed = node.as_ref().is_some_and(|node| state.list().contains(node));
        Member { node, votes: status.config.is_voter(id), is_up: state.is_up(id), is_listed }
    };
    let mut members: Vec<_> = status.config.members().map(member).collect();
    if members.is_empty() {
        let listed = |node: &NodeId| Member {
            node: Some(node.clone()),
            votes: true,
            is_up: false,
            is_listed: true,
        };
        members.extend(state.list().iter().map(listed));
    }
    members.sort_by(|one, other| one.node.cmp(&other.node));
    let leader = status.leader.and_then(|id| state.node_of(id)).cloned();
    Voters { leader, term: status.term, version: status.applied, members }
}

/// Adds the reports `voters`, `tables` and `locks` to a node.
pub(crate) fn add_reports(node: &Node) {
    let reports = Reports::of(node);
    reports.add(
        "voters",
        &["node", "votes", "is_up", "leads", "is_listed"],
        async |node, mut rows| {
            let Voters { leader, members, .. } = Tables::of(&node).voters();
            for Member { node, votes, is_up, is_listed } in members {
                let leads = is_up && node == leader;
                rows.push([
                    node.map(|node| node.to_string()).into(),
                    votes.into(),
                    is_up.into(),
                    leads.into(),
                    is_listed.into(),
                ]);
            }
            rows
        },
    );
    reports.add("tables", &["table", "rows", "bytes", "version"], async |node, mut rows| {
        for table in Tables::of(&node).view().iter().flat_map(|view| view.rows.tables()) {
            rows.push([
                (*table.name).into(),
                table.rows.len().into(),
                table.bytes.into(),
                table.written.into(),
            ]);
        }
        rows
    });
    reports.add("locks", &["key", "is_name", "node", "version"], async |node, mut rows| {
        let tables = Tables::of(&node);
        let Ok(view) = tables.view() else { return rows };
        for table in [LOCKS, NAMES] {
            for row in view.rows.within(table, Span::default()) {
                let holder = tables.holder_of(&row).ok().map(|pid| pid.node().to_string());
                let key = String::from_utf8_lossy(row.key()).into_owned();
                rows.push([
                    key.into(),
                    (table == NAMES).into(),
                    holder.into(),
                    row.version().into(),
                ]);
            }
        }
        rows
    });
}
