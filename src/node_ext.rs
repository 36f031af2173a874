//! What a running node offers beyond the runtime.

use std::fmt;
use std::future::Future;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_discovery::StrategyStatus;
use starlings_registry::{Groups, Names};
use starlings_replication::{Holding, Query, Report, ReportError};
use starlings_runtime::{AnyPid, CallError, Node, NodeId, Pid};
use starlings_tables::{Lock, Locking, Table, TableError, TableKey, Tables, Tx};

use crate::connect::ConnectTo;
use crate::finding;
use crate::inspector::{self, Inspector};
use crate::system::{self, HeartbeatError};

/// Methods of a [`Node`] that was started by [`Node::builder`](crate::StartNode::builder).
///
/// It is for [`Node`] alone, and gains methods: do not implement it.
pub trait NodeExt {
    /// Connects to the node with this name, a text or a [`NodeId`]; succeeds at once if it is connected already. When
    /// it returns, the names and groups of that node are known here, as with [`Node::connect`].
    ///
    /// ```
    /// # use starlings::prelude::*;
    /// # async fn doc(node: Node) -> Result<(), starlings::ConnectError> {
    /// // A node of this machine, or one whose address is known.
    /// node.connect_to("bank@localhost").await?;
    /// node.connect_to("bank@h2").at("h2.example.org:4040").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Awaiting it gives any [`ConnectError`](crate::ConnectError), among them `BadName` for a name that is not
    /// `name@host`. No session exists then.
    fn connect_to(&self, peer: impl fmt::Display) -> ConnectTo;

    /// The cluster's names of a scope. Nodes see each other's names in scopes that both run: [`Names::child`].
    #[must_use]
    fn names_in(&self, scope: &str) -> Names;

    /// The process groups of a scope. Nodes see each other's members in scopes that both run: [`Groups::child`].
    #[must_use]
    fn groups_in(&self, scope: &str) -> Groups;

    /// The address at which other nodes can dial this one, `host:port`; `None` if it does not listen.
    #[must_use]
    fn address(&self) -> Option<String>;

    /// Waits until the node knows the names and groups of the cluster: each strategy has looked for nodes, each node
    /// that it is to stay connected with was reached or could not be, and what the connected ones share has arrived. A node that is alone is ready at
    /// once.
    ///
    /// So of nodes that start together, the first that is ready finds nobody, and all later ones find it. A peer that
    /// is connected and does not answer holds this up; `tokio::time::timeout` bounds it.
    fn ready(&self) -> impl Future<Output = ()> + Send;

    /// What each strategy of discovery has found: see
    /// [`NodeBuilder::discover`](crate::NodeBuilder::discover).
    #[must_use]
    fn discovery(&self) -> Vec<StrategyStatus>;

    /// Changes how often the node sends a heartbeat, and after how many missed ones a peer counts as dead,
    /// for the sessions that are up and for later ones. The longer times of both ends count, as with
    /// [`NodeBuilder::heartbeat`](crate::NodeBuilder::heartbeat). The change itself ends no session.
    ///
    /// # Errors
    /// Any [`HeartbeatError`]; nothing has changed.
    fn set_heartbeat(&self, interval: Duration, missed_max: u32) -> Result<(), HeartbeatError>;

    /// The actor that answers questions about a node, this one or another: its actors, its supervision tree,
    /// its counts. Of another node whose program blocks all its threads, this gives a stand-in after 1 s.
    /// [`NodeExt::report`] tells more.
    ///
    /// # Errors
    /// There is no session with that node, or it has no inspector.
    fn inspector(
        &self,
        of: &NodeId,
    ) -> impl Future<Output = Result<Pid<Inspector>, CallError>> + Send;

    /// The tables of this node, for all that the next four methods do not offer: leases, the voters, `reform`.
    #[must_use]
    fn tables(&self) -> Tables;

    /// Opens a table: see [`Tables::open`].
    ///
    /// # Errors
    /// As there.
    fn open_table<K: TableKey, V: Serialize + DeserializeOwned>(
        &self,
        name: &str,
    ) -> impl Future<Output = Result<Table<K, V>, TableError>> + Send {
        let tables = self.tables();
        async move { tables.open(name).await }
    }

    /// Runs a transaction over tables: see [`Tables::transaction`].
    ///
    /// # Errors
    /// As there.
    fn transaction<T: Send>(
        &self,
        body: impl FnMut(&mut Tx<'_>) -> Result<T, TableError> + Send,
    ) -> impl Future<Output = Result<T, TableError>> + Send {
        let tables = self.tables();
        async move { tables.transaction(body).await }
    }

    /// Asks for a lock on some keys: see [`Tables::lock`].
    fn lock(&self, keys: impl IntoIterator<Item = impl Into<String>>) -> Locking {
        self.tables().lock(keys)
    }

    /// Gives an actor of this node a name with one owner at every moment: see [`Tables::register_strong`].
    ///
    /// # Errors
    /// As there.
    fn register_strong(
        &self,
        name: &str,
        pid: &impl AsRef<AnyPid>,
    ) -> impl Future<Output = Result<Lock, TableError>> + Send {
        let (tables, pid) = (self.tables(), pid.as_ref().clone());
        async move { tables.register_strong(name, &pid).await }
    }

    /// Asks a node for rows about itself, this one or another. It answers also while its program blocks all its
    /// threads.
    ///
    /// Each node has `node`, `actors`, `tree`, `events`, `sessions` and more: see `docs/reports.md`. A program adds its own
    /// with [`Reports`](crate::inspection::Reports).
    ///
    /// ```
    /// # use starlings::prelude::*;
    /// use starlings::inspection::Query;
    ///
    /// # async fn doc(node: Node, other: NodeId) -> Result<(), Box<dyn std::error::Error>> {
    /// let fullest = node.report(&other, Query::new("actors").sort_by("mailbox").limit(5)).await?;
    /// for (pid, waiting) in fullest.column("pid").zip(fullest.column("mailbox")) {
    ///     println!("{pid} {waiting}");
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Any [`ReportError`].
    fn report(
        &self,
        of: &NodeId,
        query: impl Into<Query>,
    ) -> impl Future<Output = Result<Report, ReportError>> + Send;

    /// What the services of a node hold, this one or another: names and groups by scope, and which nodes do not have
    /// all of it yet.
    ///
    /// # Errors
    /// Any [`CallError`] of the question.
    fn holdings(&self, of: &NodeId)
    -> impl Future<Output = Result<Vec<Holding>, CallError>> + Send;
}

impl NodeExt for Node {
    fn connect_to(&self, peer: impl fmt::Display) -> ConnectTo {
        ConnectTo::new(self.clone(), peer.to_string())
    }

    fn names_in(&self, scope: &str) -> Names {
        Names::in_scope(self, scope)
    }

    fn groups_in(&self, scope: &str) -> Groups {
        Groups::in_scope(self, scope)
    }

    fn address(&self) -> Option<String> {
        system::address(self)
    }

    fn discovery(&self) -> Vec<StrategyStatus> {
        finding::report(self)
    }

    async fn ready(&self) {
        system::ready(self).await;
    }

    fn set_heartbeat(&self, interval: Duration, missed_max: u32) -> Result<(), HeartbeatError> {
        system::set_heartbeat(self, interval, missed_max)
    }

    async fn inspector(&self, of: &NodeId) -> Result<Pid<Inspector>, CallError> {
        inspector::inspector(self, of).await
    }

    fn report(
        &self,
        of: &NodeId,
        query: impl Into<Query>,
    ) -> impl Future<Output = Result<Report, ReportError>> + Send {
        crate::reports::ask(self, of, query.into())
    }

    fn tables(&self) -> Tables {
        Tables::of(self)
    }

    async fn holdings(&self, of: &NodeId) -> Result<Vec<Holding>, CallError> {
        starlings_replication::holdings(self, of).await
    }
}

/// The address of a node.
#[deprecated = "use the method `address` of the node"]
#[must_use]
pub fn address(node: &Node) -> Option<String> {
    node.address()
}

/// Changes the heartbeat of a node.
///
/// # Errors
/// Any [`HeartbeatError`]; nothing has changed.
#[deprecated = "use the method `set_heartbeat` of the node"]
pub fn set_heartbeat(
    node: &Node,
    interval: Duration,
    missed_max: u32,
) -> Result<(), HeartbeatError> {
    node.set_heartbeat(interval, missed_max)
}

/// The inspector of a node.
///
/// # Errors
/// There is no session with that node, or it has no inspector.
#[deprecated = "use the method `inspector` of the node"]
pub async fn inspector(node: &Node, of: &NodeId) -> Result<Pid<Inspector>, CallError> {
    node.inspector(of).await
}
