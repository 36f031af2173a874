//! The errors of sending, calling and spawning.

pub(crate) mod reference;
pub(crate) mod run;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::escaped::Escaped;
use crate::identity::NodeId;
use crate::reason::{ExitClass, ExitReason};

/// Why a cast was not sent. The message was not enqueued.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CastError {
    /// The actor has exited, or never existed. A remote actor is reported only if its node is known to have restarted.
    #[error("no such actor: it has exited, or never existed")]
    NoProc,
    /// The actor's mailbox, or the outgoing queue to its node, is full.
    #[error(
        "overloaded: the actor's mailbox, or the send queue to its node, is full; to wait for room, write `actor.waiting().method(..).await`"
    )]
    Overloaded,
    /// The actor's node is not connected, and no session with it can be established.
    #[error("no connection to {0}")]
    NoConnection(NodeId),
    /// The message cannot be encoded, would decode to a different value, or does not match the remote actor's schema.
    /// A `#[local]` method also fails with this error if its actor is on another node.
    #[error("bad message: {}", Escaped(.0))]
    BadMessage(String),
    /// The encoded message is larger than the limit for messages between nodes.
    #[error("the message has {bytes} bytes, but the limit between nodes is {bytes_max}")]
    TooLarge {
        /// The size of the message in bytes, including its header.
        bytes: usize,
        /// The limit in bytes. It is lower while the session is being established, because the message must be buffered
        /// until then.
        bytes_max: usize,
    },
}

impl CastError {
    /// Returns the reason to report to a caller whose reply could not be sent. Returns `None` if the session is gone,
    /// which the caller notices by itself.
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

/// Why a call failed to return a reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// No reply arrived before the timeout. The call may have been handled, or may still be handled later.
    #[error(
        "no answer within the timeout: the actor may have handled the call, or may still handle it"
    )]
    Timeout,
    /// The actor does not exist, or has stopped with `Normal` before it began the call. The call was not handled.
    ///
    /// A call that was queued behind an unhandled cast fails with `Down` instead, since a retry would overtake that lost cast.
    #[error("no such actor: it has exited, or never existed")]
    NoProc,
    /// The actor exited before it replied. The call may have been handled. Through a `Ref`, this also stands for a
    /// handler that has [failed](crate::Reply::fail) the call with an error that would be safe to retry.
    #[error("the actor exited before it replied: {0}")]
    Down(ExitReason),
    /// The session with the actor's node was lost before the reply arrived, or could not be established. The call may
    /// have been handled.
    #[error("no connection to {0}")]
    NoConnection(NodeId),
    /// The actor's mailbox is full, or the connection to its node is too busy. The call was not handled.
    ///
    /// A call waits for a busy connection until its deadline. It fails sooner if 64 MiB of requests already wait for that node,
    /// or half as much from the same sender. Once waiting requests have timed out, a call also fails if it has waited for more
    /// than a quarter of its timeout, so that the connection carries calls that can still be answered in time.
    #[error(
        "overloaded: the actor's mailbox, or the send queue to its node, is full; the call was not handled (a durable actor also refuses a call that sends to a full backlog: see `durable list` in the shell)"
    )]
    Overloaded,
    /// The call or its reply could not be encoded or decoded, or the two nodes have different schemas for the method.
    /// If the call itself was refused, it was not handled. A call that an actor awaits from itself is also refused with
    /// this error, and so is a call of a `#[local]` method of an actor on another node.
    #[error("bad message: {}", Escaped(.0))]
    BadMessage(String),
    /// The encoded call is larger than the limit for messages between nodes, and was not handled. Only the caller's own
    /// node reports this error; a reply that is too large causes `BadMessage`. It is also the error of a durable handler that was
    /// rolled back for its size.
    #[error(
        "the message has {bytes} bytes, but the limit between nodes is {bytes_max} (for a durable actor, this may be the limit on what one handler stores)"
    )]
    TooLarge {
        /// The size of the call in bytes, including its header.
        bytes: usize,
        /// The limit in bytes. It is lower while the session is being established, because the call must be buffered
        /// until then.
        bytes_max: usize,
    },
}

impl CallError {
    /// Whether the call was definitely not handled, so that a retry cannot execute it twice.
    ///
    /// For a call to a `Pid`, this takes a handler at its word if it [fails](crate::Reply::fail) or
    /// [forwards](crate::Reply::forward) the call. For a call through a `Ref`, it is `false` once a handler has had the call.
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

/// Why a spawn failed.
///
/// A failed spawn leaves no child, link or monitor, and sends no `Down`. The exceptions are `Timeout` and
/// `NoConnection`: after those the child may exist, although it exits if the spawn requested a link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum SpawnError {
    /// The target node has not registered the actor type or function.
    #[error(
        "{name:?} is not spawnable on {node}: register it with `spawnable` on that node's builder; registered there: {}",
        Listed(known)
    )]
    NotSpawnable {
        /// The node that was asked to spawn.
        node: NodeId,
        /// The name of the requested type or function.
        name: String,
        /// The types and functions that the target node has registered.
        known: Vec<String>,
    },
    /// The target node does not allow this node to spawn the type.
    #[error(
        "{0} does not allow this node to spawn this actor type: check `allow_spawn` on that node's builder"
    )]
    NotAllowed(NodeId),
    /// `init` failed, panicked or was killed, or it timed out in a deadlock, which the reason then describes.
    #[error("init failed: {0}")]
    InitFailed(ExitReason),
    /// The arguments cannot be decoded as the actor type's arguments, or an option of the spawn is invalid.
    #[error("bad arguments: {}", Escaped(.0))]
    BadArguments(String),
    /// Another actor already has the requested name.
    ///
    /// A child with a [strong name](crate::ChildSpec::strong_name) also fails with this error if the tables cannot grant
    /// the name, for example without a quorum. Its node then logs the cause, and records it as the event `NotGranted`.
    #[error("the name {0:?} is taken")]
    NameTaken(String),
    /// The session with the target node was lost, or could not be established.
    #[error("no connection to {0}")]
    NoConnection(NodeId),
    /// The target node has no free place for the type (`spawnable_up_to`), the outgoing queue to it is full, or this node has
    /// reached its limit of actors there (`PeerLimits`). Nothing was started.
    #[error(
        "overloaded: the target node has no free place for this actor type (`spawnable_up_to`), the send queue to it is full, or its `peer_limits` allow no more actors from this node; nothing was started"
    )]
    Overloaded,
    /// `init` did not finish in time. The child is killed if the timeout expired on its own node.
    #[error("the actor's `init` did not finish within the spawn timeout")]
    Timeout,
    /// The node is shutting down.
    #[error("the node is shutting down")]
    ShuttingDown,
    /// The child's `Placement` found no node to run it on. `Spread` and a placement function consider only the nodes that
    /// have registered the type with `spawnable`, even if that leaves out the supervisor's own node.
    #[error(
        "no available node matches the `Placement` of the child {name:?}: register that type with `spawnable` on the builder of each node that may run it; such a node must be connected, must not be shutting down, and must have the labels of the placement or be chosen by its function"
    )]
    NoPlace {
        /// The name of the child's actor type.
        name: String,
    },
}

impl SpawnError {
    /// Whether nothing was started, and the cause may pass by itself, so that the same spawn can be tried again later.
    #[must_use]
    pub fn is_retry_safe(&self) -> bool {
        matches!(self, Self::Overloaded | Self::NoPlace { .. })
    }

    /// Whether this stands for a message to an id that no resident has.
    #[must_use]
    pub(crate) fn is_no_resident(&self) -> bool {
        matches!(self, Self::InitFailed(reason) if reason.class() == ExitClass::NoResident)
    }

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

/// Displays names as a comma-separated list.
pub(crate) struct Listed<'a>(pub(crate) &'a [String]);

impl fmt::Display for Listed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            f.write_str("none")
        } else {
            write!(f, "{}", Escaped(self.0.join(", ")))
        }
    }
}
