//! Coordinates nodes that shut down at the same time. Their actors save state while they stop, which needs a quorum, so
//! a voter keeps its services running until the actors of those nodes have stopped.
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

/// The longest time that a voter waits for other nodes. Kubernetes kills a process 30 s after asking it to stop.
/// After it, the voter leaves with a warning, and the saves of those nodes may find no quorum.
const STAY_MAX: Duration = Duration::from_secs(20);

/// If the shutdown has a deadline, a voter reserves the remaining time divided by this number for its own services.
const OWN_TIME_DIVISOR: u32 = 8;

impl Node {
    /// Tells all visible peers how far the shutdown has progressed.
    pub(super) fn announce_stopping(&self) {
        for peer in self.visible_peers() {
            self.send_stopping(&peer);
        }
    }

    pub(super) fn send_stopping(&self, peer: &Arc<Peer>) {
        if self.is_leaving() {
            let has_actors = !self.0.stage.has_reached(Stage::Stopped);
            peer.send_notice(LaneKey::RETURNS, &Header::Stopping { has_actors });
        }
    }

    /// Handles the notice of how far a peer's shutdown has progressed.
    pub(crate) fn on_stopping(&self, peer: &Peer, has_actors: bool) {
        peer.is_stopping_actors.store(has_actors, Ordering::Release);
        self.state_waiters().wake();
    }

    pub(super) async fn wait_for_stopping_peers(&self) {
        let has_stopped = |peer: Arc<Peer>| !peer.is_stopping_actors.load(Ordering::Acquire);
        let have_stopped = || self.visible_peers().all(has_stopped);
        if !have_stopped() && self.is_voter() {
            tracing::info!(node = %self.name(), "this voter is delaying its shutdown until the other nodes that are shutting down have stopped their actors");
            let time_left = self.time_to_kill().map(|left| left - left / OWN_TIME_DIVISOR);
            let time = time_left.map_or(STAY_MAX, |it| it.min(STAY_MAX));
            if !self.state_waiters().within(time, have_stopped).await {
                tracing::warn!(node = %self.name(), "this voter is stopping before the actors of other nodes have stopped, which may keep them from saving their state: allow more time for the shutdown");
            }
        }
    }

    pub(super) fn is_voter(&self) -> bool {
        self.registry().is_some_and(|registry| registry.is_voter(self))
    }

    fn visible_peers(&self) -> impl Iterator<Item = Arc<Peer>> {
        self.nodes().into_iter().filter_map(|node| self.connected_peer(&node))
    }
}
