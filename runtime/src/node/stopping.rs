//! Nodes that shut down at the same time. Their actors save state while they stop, which needs a quorum, so a voter keeps
//! its services running until the actors of those nodes have stopped.
//!
//! A node reports that its own actors have stopped before it waits, so two voters cannot wait for each other.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Node;
use super::leaving::Stage;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::Header;

/// The longest wait of a voter. Kubernetes kills a process 30 s after it has asked it to stop.
const STAY_MAX: Duration = Duration::from_secs(20);

/// The time that a voter keeps for its own services if its shutdown has a deadline.
const OWN_TIME: Duration = Duration::from_secs(4);

impl Node {
    /// Tells all peers how far the shutdown has come.
    pub(super) fn announce_stopping(&self) {
        self.visible_peers().for_each(|peer| self.tell_stopping(&peer));
    }

    pub(super) fn tell_stopping(&self, peer: &Arc<Peer>) {
        if self.is_leaving() && peer.returns_casts() {
            let has_actors = !self.0.stage.has_reached(Stage::Stopped);
            peer.give_notice(LaneKey::RETURNS, &Header::Stopping { has_actors });
        }
    }

    pub(super) async fn stay_for_stopping_peers(&self) {
        let has_stopped = |peer: Arc<Peer>| !peer.is_stopping_actors.load(Ordering::Acquire);
        let have_stopped = || self.visible_peers().all(has_stopped);
        if !have_stopped() && self.is_voter() {
            tracing::info!(node = %self.name(), "this voter stays until the other nodes that are shutting down have stopped their actors");
            let is_due = |left: Duration| left <= OWN_TIME;
            let has_no_time = || self.time_to_kill().is_some_and(is_due);
            self.wait_until(STAY_MAX, || have_stopped() || has_no_time()).await;
        }
    }

    pub(super) fn is_voter(&self) -> bool {
        self.registry().is_some_and(|registry| registry.is_voter(self))
    }

    fn visible_peers(&self) -> impl Iterator<Item = Arc<Peer>> {
        self.nodes().into_iter().filter_map(|node| self.connected_peer(&node))
    }
}

impl Peer {
    pub(crate) fn on_stopping(&self, has_actors: bool) {
        self.is_stopping_actors.store(has_actors, Ordering::Release);
    }
}
