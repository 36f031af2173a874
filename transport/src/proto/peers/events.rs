//! The inputs and outputs of [`State`](super::State).

use starlings_runtime::{DownReason, NodeId, NodeInstance};

use crate::proto::handshake::Claim;
use crate::wire::Refusal;

/// Identifies a dial or session among those with one peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SessionKey {
    /// Which end this node is.
    pub side: Side,
    /// The random id that the dialler chose.
    pub id: u64,
}

/// Which end of a session this node is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Side {
    /// This node dialled.
    Dialled,
    /// The peer dialled.
    Accepted,
}

/// An event that affects the sessions of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Input {
    /// This node wants a session. If a dial is needed, `id` becomes the id of the session. The answer is
    /// [`Output::Dial`], [`Output::Busy`] or [`Output::Connected`].
    Connect {
        /// The peer.
        node: NodeId,
        /// A new random number.
        id: u64,
        /// How many lanes the session may have.
        lanes: u8,
    },
    /// This node closes the session, and abandons its own dial if one is in progress.
    Disconnect(NodeId),
    /// A dialler has authenticated. The answer is [`Output::Admitted`] or [`Output::Refused`].
    Claimed(Claim),
    /// The peer has challenged a dial of this node. The answer is [`Output::Refused`] if the dial has to end.
    Challenged {
        /// The peer.
        node: NodeId,
        /// The dial.
        key: SessionKey,
    },
    /// The handshake of one lane is complete.
    Joined {
        /// The node at the other end.
        peer: NodeInstance,
        /// The session.
        key: SessionKey,
        /// The lane.
        lane: u8,
        /// How many lanes both ends agreed on.
        lanes: u8,
    },
    /// An attempt has failed. Has no effect if the attempt is already over.
    Failed {
        /// The peer.
        node: NodeId,
        /// The attempt.
        key: SessionKey,
    },
    /// A live session is over, and is about to be reported down. A caller that connects from now on gets a new session.
    Ending {
        /// The peer.
        node: NodeId,
        /// The session.
        key: SessionKey,
    },
    /// A live session has ended, and has been reported down.
    Ended {
        /// The peer.
        node: NodeId,
        /// The session.
        key: SessionKey,
    },
    /// The node shuts down.
    Stop,
    /// The deadline is reached.
    Elapsed,
}

/// What the driver has to do, or the answer to an input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Output {
    /// Dial all lanes, the control lane first.
    Dial {
        /// The peer.
        node: NodeId,
        /// The id of the session, and this node's side.
        key: SessionKey,
    },
    /// Another attempt is in progress; ask again.
    Busy,
    /// There is a session.
    Connected,
    /// The incoming lane is accepted.
    Admitted,
    /// The incoming lane is refused, or this node's dial must stop before it sends its proof.
    Refused(Refusal),
    /// Close all connections of an attempt. It is over, and no input about it is needed.
    Abandon {
        /// The peer.
        node: NodeId,
        /// The attempt.
        key: SessionKey,
    },
    /// End a live session. [`Input::Ended`] has to follow.
    Close {
        /// The peer.
        node: NodeId,
        /// The session.
        key: SessionKey,
        /// The reason.
        reason: DownReason,
    },
    /// An attempt has become the live session: report it up, then let its lanes carry frames.
    Up {
        /// The peer.
        peer: NodeInstance,
        /// The session.
        key: SessionKey,
    },
}
