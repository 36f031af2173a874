//! What a pipe knows of the other end of a connection.

use std::fmt;

use starlings_runtime::NodeId;

/// The names that a peer has proved to have, which determine the nodes that it may claim to be.
///
/// When the peer states its node name, the session checks that name against this identity, and rejects the peer if it
/// is not allowed.
pub struct PeerIdentity {
    names: Vec<String>,
    allows: Box<dyn Fn(&NodeId) -> bool + Send + Sync>,
}

impl PeerIdentity {
    /// Creates an identity. `names` is used in logs, and `allows` decides which nodes the peer may claim to be.
    /// `allows` must not block.
    #[must_use]
    pub fn new(
        names: Vec<String>,
        allows: impl Fn(&NodeId) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self { names, allows: Box::new(allows) }
    }

    /// The names that the other end has proved to have.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Whether the peer may claim to be `node`.
    #[must_use]
    pub fn allows(&self, node: &NodeId) -> bool {
        (self.allows)(node)
    }
}

impl fmt::Debug for PeerIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerIdentity").field("names", &self.names).finish_non_exhaustive()
    }
}
