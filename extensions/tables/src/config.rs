//! What a program says about the tables of its node.

#[cfg(feature = "durable")]
use std::path::PathBuf;

use starlings_runtime::NodeId;

use crate::error::TableError;
use crate::proto::{COPIES_MAX, VOTERS_MAX};

/// Configures the tables: which nodes vote, and where this node stores its replica.
///
/// Every configuration needs either `stored_in` or [`in_memory`](Self::in_memory). Otherwise the node fails to start with `NoTables`.
///
/// # Examples
///
/// ```
/// use starlings_tables::TablesConfig;
///
/// let for_a_test = TablesConfig::alone().in_memory();
/// ```
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct TablesConfig {
    /// `None`: the node is alone.
    voters: Option<Vec<String>>,
    #[cfg(feature = "durable")]
    pub(crate) path: Option<PathBuf>,
    is_in_memory: bool,
    pub(crate) forbids_bootstrap: bool,
    pub(crate) replicas_max: Option<usize>,
}

impl TablesConfig {
    /// Configures tables that this node shares with no other, so its locks exclude no other node.
    ///
    /// Such a node does not log that it starts empty, and has no metrics about voters until it has opened a table. To
    /// monitor a single node, list it as the only voter instead. It warns when it connects to another node that uses
    /// tables.
    pub fn alone() -> Self {
        Self::default()
    }

    /// Whether this configuration has a list of voters.
    #[must_use]
    pub const fn has_voters(&self) -> bool {
        self.voters.is_some()
    }

    /// Whether the list of voters names a node other than this one.
    #[must_use]
    pub(crate) fn has_voters_besides(&self, node: &NodeId) -> bool {
        self.list().is_ok_and(|list| list.iter().any(|voter| voter != node))
    }

    /// Configures tables that are replicated by these 1 to 7 voters, listed in any order.
    ///
    /// Give all nodes the same list. Nodes that are not on it hold replicas, but do not vote. A write needs a majority of the
    /// list to be connected.
    ///
    /// [`Tables::set_voters`](crate::Tables::set_voters) changes the voters of a running cluster, and overrides this list.
    /// A new list also takes effect once every node that it names, and a majority of the current voters, have been restarted
    /// with it. Two nodes share tables only if their lists have a name in common. While a
    /// new voter is too far behind to vote, the leader slows writers to half of the rate at which that voter catches up.
    /// The rows of two Raft groups that meet are never merged.
    ///
    /// A table's rows and indexes, the locks of a node and the number of saved states are limited only by memory.
    ///
    /// A voter without a file delays its shutdown while the other voters would have no quorum without it: for up to 20 s,
    /// or until 2 s of `shutdown_within` are left. It does not wait if nothing was ever written, or if all other voters are
    /// shutting down or have shut down; a restarted voter counts as running from its first connection to a waiting voter.
    /// So stop all such voters at the same time. A sole voter without a file starts empty, and needs `reform` if a replica
    /// still has rows.
    pub fn voters(nodes: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let mut config = Self::alone();
        config.voters =
            Some(nodes.into_iter().map(|node| node.as_ref().trim().to_owned()).collect());
        config
    }

    /// Persists all tables in this file, which is created if it does not exist. A write is acknowledged once a majority of
    /// the voters has saved it. Needs the feature `durable`.
    ///
    /// The file can be more than twice as large as its rows, and has two write-ahead logs of 2 MiB each.
    /// It is compacted once more than two thirds of it are free, and writes may wait for
    /// that. With more than 8 MiB of rows, this happens only at the first write after a start, and never while cleared rows
    /// are still being deleted. A failed compaction is logged, and loses no data. The file is not encrypted, and removed
    /// values can remain in its free pages.
    ///
    /// The node fails to start with `Storage` if the file is damaged, in use, of a newer format, or belongs to another
    /// node. Only a node without a list of voters accepts a file under another name. If the file cannot be written or was
    /// moved, the node stops participating and retries every second, and its writes fail with `Storage` or `Unknown`. A
    /// leader that saves over 1 s later than a quorum hands over to another voter. A node that has lost its file joins as a
    /// new member, and replaces the voter of the same name.
    ///
    /// The same happens if a page of the file changes on the disk while the node runs. The rows in memory are not affected,
    /// and the next start refuses the file.
    ///
    /// On Linux, a second file with `.reserve` added to the name sets aside 8 to 64 MiB, and at most a third of the volume.
    /// It has no contents, and need not be copied. There is no reserve if that name has another file or is on another volume, or
    /// if the file system cannot reserve blocks, like ZFS. When the disk is full, the node frees the reserve, and refuses writes
    /// that add data with `Storage`. Other nodes refuse them with `NoQuorum(DiskFull)` if every quorum has a full disk. Reads, removals,
    /// locks, running jobs and backups continue. Removals then make the node compact its file whatever its size, and all
    /// writes are accepted again once the reserve fits. If the writes that were under way, those of a quorum with larger
    /// disks, or other programs use up the freed space, the file cannot be written until you make room. So
    /// can checkpoints of many small, scattered rows, on a volume of only a few dozen MiB.
    ///
    /// If the last write before a power failure is corrupted on the disk, it can be mistaken for one that never completed.
    #[cfg(feature = "durable")]
    pub fn stored_in(mut self, path: impl Into<PathBuf>) -> Self {
        self.path = Some(path.into());
        self
    }

    /// Keeps this node's replica only in memory, which suits tests, and rows that may be lost. It replaces an earlier `stored_in`.
    ///
    /// The rows, saved state and jobs are lost when a majority of the voters stop at once, or when a node that is
    /// [alone](Self::alone) stops. Fencing tokens can then repeat.
    #[doc(alias("ram_copies", "volatile", "ephemeral"))]
    pub fn in_memory(self) -> Self {
        Self {
            #[cfg(feature = "durable")]
            path: None,
            is_in_memory: true,
            ..self
        }
    }

    /// Sets whether the voters may create a new, empty Raft group when none of them has any rows. The default is `true`.
    /// Otherwise the first start of a cluster needs the shell's command `init`.
    ///
    /// Set it to `false` on all voters. If they then start without their files, for example because a volume is
    /// not mounted, tables fail with `NoQuorum` instead of silently starting empty.
    #[doc(alias = "initial-cluster-state")]
    pub const fn bootstrap(mut self, is_allowed: bool) -> Self {
        self.forbids_bootstrap = !is_allowed;
        self
    }

    /// Lowers the number of replicas from 16, so that a small test has nodes without one. Give all voters the same number.
    pub(crate) fn replicas_max(mut self, count: usize) -> Self {
        self.replicas_max = Some(count.min(COPIES_MAX));
        self
    }

    /// Fails unless the program has accepted that the rows are only in memory.
    pub(crate) fn check_in_memory(&self) -> Result<(), TableError> {
        if self.is_in_memory {
            return Ok(());
        }
        let remedy = "its `TablesConfig` must say where the rows are kept: call `stored_in(file)`, which needs the feature `durable`, or `in_memory()` if they may be lost";
        Err(TableError::NoTables(remedy.to_owned()))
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
