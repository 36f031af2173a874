//! Handles the announcements and requests of a peer's shutdown.

use std::time::Duration;

use super::SessionIngress;
use crate::remote::wire::{CallRef, Checkpoint};

impl SessionIngress {
    /// The peer has begun to drain or to stop its actors.
    pub(super) fn on_leaving(&self) {
        self.node.on_leaving(&self.peer);
    }

    /// The peer is shutting down. It announces this again when its program's actors have stopped.
    pub(super) fn on_stopping(&self, has_actors: bool) {
        self.node.on_stopping(&self.peer, has_actors);
    }

    /// The peer has finished a step of its drain, for which this node waits if it drains too.
    pub(super) fn on_checkpoint(&self, number: u64) {
        self.node.on_checkpoint(&self.peer, Checkpoint::decode(number));
    }

    /// Replies once the work that the peer's earlier casts have caused is done.
    pub(super) fn on_await_casts(&self, call: CallRef, time_left: Duration) {
        self.peer.on_await_casts(&self.node, call, time_left);
    }

    /// Replies once the routers have stopped casting to the peer's actors, which are about to stop.
    pub(super) fn on_hold_casts(&self, call: CallRef) {
        self.peer.on_hold_casts(&self.node, call);
    }

    /// Replies once no `RoutedCast` is in flight to the peer, which is about to close the session.
    pub(super) fn on_farewell(&self, call: CallRef) {
        self.peer.on_farewell(&self.node, call);
    }
}
