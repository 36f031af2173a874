//! Whether a node is still *starting*, or *serves*. Picks and placements prefer the nodes that serve.
//!
//! A starting node says so in its greeting, and sends `Serving` once. A session may open with a greeting from before that
//! moment, so the notice is repeated to such a peer.
//!
//! A starting node is often the emptiest, so it would get all new children before their caches exist. It does not refuse
//! them, because nodes that start together could then never start.

use std::sync::Arc;

use crate::identity::NodeId;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::Header;

/// # Starting to serve
impl Node {
    /// Prefer `node.ready()` if you want to wait until this node is ready. This method waits for nothing.
    ///
    /// Tells the other nodes that this one is ready for work, if it was built with `NodeBuilder::starting`.
    ///
    /// Call it once the caches, tables and actors that new work needs have started. The runner calls it when its supervision
    /// tree has started. On a node that already serves, it does nothing.
    #[doc(alias = "ready")]
    pub fn begin_serving(&self) {
        if self.own_peer().lifecycle.set_starting(false) {
            for peer in self.routing_peers() {
                self.send_serving(&peer);
            }
            self.state_waiters().wake();
        }
    }

    /// Whether this node was built as starting, and has not begun to serve.
    #[must_use]
    pub(crate) fn is_starting(&self) -> bool {
        self.own_peer().lifecycle.is_starting()
    }

    /// Whether this node, or a connected one with that name, is starting.
    pub(crate) fn is_node_starting(&self, name: &NodeId) -> bool {
        if name == self.name() {
            return self.is_starting();
        }
        self.connected_peer(name).is_some_and(|peer| peer.lifecycle.is_starting())
    }

    /// Tells a peer that this node serves, if any of its greetings may have said otherwise.
    pub(super) fn send_serving(&self, peer: &Arc<Peer>) {
        if self.0.was_built_starting && !self.is_starting() {
            peer.send_notice(LaneKey::RETURNS, &Header::Serving);
        }
    }
}

impl AnyPid {
    /// Whether the actor's node is known to be starting.
    #[must_use]
    pub(crate) fn is_on_starting_node(&self) -> bool {
        self.home().lifecycle.is_starting()
    }
}
