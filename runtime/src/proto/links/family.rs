//! What an actor knows as the parent of the actors that it spawned with a link, and as the child of its own parent.
//! `actor::child_exits` explains how it is used.

use std::num::NonZeroU64;

use crate::identity::NodeInstance;
use crate::ordered::OrdSet;
use crate::proto::supervision::Shutdown;

#[derive(Debug, Default)]
pub(crate) struct Family {
    pub(crate) children: Children,
    /// Whether the actor is exiting, and takes no more children.
    pub(crate) is_closed: bool,
    /// The actor's own shutdown time, if a supervisor started it.
    pub(crate) shutdown: Option<Shutdown>,
    /// The serial of the supervisor of the children that the actor owns.
    pub(crate) own_supervisor: Option<NonZeroU64>,
}

/// An actor's children, from before their `init` until their exit.
#[derive(Debug, Default)]
pub(crate) struct Children {
    /// The serials of the children on the actor's own node.
    pub(crate) local: OrdSet<u64>,
    /// The other nodes on which the actor has spawned children. Each of those nodes knows which are still there.
    pub(crate) nodes: Vec<NodeInstance>,
}

impl Children {
    pub(crate) fn is_empty(&self) -> bool {
        self.local.is_empty() && self.nodes.is_empty()
    }
}
