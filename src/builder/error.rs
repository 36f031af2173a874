//! Why a node failed to start.

use starlings_runtime::{DuplicateType, NodeIdError, SpawnError};
#[cfg(feature = "tables")]
use starlings_tables::TableError;

/// Why a node failed to start. No part of the node is left running.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartNodeError {
    /// The name of the node or of a peer is not a valid node name.
    #[error(transparent)]
    BadName(#[from] NodeIdError),
    /// Two spawnable types or functions have the same name in the cluster.
    #[error(transparent)]
    DuplicateType(#[from] DuplicateType),
    /// The limit of [`spawnable_up_to`](super::NodeBuilder::spawnable_up_to) is 0 for the actor type with this name.
    #[error(
        "`spawnable_up_to` must give {0:?} at least 1 place: to run none of them, do not register the type"
    )]
    NoPlaces(&'static str),
    /// The node is configured to listen or connect, but has no cookie.
    #[cfg(feature = "net")]
    #[error("a node that listens or connects needs a cookie: call `cookie` on the node builder")]
    NoCookie,
    /// The transport did not start.
    #[cfg(feature = "net")]
    #[error(transparent)]
    Transport(#[from] starlings_transport::StartError),
    /// One of the node's own services did not start.
    #[error("a service of the node did not start: {0}")]
    Service(#[from] SpawnError),
    /// The search for peers, or the arrival of their names, groups and declared caches, has made no progress for 30 s.
    #[error("the node could not join its peers: {0}")]
    NotJoined(String),
    /// More peers have refused this node than it has joined, as they do if its cookie is wrong. It would form a cluster of its own.
    #[cfg(feature = "net")]
    #[error("the node could not join its peers: {0}")]
    Refused(String),
    /// An environment variable is a near miss of one that the builder reads, such as `STARLINGS_DISCOVERY`.
    #[cfg(feature = "net")]
    #[error("{0}")]
    BadVariable(String),
    /// The address of a peer is invalid.
    #[cfg(feature = "net")]
    #[error(transparent)]
    BadAddress(#[from] starlings_runtime::ConnectError),
    /// The URL of a discovery strategy is invalid.
    #[cfg(feature = "net")]
    #[error(transparent)]
    Discovery(#[from] starlings_discovery::UrlError),
    /// The list of voters is invalid, or the file that stores the tables cannot be opened.
    #[cfg(feature = "tables")]
    #[error(transparent)]
    Tables(#[from] TableError),
    /// The node was built with `gossip`, which a simulated `World` of `starlings-testing` does not support.
    #[cfg(feature = "net")]
    #[error(
        "gossip needs a real UDP socket, so it cannot run in a simulation: leave out `gossip` in this test"
    )]
    SimulatedGossip,
    /// A spawnable type or a function has a `#[local]` parameter that the node does not provide.
    #[error(transparent)]
    NotProvided(#[from] starlings_runtime::NotProvided),
    /// A label is malformed, a key has two values, or there are too many labels: see [`NodeBuilder::label`](super::NodeBuilder::label).
    #[error("{0}")]
    BadLabel(String),
}
