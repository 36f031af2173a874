//! The messages with which two ends agree to close a session that neither needs.

use serde::{Deserialize, Serialize};

/// The body of a frame of [`FrameKind::Idle`](super::FrameKind::Idle). The lists say how many frames this end has sent
/// on each lane except the control lane, in the order of the lanes, modulo 2^32.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Idle {
    /// This end does not need the session. It may continue to send until the other end has agreed.
    Ask(Vec<u32>),
    /// This end does not need the session either, and has received everything that was sent to it. It sends
    /// no envelope until it gets a withdrawal or the goodbye.
    Agree(Vec<u32>),
    /// This end needs the session.
    Decline,
    /// The end that asked needs the session after all, so both ends continue to use it.
    Withdraw,
}
