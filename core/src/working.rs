//! Readiness in its strict form: whether a node has been seen to work.

#[cfg(feature = "reports")]
pub(crate) mod latch;

use starlings_runtime::{Escaped, Node};

/// Adds [`check_working`](Self::check_working) to a [`Node`]. The prelude imports this trait.
pub trait CheckWorking {
    /// Checks that this node has been seen to work, so that it may serve and a rollout may continue. It does not wait: the first
    /// call starts the checks in the background, so poll it, and start your actors only once it returns `Ok`.
    ///
    /// The node must have:
    ///
    /// - joined a peer and received the data of its peers, if it has a `keep_connected` peer, or discovery has found an
    ///   address or has failed;
    /// - joined at least as many peers as refuse it;
    /// - the store that most of its peers have, where the node that has run longest decides a tie;
    /// - with a database, reached it, and found that its settings allow saved state;
    /// - with voters, reached a quorum, and an up-to-date replica. A restarted voter must vote again, and a listed node that
    ///   is not a voter yet must be connected.
    ///
    /// From then on, it fails only for the node's own faults: those of `Tables::check_ready`, and the loss of its replica. A
    /// partition, a lost quorum or an outage of the database does not fail it.
    ///
    /// Unlike the observer's built-in readiness check, this needs a quorum, so the voters of a new cluster must start
    /// together: in a StatefulSet, set `podManagementPolicy: Parallel`. A node that finds its peers only through its database
    /// cannot tell a wrong database from a new deployment. Gossip seeds do not count as known peers.
    ///
    /// # Errors
    /// Any [`NotWorking`], which displays the cause and the remedy.
    #[doc(alias("readiness", "health check"))]
    fn check_working(&self) -> Result<(), NotWorking>;
}

/// Why a node must not serve yet: see [`CheckWorking::check_working`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotWorking {
    /// The node has not finished its first checks.
    #[error("this node has not yet received the names, groups or cache entries of its peers")]
    Starting,
    /// A peer has refused this node. Correct the setting that differs, and restart the node.
    #[error("the peer at {} refuses this node ({}): give both the same cookie and TLS settings, and compatible releases", Escaped(.address), Escaped(.why))]
    Refused {
        /// The peer's address.
        address: String,
        /// Why the handshake failed.
        why: String,
    },
    /// No known peer has answered, or discovery has failed.
    #[error("this node has joined no peer ({}): start its peers, or correct its discovery settings", Escaped(.0))]
    Alone(String),
    /// The tables or the database cannot be used, or are not those of the peers.
    #[error("the store is not ready: {0}")]
    Store(String),
    /// The Raft group has no room for this node's replica, so local reads would fail. The node gets the place of the next one
    /// that shuts down.
    #[error("the tables have no room for another replica: run at most 16 nodes, or use a database")]
    NoReplica,
}

impl CheckWorking for Node {
    fn check_working(&self) -> Result<(), NotWorking> {
        #[cfg(feature = "reports")]
        latch::check(self)?;
        Ok(())
    }
}
