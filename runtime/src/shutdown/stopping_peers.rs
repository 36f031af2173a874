//! Tells nodes that shut down at the same time which of them still have actors, so that a service on which those actors
//! depend can keep running.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::node::Node;
use crate::node::progress::Phase;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::Header;

impl Node {
    /// Tells all visible peers how far the shutdown has progressed.
    pub(super) fn announce_stopping(&self) {
        for peer in self.visible_peers() {
            self.send_stopping(&peer);
        }
    }

    pub(super) fn send_stopping(&self, peer: &Arc<Peer>) {
        if self.is_leaving() {
            let has_actors = !self.0.progress.has_reached(Phase::Deliver);
            peer.send_notice(LaneKey::RETURNS, &Header::Stopping { has_actors });
        }
    }

    /// Handles the notice of how far a peer's shutdown has progressed.
    pub(crate) fn on_stopping(&self, peer: &Peer, has_actors: bool) {
        peer.lifecycle.note_stopping(has_actors);
        self.state_waiters().wake();
    }

    /// Like [`Node::has_stopping_peers`], but also finds the peers that have begun to shut down at the same moment. It is for a
    /// step of [`Phase::Peers`] that waits for them, and ends the routing of casts before that wait.
    pub(crate) async fn find_stopping_peers(&self) -> bool {
        // The answer to a farewell follows the peer's notice. A node with routed actors has said farewell already.
        if !self.0.has_routed_actors.load(Ordering::Relaxed) {
            self.say_farewell_to_routers().await;
        }
        self.close_routers();
        self.has_stopping_peers()
    }

    /// Whether a connected node is known to shut down, and has not stopped its actors yet.
    #[must_use]
    pub(crate) fn has_stopping_peers(&self) -> bool {
        self.visible_peers().any(|peer| peer.lifecycle.is_stopping_actors())
    }

    fn visible_peers(&self) -> impl Iterator<Item = Arc<Peer>> {
        self.nodes().into_iter().filter_map(|node| self.connected_peer(&node))
    }
}
