//! What a program says about the tables of its node.

#[cfg(feature = "durable")]
use std::path::PathBuf;

use starlings_runtime::NodeId;

use crate::error::TableError;
use crate::proto::{COPIES_MAX, VOTERS_MAX};

/// Configures the tables: which nodes vote, and where this node stores its replica. A list of node names converts into it.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct TablesConfig {
    /// `None`: the node is alone.
    voters: Option<Vec<String>>,
    #[cfg(feature = "durable")]
    pub(crate) path: Option<PathBuf>,
    pub(crate) forbids_bootstrap: bool,
    pub(crate) replicas_max: Option<usize>,
}

impl TablesConfig {
    /// Configures tables that this node shares with no other, as it does by default.
    pub fn alone() -> Self {
        Self::default()
    }

    /// Whether this configuration has a list of voters.
    #[must_use]
    pub const fn has_voters(&self) -> bool {
        self.voters.is_some()
    }

    /// Whether the list of voters names a node other than this one.
    #[doc(hidden)]
    #[must_use]
    pub fn has_voters_besides(&self, node: &NodeId) -> bool {
        self.list().is_ok_and(|list| list.iter().any(|voter| voter != node))
    }

    /// Configures tables that are replicated by these 1 to 7 voters, listed in any order.
    ///
    /// Give all nodes the same list. Nodes that are not on it hold replicas, but do not vote. A write needs a majority of the
    /// list to be connected.
    pub fn voters(nodes: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let mut config = Self::alone();
        config.voters =
            Some(nodes.into_iter().map(|node| node.as_ref().trim().to_owned()).collect());
        config
    }

    /// Persists all tables in this file, which is created if it does not exist. A write is acknowledged once a majority of
    /// the voters has saved it. Needs the feature `durable`.
    #[cfg(feature = "durable")]
    pub fn stored_in(mut self, path: impl Into<PathBuf>) -> Self {
        self.path = Some(path.into());
        self
    }

    /// Sets whether the voters may create a new, empty Raft group when none of them has any rows. The default is `true`,
    /// which the first start of a cluster needs.
    ///
    /// Set it to `false` on all voters afterwards. If they then start without their files, for example because a volume is
    /// not mounted, tables fail with `NoQuorum` instead of silently starting empty.
    #[doc(alias = "initial-cluster-state")]
    pub const fn bootstrap(mut self, is_allowed: bool) -> Self {
        self.forbids_bootstrap = !is_allowed;
        self
    }

    /// Lowers the number of replicas from 16, so that a small test has nodes without one. Give all voters the same number.
    #[doc(hidden)]
    pub fn replicas_max(mut self, count: usize) -> Self {
        self.replicas_max = Some(count.min(COPIES_MAX));
        self
    }

    pub(crate) fn list(&self) -> Result<Vec<NodeId>, TableError> {
        let Some(voters) = &self.voters else { return Ok(Vec::new()) };
        let parse = |name: &String| {
            name.parse().map_err(|error| TableError::BadList(format!("{name:?}: {error}")))
        };
        let mut list = voters.iter().map(parse).collect::<Result<Vec<NodeId>, _>>()?;
        list.sort();
        list.dedup();
        if list.len() < voters.len() {
            return Err(TableError::BadList("a node is listed twice".to_owned()));
        }
        if !(1..=VOTERS_MAX).contains(&list.len()) {
            return Err(TableError::BadList(format!(
                "the list has {} nodes, but must have 1 to {VOTERS_MAX}",
                list.len()
            )));
        }
        Ok(list)
    }
}

impl<T: AsRef<str>, const N: usize> From<[T; N]> for TablesConfig {
    fn from(nodes: [T; N]) -> Self {
        Self::voters(nodes)
    }
}

impl<T: AsRef<str>> From<Vec<T>> for TablesConfig {
    fn from(nodes: Vec<T>) -> Self {
        Self::voters(nodes)
    }
}
