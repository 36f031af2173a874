//! What a subscriber is told about events that it has missed.

use std::fmt;

use starlings_runtime::NodeId;

/// Why a subscriber has missed events. The usual reaction is to reload the state that the events describe.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Gap {
    /// The subscriber fell so far behind that its node discarded this many events.
    Slow(u64),
    /// A publishing node dropped this many events, because its queue for the subscriber's node was full, and this topic
    /// had the largest backlog in it.
    Overloaded(u64),
    /// One event from another node could not be decoded as the topic's type.
    BadEvent,
    /// An unknown number of events from this node may be missing, usually because the session with it was lost or has just
    /// been established, or because it acknowledged the subscription late. A subscriber that has also fallen behind gets one
    /// such gap for several nodes.
    ///
    /// A partition or a crash causes one such gap when it is noticed, and one or two more when the node returns. They
    /// go to the subscribers of all topics, because this node cannot know what the other one has published. A node that
    /// has just started causes a gap too, since an earlier incarnation may have published while it was cut off. So does
    /// a node whose session was closed as idle before this node first used topics. A graceful shutdown causes a gap
    /// only if the node cannot send its remaining events within 20 s.
    Node(NodeId),
}

impl Gap {
    /// Returns the number of missed events, or `None` if it is unknown.
    #[must_use]
    pub const fn count(&self) -> Option<u64> {
        match self {
            Self::Slow(count) | Self::Overloaded(count) => Some(*count),
            Self::BadEvent => Some(1),
            Self::Node(_) => None,
        }
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Slow(count) => write!(f, "{count} events were discarded before they were read"),
            Self::Overloaded(count) => write!(f, "an overloaded node dropped {count} events"),
            Self::BadEvent => f.write_str("an event could not be decoded"),
            Self::Node(node) => write!(f, "events from {node} may be missing"),
        }
    }
}
