//! The errors of remote function calls.

use serde::{Deserialize, Serialize};

use crate::error::{CallError, CastError, Listed, SpawnError};
use crate::escaped::Escaped;
use crate::identity::NodeId;
use crate::reason::ExitReason;

/// Why a remote function call failed to return an output.
///
/// [`RunError::is_retry_safe`] tells whether the function definitely did not run. After the other errors, it may have
/// run, or may still be running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The target node has not registered the function. The function did not run.
    #[error(
        "the function {name:?} is not registered on {node}: register it with `function` on that node's builder; registered there: {}",
        Listed(known)
    )]
    NotRunnable {
        /// The node that was asked to run the function.
        node: NodeId,
        /// The name of the function.
        name: String,
        /// The functions that the target node has registered.
        known: Vec<String>,
    },
    /// The arguments could not be encoded or decoded, or exceed the message size limit, or the function has a different
    /// schema on the target node. The function did not run.
    #[error("bad arguments: {}", Escaped(.0))]
    BadArguments(String),
    /// The outgoing queue to the target node is full, or this node has reached its limit of concurrent function calls
    /// on that node (`PeerLimits`). The function did not run.
    #[error(
        "overloaded: the send queue to the target node is full, or that node's `peer_limits` allow no more function calls from this node"
    )]
    Overloaded,
    /// The target node is shutting down. The function did not run.
    #[error("the node is shutting down")]
    ShuttingDown,
    /// The function panicked with this message.
    #[error("the function panicked: {}", Escaped(.0))]
    Panicked(String),
    /// The actor that ran the function was killed or stopped, with this reason. The function may have run in part.
    #[error("the function was stopped before it returned: {0}")]
    Down(ExitReason),
    /// The function ran, but its output could not be encoded or decoded, or exceeds the message size limit.
    #[error("the function ran, but its result cannot be delivered: {}", Escaped(.0))]
    BadOutput(String),
    /// The session with the target node was lost before the reply arrived, or could not be established. The function
    /// may have run, or may still run.
    #[error("no connection to {0}")]
    NoConnection(NodeId),
    /// No reply arrived before the timeout. The function may have run, or may still run.
    #[error("no answer within the timeout: the function may have run, or may still be running")]
    Timeout,
    /// The target node does not allow this one to run the function. The function did not run.
    #[error(
        "{0} does not allow this node to run this function: check `allow_spawn` on that node's builder"
    )]
    NotAllowed(NodeId),
}

impl RunError {
    /// Whether the function definitely did not run, so that a retry cannot run it twice.
    #[must_use]
    pub fn is_retry_safe(&self) -> bool {
        match self {
            Self::NotRunnable { .. }
            | Self::NotAllowed(_)
            | Self::BadArguments(_)
            | Self::Overloaded
            | Self::ShuttingDown => true,
            Self::Panicked(_)
            | Self::Down(_)
            | Self::BadOutput(_)
            | Self::NoConnection(_)
            | Self::Timeout => false,
        }
    }

    /// The name of the variant.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::NotRunnable { .. } => "NotRunnable",
            Self::NotAllowed(_) => "NotAllowed",
            Self::BadArguments(_) => "BadArguments",
            Self::Overloaded => "Overloaded",
            Self::ShuttingDown => "ShuttingDown",
            Self::Panicked(_) => "Panicked",
            Self::Down(_) => "Down",
            Self::BadOutput(_) => "BadOutput",
            Self::NoConnection(_) => "NoConnection",
            Self::Timeout => "Timeout",
        }
    }

    /// The caller's error when the function's actor exited without an output.
    pub(crate) fn from_exit_reason(reason: &ExitReason) -> Self {
        if let ExitReason::Panic(message) = reason {
            return Self::Panicked(message.clone());
        }
        Self::Down(reason.clone())
    }

    /// The caller's error when the function's actor failed to start.
    pub(crate) fn from_spawn_error(error: SpawnError) -> Self {
        if let SpawnError::InitFailed(reason) = error {
            return Self::from_exit_reason(&reason);
        }
        if error == SpawnError::ShuttingDown {
            return Self::ShuttingDown;
        }
        Self::Down(ExitReason::error(error))
    }

    /// The caller's error when the request could not be sent to `target`.
    pub(crate) fn from_cast_error(error: CastError, target: &NodeId) -> Self {
        match error {
            CastError::Overloaded => Self::Overloaded,
            CastError::BadMessage(why) => Self::BadArguments(why),
            CastError::TooLarge { .. } => Self::BadArguments(error.to_string()),
            // The target node has restarted, so the incarnation that was to run the function is gone.
            CastError::NoProc => Self::NoConnection(target.clone()),
            CastError::NoConnection(node) => Self::NoConnection(node),
        }
    }

    /// The caller's error when it receives a `CallError` instead of a function's reply. This happens if the session was
    /// lost, or if the peer misbehaves.
    pub(crate) fn from_call_error(error: CallError, target: &NodeId) -> Self {
        match error {
            CallError::NoConnection(node) => Self::NoConnection(node),
            CallError::NoProc => Self::NoConnection(target.clone()),
            CallError::Down(reason) => Self::Down(reason),
            CallError::Overloaded => Self::Overloaded,
            CallError::Timeout => Self::Timeout,
            CallError::BadMessage(why) => Self::BadOutput(why),
            CallError::TooLarge { .. } => Self::BadOutput(error.to_string()),
        }
    }
}
