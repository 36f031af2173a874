//! The Raft group as operators see it: who votes and leads, readiness, and the reports.

use starlings_replication::Reports;
use starlings_runtime::internal::services::{NodeForServices, Topic};
use starlings_runtime::{Node, NodeId};

use crate::database::{GossipMembers, admit};
use crate::error::TableError;
use crate::proto::keys::Span;
use crate::proto::tree::Item as _;
use crate::proto::{NoQuorumCause, State, is_of, names};
use crate::service::Tables;
use crate::table::catalog::{LOCKS, NAMES};

pub(crate) const LOCKS_COLUMNS: &[&str] = &["key", "is_name", "node", "version"];

/// The members of the Raft group, as one node sees them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Voters {
    /// The leader, if the node knows one.
    pub leader: Option<NodeId>,
    /// The Raft term, which increases with each election.
    pub term: u64,
    /// The version of this node's replica.
    pub version: u64,
    /// The members of the Raft group, and the listed nodes that have not joined it; the latter are shown as not voting
    /// and not up. Until this node joins a group, these are the nodes on its list of voters, all shown as not up.
    pub members: Vec<Member>,
}

/// One replica of the tables.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// The member's node, or `None` if that node is neither connected nor on the list of voters.
    pub node: Option<NodeId>,
    /// Whether it votes.
    pub votes: bool,
    /// Whether the member is connected, and has not been stuck saving its file for 5 s. A node that has lost its rows
    /// counts as a new member.
    pub is_up: bool,
    /// Whether this node's list of voters names it. After [`Tables::set_voters`], that is the list of that call.
    pub is_listed: bool,
    /// How many entries of the leader's log the member lacks. Only the leader knows this, and only of the other members.
    pub lag: Option<u64>,
}

impl Tables {
    /// Returns the members of the Raft group, as this node sees them.
    #[must_use]
    pub fn voters(&self) -> Voters {
        self.driver().read(voters)
    }

    /// Whether this node has a replica or is going to get one. This is `false` once the leader has said that the Raft group is
    /// full, and local reads then fail with [`TableError::NoReplica`].
    ///
    /// Which nodes lack a replica depends on the order in which they join. One of them gets a replica when a node that
    /// had one has shut down, or has been unreachable for a minute.
    ///
    /// | Works without a replica | Fails with `NoReplica` |
    /// |---|---|
    /// | all writes, `fetch` and transactions | `get`, `range`, `snapshot` and `fresh` |
    /// | `tx.find` and `tx.find_range` | reading an index outside a transaction, and building or removing one |
    /// | locks and strong names | watches and `changes` |
    /// | saved state, and reading, listing and removing it from outside | `rewrite` and `backup` |
    ///
    /// Without a replica, each read of a transaction costs one more round trip and one more run of the closure, so a
    /// range read is far cheaper than many calls to `get`. A transaction can read at most 8 MiB there. The reports
    /// `tables` and `locks` of such a node are empty.
    #[must_use]
    pub fn has_replica(&self) -> bool {
        !self.is_guest()
    }

    /// Waits, without a time limit, until this node reaches a quorum and its replica, if it gets one, is up to date. If the
    /// node has a [store](crate::store), it also waits until that database answers.
    ///
    /// # Errors
    /// `NoTables` if the node has neither tables nor a store; `Halted`, `Storage`, `Database` or `Closed`.
    pub async fn ready(&self) -> Result<(), TableError> {
        if let Some(database) = self.database() {
            database.ready(self.node()).await?;
            if !self.are_configured() {
                return Ok(());
            }
        }
        loop {
            match self.catch_up().await {
                Err(TableError::NoQuorum(_)) => {}
                outcome => return outcome,
            }
        }
    }

    /// Waits until every node on this node's list is connected and votes, and this node's replica is up to date. In a rolling
    /// restart, wait for this on the restarted node before you stop the next one.
    ///
    /// It waits for as long as that takes; `tokio::time::timeout` bounds it.
    ///
    /// # Errors
    /// `Halted`, `Storage` or `Closed`.
    pub async fn all_voters_ready(&self) -> Result<(), TableError> {
        loop {
            // This returns with a configuration that is committed, or with a later one.
            self.ready().await?;
            if !self.are_configured() || self.driver().read(is_whole) {
                return Ok(());
            }
            let is_over = || self.driver().read(is_whole) || self.has_failed();
            self.node().state_waiters().until(is_over).await;
        }
    }

    fn has_failed(&self) -> bool {
        self.has_left() || !matches!(self.trouble(), TableError::NoQuorum(_))
    }

    /// Checks this node's own part in the tables, for a readiness probe. It does not wait, and a missing quorum does not fail
    /// it, so a cluster can start one node at a time.
    ///
    /// # Errors
    /// `Storage` or `NoQuorum(Stuck)` while the node cannot save its file; `Halted`; `NoQuorum(CatchingUp)` while a leader is
    /// connected that has not given this restarted voter its vote back yet; `Database` or `NoQuorum(Database)` until the node
    /// has reached its [store](crate::store) once. After that: `Database` if the store is missing, is not the one that most
    /// connected nodes use, or has never allowed the saved state that an actor has asked for; `NoQuorum(Database)` if other
    /// nodes reach it, and this one does not.
    pub fn check_ready(&self) -> Result<(), TableError> {
        crate::database::check_ready(self.node())?;
        let trouble = self.trouble();
        let TableError::NoQuorum(cause) = &trouble else { return Err(trouble) };
        if *cause == NoQuorumCause::Stuck(self.node().name().clone()) {
            return Err(trouble);
        }
        if self.driver().read(State::lacks_vote) {
            return Err(TableError::NoQuorum(NoQuorumCause::CatchingUp));
        }
        Ok(())
    }

    /// Tries the node's store once, for `check_working` on the node. Returns whether the store says who is alive, as a database and
    /// voters do. `gossip` is `None` on a node without a network.
    ///
    /// # Errors
    /// The store does not answer, refuses saved state, or is not that of the peers; or this voter does not vote yet.
    pub(crate) async fn try_store(
        &self,
        gossip: Option<GossipMembers>,
    ) -> Result<bool, Box<dyn std::error::Error + Send + Sync>> {
        admit(self, gossip, self.try_quorum()).await?;
        Ok(self.database().is_some() || self.has_voters())
    }

    pub(crate) fn has_voters(&self) -> bool {
        self.driver().read(|state| !state.list().is_empty())
    }

    async fn try_quorum(&self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        if !self.are_configured() {
            return Ok(());
        }
        // Without a leader, the read would only fail later.
        self.voters().leader.ok_or_else(|| self.trouble())?;
        self.fresh_view().await?;
        let absent = self.voters().members.into_iter().filter(|it| it.is_listed && !it.is_up);
        for (node, votes) in absent.filter_map(|it| Some((it.node?, it.votes))) {
            if node == *self.node().name() {
                return Err(TableError::NoQuorum(NoQuorumCause::CatchingUp).into());
            } else if !votes && !self.driver().read(|state| state.is_listed_by_peers(&node)) {
                return Err(
                    format!("{node} has never joined: start it, or correct the list").into()
                );
            }
        }
        Ok(())
    }
}

fn is_whole(state: &State) -> bool {
    state.do_all_vote(state.list())
}

/// Logs a new list of voters, and a change of the members that vote.
pub(crate) fn log_changes(node: &Node, state: &mut State) {
    if state.take_list_changed() {
        tracing::info!(node = %node.name(), list = names(state.list()),
            "this node's list of voters has changed, because `set_voters` overrides the configured one");
    }
    if state.take_voters_changed() {
        let voting = voters(state).members.into_iter().filter(|member| member.votes);
        let voters = names(&voting.filter_map(|member| member.node).collect::<Vec<_>>());
        tracing::info!(node = %node.name(), voters, "the voters of the tables have changed");
        node.journal().note((Topic::Tables, "Voters"), node.name(), None, &voters);
    }
}

fn voters(state: &State) -> Voters {
    let status = state.status();
    let member = |id| {
        let listed = || state.list().iter().find(|node| is_of(id, node));
        let node = state.node_of(id).or_else(listed).cloned();
        let is_listed = node.as_ref().is_some_and(|node| state.list().contains(node));
        Member {
            node,
            votes: status.config.is_voter(id),
            is_up: state.is_up(id),
            is_listed,
            lag: state.lag_of(id),
        }
    };
    let mut members: Vec<_> = status.config.members().map(member).collect();
    let is_in_group = !members.is_empty();
    for node in state.list() {
        if !members.iter().any(|member| member.node.as_ref() == Some(node)) {
            members.push(Member {
                node: Some(node.clone()),
                votes: !is_in_group,
                is_up: false,
                is_listed: true,
                lag: None,
            });
        }
    }
    members.sort_by(|one, other| one.node.cmp(&other.node));
    let leader = status.leader.and_then(|id| state.node_of(id)).cloned();
    Voters { leader, term: status.term, version: status.applied, members }
}

/// Adds the reports `voters`, `raft`, `tables` and `locks` to a node.
pub(crate) fn add_reports(node: &Node) {
    let reports = Reports::of(node);
    reports.add(
        "voters",
        &["node", "votes", "is_up", "leads", "is_listed", "lag"],
        async |node, mut rows| {
            let Voters { leader, members, .. } = Tables::of(&node).voters();
            for Member { node, votes, is_up, is_listed, lag } in members {
                let leads = is_up && node == leader;
                rows.push([
                    node.map(|node| node.to_string()).into(),
                    votes.into(),
                    is_up.into(),
                    leads.into(),
                    is_listed.into(),
                    lag.into(),
                ]);
            }
            rows
        },
    );
    reports.add_blocking(
        "raft",
        &["leader", "term", "version", "file_bytes", "last_index"],
        |node, rows| {
            let tables = Tables::of(node);
            let Voters { leader, term, version, .. } = tables.voters();
            let leader = leader.map(|leader| leader.to_string());
            #[cfg(feature = "durable")]
            let file_bytes = tables.driver().effects().file.as_ref().and_then(|file| file.bytes());
            #[cfg(not(feature = "durable"))]
            let file_bytes = None::<u64>;
            let last_index = tables.driver().read(State::last_index);
            rows.push([
                leader.into(),
                term.into(),
                version.into(),
                file_bytes.into(),
                last_index.into(),
            ]);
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
    reports.add("locks", LOCKS_COLUMNS, async |node, mut rows| {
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
