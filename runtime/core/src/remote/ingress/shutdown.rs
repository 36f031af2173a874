//! Handles the announcements of a peer's shutdown.
//!
//! The peer also makes three requests. With `AwaitCasts`, it waits until this node has handled its casts. With `HoldCasts`, it
//! asks this node to stop casting to its actors. With `Farewell`, it says that it will close the session.

use super::SessionIngress;

impl SessionIngress {
    /// The peer has begun to drain or to stop its actors.
    pub(super) fn on_leaving(&self) {
        self.node.on_leaving(&self.peer);
    }

    /// The peer is shutting down. It announces this again when its program's actors have stopped.
    pub(super) fn on_stopping(&self, has_actors: bool) {
        self.node.on_stopping(&self.peer, has_actors);
    }
}
