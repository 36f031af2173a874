//! The settings of gossip membership, and why it may fail to start.

use std::io;

use crate::proto::membership::Config;

/// Configures gossip membership for a node.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct MembershipConfig {
    /// The seed nodes, as the `host:port` at which each listens ([`crate::transport::TransportConfig::listen`]).
    ///
    /// One reachable seed is enough, and up to 64 are kept. If the list is empty,
    /// this node waits for other nodes to find it.
    pub seeds: Vec<String>,
    /// The address at which other nodes reach this node, such as its host name if it listens on a wildcard address.
    /// With `None`, the listening address is used.
    pub advertise: Option<String>,
    /// The intervals and timeouts.
    pub timings: Config,
}

impl MembershipConfig {
    /// Creates a configuration that finds the cluster through these seeds, with default timings.
    pub fn new(seeds: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let seeds = seeds.into_iter().map(Into::into).collect();
        Self { seeds, advertise: None, timings: Config::default() }
    }
}

/// Why gossip membership failed to start. No port is left bound.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipError {
    /// The node does not listen, so no member could answer it.
    #[error("gossip needs a listening address: call `listen` on the node builder")]
    NotListening,
    /// The node's transport leaves no UDP port for gossip. Gossip works only with TCP and TLS.
    #[error(
        "gossip works only over TCP and TLS, but this node listens at {0:?}: remove `gossip`, or choose another transport with `pipe`"
    )]
    NoDatagrams(String),
    /// The node listens on a wildcard address, and has no address to advertise.
    #[error(
        "gossip needs an address to advertise when the node listens on {0:?}: call `advertise` on the node builder"
    )]
    NoAddress(String),
    /// An interval is below 1 ms, which would keep the node permanently busy, or a suspicion factor is zero.
    #[error(
        "invalid gossip timings: intervals must be at least 1 ms, and suspicion factors at least 1"
    )]
    BadTimings,
    /// The given text is not a valid address.
    #[error(
        "{0:?} is not a valid gossip address: it must have the form host:port, and at most 255 bytes"
    )]
    BadAddress(String),
    /// The UDP port of this address cannot be bound.
    #[error("cannot bind the UDP port for gossip at {address:?}: {why}")]
    Bind {
        /// The address.
        address: String,
        /// The operating system's error.
        why: io::Error,
    },
}
