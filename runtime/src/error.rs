//! The errors of sending, calling and spawning.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::identity::NodeId;
use crate::plain::Plain;
use crate::reason::ExitReason;
use crate::remote::carrier::OutletError;

/// Why a cast was not sent. The message was not enqueued.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CastError {
    /// The local actor has ended, or never existed.
    #[error("no such actor: it has exited, or never existed")]
    NoProc,
    /// The actor's mailbox, or the lane to its node, is full.
    #[error(
        "overloaded: the actor's mailbox, or the send queue to its node, is full; `cast_wait` waits for room"
    )]
    Overloaded,
    /// There is no session with the actor's node, and none can be made.
    #[error("no connection to {0}")]
    NoConnection(NodeId),
    /// The message cannot be encoded, or would be read as something else, or its schema is not that of the
    /// remote actor.
    #[error("bad message: {}", Plain(.0))]
    BadMessage(String),
    /// The encoded message is larger than the limit for messages between nodes.
    #[error("the message has {bytes} bytes, but the limit between nodes is {bytes_max}")]
    TooLarge {
        /// The size of the message. Bytes, with its header.
        bytes: usize,
        /// The limit. Lower while the session is being made, since the message is kept until then.
        bytes_max: usize,
    },
}

impl CastError {
    pub(crate) fn from_outlet(error: OutletError, node: &NodeId) -> Self {
        match error {
            OutletError::Encode(why) => Self::BadMessage(why),
            OutletError::TooLarge { bytes, bytes_max } => Self::TooLarge { bytes, bytes_max },
            OutletError::Overloaded => Self::Overloaded,
            OutletError::Closed | OutletError::Idle => Self::NoConnection(node.clone()),
        }
    }

    /// Why an answer cannot be sent, if its caller has to be informed. `None` if the session is gone: the
    /// caller learns of that by itself.
    pub(crate) fn unsendable(self) -> Option<String> {
        match self {
            Self::BadMessage(why) => Some(why),
            Self::TooLarge { .. } => Some(self.to_string()),
            Self::Overloaded => Some("the send queue to the caller's node is full".to_owned()),
            Self::NoProc | Self::NoConnection(_) => None,
        }
    }

    /// The name of the variant.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::NoProc => "NoProc",
            Self::Overloaded => "Overloaded",
            Self::NoConnection(_) => "NoConnection",
            Self::BadMessage(_) => "BadMessage",
            Self::TooLarge { .. } => "TooLarge",
        }
    }
}

/// Why a call has no reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// No answer before the deadline. The call may have been carried out, or may still be.
    #[error(
        "no answer within the timeout: the actor may have handled the call, or may still handle it"
    )]
    Timeout,
    /// There is no such actor. The call was not carried out.
    #[error("no such actor: it has exited, or never existed")]
    NoProc,
    /// The actor ended before it answered. The call may have been carried out.
    #[error("the actor exited before it replied: {0}")]
    Down(ExitReason),
    /// The session with the actor's node was lost before the answer came, or could not be made. The call may
    /// have been carried out.
    #[error("no connection to {0}")]
    NoConnection(NodeId),
    /// The actor's mailbox, or the lane to its node, is full. The call was not carried out.
    #[error(
        "overloaded: the actor's mailbox, or the send queue to its node, is full; the call was not handled"
    )]
    Overloaded,
    /// The call or the reply does not encode or decode, or the schemas differ. A call refused for
    /// this was not carried out.
    #[error("bad message: {}", Plain(.0))]
    BadMessage(String),
    /// The encoded call is larger than the limit for messages between nodes. It was not carried out. Only the
    /// caller's own node reports this; a reply that is too large is a `BadMessage`.
    #[error("the message has {bytes} bytes, but the limit between nodes is {bytes_max}")]
    TooLarge {
        /// The size of the call. Bytes, with its header.
        bytes: usize,
        /// The limit. Lower while the session is being made, since the call is kept until then.
        bytes_max: usize,
    },
}

impl CallError {
    /// Whether the call was surely not carried out, so that calling again cannot do it twice.
    #[must_use]
    pub fn is_retry_safe(&self) -> bool {
        matches!(self, Self::NoProc | Self::Overloaded)
    }

    /// The name of the variant.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Timeout => "Timeout",
            Self::NoProc => "NoProc",
            Self::Down(_) => "Down",
            Self::NoConnection(_) => "NoConnection",
            Self::Overloaded => "Overloaded",
            Self::BadMessage(_) => "BadMessage",
            Self::TooLarge { .. } => "TooLarge",
        }
    }
}

impl From<CastError> for CallError {
    fn from(error: CastError) -> Self {
        match error {
            CastError::NoProc => Self::NoProc,
            CastError::Overloaded => Self::Overloaded,
            CastError::NoConnection(node) => Self::NoConnection(node),
            CastError::BadMessage(why) => Self::BadMessage(why),
            CastError::TooLarge { bytes, bytes_max } => Self::TooLarge { bytes, bytes_max },
        }
    }
}

/// Why a spawn failed. There is no child, no link, no monitor and no `Down`, except after `Timeout` and
/// `NoConnection`: then the child may exist, and dies if the spawn asked for a link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum SpawnError {
    /// That node does not know the type, or the function.
    #[error(
        "{name:?} is not spawnable on {node}: register it with `spawnable` on that node's builder; registered there: {}",
        Listed(known)
    )]
    NotSpawnable {
        /// The node that was asked to spawn.
        node: NodeId,
        /// The type or function that was asked for.
        name: String,
        /// The types and functions that the node knows.
        known: Vec<String>,
    },
    /// That node does not spawn this type for us.
    #[error(
        "{0} does not allow this node to spawn this actor type: check `allow_spawn` on that node's builder"
    )]
    NotAllowed(NodeId),
    /// `init` failed, panicked or was killed.
    #[error("init failed: {0}")]
    InitFailed(ExitReason),
    /// The arguments cannot be decoded as those of the type.
    #[error("bad arguments: {}", Plain(.0))]
    BadArguments(String),
    /// The name asked for is taken on that node.
    #[error("the name {0:?} is taken")]
    NameTaken(String),
    /// There is no session with that node, and none can be made; or it was lost.
    #[error("no connection to {0}")]
    NoConnection(NodeId),
    /// The lane to that node is full, or it has as many actors of this node as it allows.
    #[error(
        "overloaded: the send queue to the target node is full, or that node's `peer_limits` allow no more actors from this node"
    )]
    Overloaded,
    /// `init` did not finish in time. The child is killed if the timeout expired on its own node.
    #[error("the actor's `init` did not finish within the spawn timeout")]
    Timeout,
    /// The node is shutting down.
    #[error("the node is shutting down")]
    ShuttingDown,
    /// The placement of a child found no node for it.
    #[error("no available node matches the `Placement` of the child {name:?}")]
    NoPlace {
        /// The name of its type.
        name: String,
    },
}

impl SpawnError {
    /// The name of the variant.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::NotSpawnable { .. } => "NotSpawnable",
            Self::NotAllowed(_) => "NotAllowed",
            Self::InitFailed(_) => "InitFailed",
            Self::BadArguments(_) => "BadArguments",
            Self::NameTaken(_) => "NameTaken",
            Self::NoConnection(_) => "NoConnection",
            Self::Overloaded => "Overloaded",
            Self::Timeout => "Timeout",
            Self::ShuttingDown => "ShuttingDown",
            Self::NoPlace { .. } => "NoPlace",
        }
    }
}

impl From<CastError> for SpawnError {
    fn from(error: CastError) -> Self {
        match error {
            CastError::NoProc => Self::InitFailed(ExitReason::NoProc),
            CastError::Overloaded => Self::Overloaded,
            CastError::NoConnection(node) => Self::NoConnection(node),
            CastError::BadMessage(why) => Self::BadArguments(why),
            CastError::TooLarge { .. } => Self::BadArguments(error.to_string()),
        }
    }
}

/// Prints names as a list for people.
pub(crate) struct Listed<'a>(pub(crate) &'a [String]);

impl fmt::Display for Listed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            f.write_str("none")
        } else {
            write!(f, "{}", Plain(self.0.join(", ")))
        }
    }
}
