//! The errors of keyed actors.

use starlings_registry::KeyError;
use starlings_runtime::internal::hosting::SpawnErrorForHosting;
use starlings_runtime::{CallError, CastError, Escaped, NodeId, SpawnError};

use crate::proto::KIND_BYTES_MAX;

/// Why a keyed actor could not be reached, or did not answer. Except with `Call`, no message was sent to the actor.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyedError {
    /// The name of the keyed actor type (kind) is invalid: see [`Keyed::into_child`](crate::Keyed::into_child).
    #[error(
        "the name of a keyed actor type must have 1 to {KIND_BYTES_MAX} bytes, and must not contain a slash"
    )]
    BadKind,
    /// The key is empty, or too long.
    #[error(transparent)]
    BadKey(#[from] KeyError),
    /// No connected node has declared the kind, or none has taken over the key in time.
    #[error(
        "no reachable node hosts this key of the keyed actor type {0:?}: check that a connected node has a `Keyed` child with that name under a supervisor"
    )]
    Unavailable(String),
    /// Two nodes have declared the kind with different numbers of shards or different actor types, or the caller expects
    /// another actor type. It is also the error of `keep` on residents, and of `start` on other keyed actors.
    /// When two such nodes connect, the one that declared the kind later stops running it after a few seconds. To
    /// change the number of shards, stop the kind on all nodes first.
    #[error("the actor type must be declared the same way by all nodes and callers: {}", Escaped(.0))]
    Mismatch(String),
    /// The node that hosts the key has reached its `max_actors` limit for this kind.
    #[error(
        "{0} has reached `max_actors` for this keyed actor type: add nodes, or raise the limit"
    )]
    Full(NodeId),
    /// The actor failed to start. Messages to its key fail with this error for 1 s, and the next message after that
    /// tries to start it again. It is also the error of a message to a resident that [does not exist](Self::is_no_resident), or that backs off,
    /// and of a [`start`](crate::Kind::start) that would reuse an id after most hosts were lost.
    #[error("the keyed actor did not start: {0}")]
    Start(SpawnError),
    /// `keep`, `release`, `start` or `stop` took effect on the node that hosts the key, but no other node confirmed the change in time.
    /// Other nodes may still receive it later.
    /// It is safe to repeat the call.
    #[error(
        "the change took effect on the node that hosts the key, but no other node confirmed it in time: the change may be lost if the hosting node fails"
    )]
    Unconfirmed,
    /// The call has failed.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The cast was not sent.
    #[error(transparent)]
    Cast(#[from] CastError),
    /// The keyed actors have left this node, but casts to keys or names are still queued on it, or have become dead letters.
    #[error(
        "the keyed actors have left this node, but not all of its casts were delivered: `Node::dead_letters` reports those that were dropped, and another call of `evacuate_keys` waits for those that are still queued"
    )]
    Undelivered,
    /// A resident already has this id, and keeps running.
    #[error("a resident already has the id {0:?}: stop it first, or choose another id")]
    InUse(String),
    /// The arguments of a resident cannot be encoded, or its host cannot decode them. Nothing was started.
    #[error("cannot encode or decode the arguments of the resident: {}", Escaped(.0))]
    BadArguments(String),
    /// The encoded arguments of a resident are too large. Nothing was started.
    #[error(
        "the arguments of the resident have {bytes} bytes, but the limit is {bytes_max}: store the data elsewhere, and pass its key"
    )]
    TooLarge {
        /// The size of the encoded arguments in bytes.
        bytes: usize,
        /// The limit in bytes.
        bytes_max: usize,
    },
}

impl KeyedError {
    /// Whether the message was certainly not handled, and sending it again may succeed.
    #[must_use]
    pub fn is_retry_safe(&self) -> bool {
        match self {
            Self::Unavailable(_)
            | Self::Full(_)
            | Self::Start(_)
            | Self::Unconfirmed
            | Self::Undelivered => true,
            Self::BadKind
            | Self::BadKey(_)
            | Self::Mismatch(_)
            | Self::InUse(_)
            | Self::BadArguments(_)
            | Self::TooLarge { .. } => false,
            Self::Call(error) => error.is_retry_safe(),
            Self::Cast(error) => {
                !matches!(error, CastError::BadMessage(_) | CastError::TooLarge { .. })
            }
        }
    }

    /// Whether no resident has the id that was addressed: it was never started, has finished, or was stopped. An HTTP handler
    /// would answer with 404.
    ///
    /// This is `false` for a resident that exists, but fails to start or cannot be reached.
    #[doc(alias("is_not_found", "NoResident"))]
    #[must_use]
    pub fn is_no_resident(&self) -> bool {
        matches!(self, Self::Start(error) if error.is_no_resident())
    }

    /// Returns the name of the variant. For `Call` and `Cast`, returns the name of the inner error's variant.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::BadKind => "BadKind",
            Self::BadKey(_) => "BadKey",
            Self::Unavailable(_) => "Unavailable",
            Self::Mismatch(_) => "Mismatch",
            Self::Full(_) => "Full",
            Self::Start(_) => "Start",
            Self::Unconfirmed => "Unconfirmed",
            Self::Undelivered => "Undelivered",
            Self::InUse(_) => "InUse",
            Self::BadArguments(_) => "BadArguments",
            Self::TooLarge { .. } => "TooLarge",
            Self::Call(error) => error.kind(),
            Self::Cast(error) => error.kind(),
        }
    }
}
