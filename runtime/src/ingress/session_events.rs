//! What the transport reports about a session besides envelopes: that it is idle, can send again, or has closed.
//!
//! The session's sending side is its [`Outlet`](crate::remote::carrier::Outlet).

use super::SessionIngress;
use crate::reason::DownReason;

impl SessionIngress {
    /// Whether this node needs the session, or has used it since the last call of this method: see
    /// [`Node::hold`](crate::Node::hold).
    ///
    /// Call it after the outlet has stopped accepting envelopes, and before the two sides agree to close the session with
    /// [`DownReason::Idle`].
    #[must_use]
    pub fn is_needed(&self) -> bool {
        self.peer.is_needed(&self.node)
    }

    /// Reports that the outlet accepts envelopes again, after it refused some with
    /// [`OutletError::Idle`](crate::remote::carrier::OutletError::Idle). The buffered envelopes have been sent when this returns.
    pub fn resumed(&self) {
        self.peer.resumed();
    }

    /// Sends the requests that wait for a lane, which has room again after [`OutletError::Busy`](crate::remote::carrier::OutletError::Busy).
    pub fn fill(&self, lane: u8) {
        self.peer.fill_lane(lane);

        // A shutdown waits for the queue to shrink.
        if self.node.is_leaving() {
            self.node.state_waiters().wake();
        }
    }

    /// Reports that the session has closed. Call it after the last `deliver`. Everything that depended on the session
    /// fails, and subscribers see `NodeDown`. Only the first call has an effect.
    pub fn down(&self, reason: DownReason) {
        let was_open = std::mem::take(&mut *self.is_open.lock());
        if was_open {
            self.node.session_down(&self.peer, self.hidden, reason);
        }
    }
}
