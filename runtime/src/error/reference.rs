//! The errors of calls through a [`Ref`](crate::Ref).

use serde::{Deserialize, Serialize};

use crate::error::{CallError, SpawnError};
use crate::escaped::Escaped;
use crate::identity::NodeId;

/// How the address of a process group begins in an error or a report.
pub(crate) const ANY_MEMBER: &str = "any member of the process group ";

/// Why a call through a [`Ref`](crate::Ref) returned no reply. Every variant except `Call` means that the actor has not handled
/// the call.
///
/// The error is serializable, so an actor can pass it on as the reply to its own caller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum RefError {
    /// The kind, key or name is invalid, or the `Ref` is not bound to a node.
    #[error("bad address: {}", Escaped(.0))]
    BadAddress(String),
    /// No instance of the actor accepted the call before its timeout. The text is the address.
    #[error("no actor accepted the call to {} in time: {}", Escaped(.0), likely_cause(.0))]
    Unavailable(String),
    /// Two nodes have declared the keyed actor type differently, or the caller expects another actor type.
    /// If the actor of a cluster name has another type and runs on another node, the error is `Call(BadMessage)` instead.
    #[error("the actor type must be declared the same way by all nodes and callers: {}", Escaped(.0))]
    Mismatch(String),
    /// The node that hosts the key has reached its `max_actors` limit for this kind.
    #[error(
        "{0} has reached `max_actors` for this keyed actor type: add nodes, or raise the limit"
    )]
    Full(NodeId),
    /// The keyed actor failed to start. Calls fail with this error for 1 s, and the next call after that tries again.
    /// It is also the error of a call to a resident that [does not exist](Self::is_no_resident).
    #[error("the keyed actor did not start: {0}")]
    Start(SpawnError),
    /// The call was sent, and has failed.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl RefError {
    /// Whether the call was certainly not handled, and sending it again may succeed.
    #[must_use]
    pub fn is_retry_safe(&self) -> bool {
        match self {
            Self::Unavailable(_) | Self::Full(_) | Self::Start(_) => true,
            Self::BadAddress(_) | Self::Mismatch(_) => false,
            Self::Call(error) => error.is_retry_safe(),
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

    /// Returns the name of the variant. For `Call`, returns the name of the inner error's variant.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::BadAddress(_) => "BadAddress",
            Self::Unavailable(_) => "Unavailable",
            Self::Mismatch(_) => "Mismatch",
            Self::Full(_) => "Full",
            Self::Start(_) => "Start",
            Self::Call(error) => error.kind(),
        }
    }
}

/// Why nobody has accepted a call to this address.
fn likely_cause(address: &str) -> &'static str {
    if address.starts_with(ANY_MEMBER) {
        "the group is empty, or all its members are stopping"
    } else {
        "no running actor has this name, or no connected node runs this keyed actor type or singleton"
    }
}
