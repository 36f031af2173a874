//! The inputs and outputs of a member.

use starlings_runtime::{Incarnation, NodeId, NodeInstance};

use super::wire::Address;

/// An event at a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// A datagram came in, from any sender. It may hold any bytes: invalid datagrams are counted.
    Received(Vec<u8>),
    /// Find the cluster through these seeds. They are remembered, and each is contacted periodically while no member
    /// has its address.
    Join(Vec<Address>),
    /// Tell the other members that this node leaves.
    Leave,
    /// The driver has heard from a member other than by datagram: see [`State::probed`](super::State::probed).
    Heard(NodeInstance),
    /// Datagrams are queuing up faster than the driver handles them, so this node is slow.
    Behind,
    /// The deadline has been reached.
    Elapsed,
}

/// What the driver has to do or to know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Encrypt and send a datagram. It may be lost.
    Send {
        /// The address of the receiver.
        to: Address,
        /// The datagram.
        bytes: Vec<u8>,
    },
    /// A member is up.
    Up {
        /// Its node and incarnation.
        member: NodeInstance,
        /// Its address.
        address: Address,
    },
    /// A member has one more accuser. For inspection only.
    Suspected {
        /// The accused member.
        member: NodeInstance,
        /// The accuser.
        accuser: NodeId,
    },
    /// A member that was up is down.
    Down {
        /// The member.
        member: NodeInstance,
        /// The reason.
        reason: Reason,
    },
    /// This node's departure has been announced. Nothing more is sent or handled.
    Left,
    /// A later incarnation of this node is known: other members ignore this incarnation in its favour.
    Superseded {
        /// The later incarnation.
        by: Incarnation,
    },
}

/// Why a member is down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reason {
    /// The accusers could not reach it, and it has not refuted that in time.
    Verdict {
        /// The accusers. A cluster of three or more members needs at least two, unless this member hears from no other
        /// member at all.
        accusers: Vec<NodeId>,
    },
    /// The member left the cluster.
    Left,
    /// A later incarnation of the node is known.
    Superseded {
        /// The later incarnation.
        by: Incarnation,
    },
}

/// The counters of one member since it started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// Datagrams sent.
    pub sent: u64,
    /// Bytes sent, without the UDP and IP headers.
    pub sent_bytes: u64,
    /// Datagrams handled.
    pub received: u64,
    /// Datagrams ignored: without a valid tag, of another version, or malformed.
    pub bad: u64,
    /// Probes started.
    pub probes: u64,
    /// Probes that got no answer, either directly or through other members.
    pub probes_failed: u64,
    /// Suspicions of itself that this member has refuted.
    pub refuted: u64,
    /// Verdicts that this member has reached.
    pub verdicts: u64,
    /// Suspicions that ended without a second accuser.
    pub lapsed: u64,
    /// Updates, table transfers and requests that were dropped because a limit was reached.
    pub dropped: u64,
    /// How often this member noticed that it was running late, and postponed its deadlines.
    pub late: u64,
    /// The local health score of this member. 0 is healthy, and each further point extends its probes by their normal
    /// length.
    pub health: u32,
}
