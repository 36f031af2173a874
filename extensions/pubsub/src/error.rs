//! Why an operation on a topic or on presence fails.

use starlings_replication::Closed;
use starlings_replication::internal::proto::facts::TooManyFacts;
use starlings_runtime::Escaped;

use crate::NAME_BYTES_MAX;

/// Why an operation on a topic or on presence failed. The operation has changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TopicError {
    /// A topic name or presence key is empty or too long.
    #[error(
        "a topic name or presence key must have 1 to {NAME_BYTES_MAX} bytes, but this one has {bytes}"
    )]
    BadKey {
        /// Its length.
        bytes: usize,
    },
    /// An event or presence metadata is too large.
    #[error(
        "the encoded event or presence metadata has {bytes} bytes, but the limit is {bytes_max}"
    )]
    TooLarge {
        /// The encoded size.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// An event or presence metadata cannot be encoded, or the metadata of an entry cannot be decoded.
    /// Use the same type on all nodes, or a new topic name for a new type.
    #[error("cannot encode or decode the event or presence metadata: {}", Escaped(.0))]
    BadValue(String),
    /// This node already uses the topic with another type.
    #[error("this node already uses the topic `{}` with the type `{used}`, so it cannot use it with `{requested}`: use one type for each topic", Escaped(.topic))]
    WrongType {
        /// The name of the topic.
        topic: String,
        /// The type of the existing handles.
        used: &'static str,
        /// The type that was refused.
        requested: &'static str,
    },
    /// This node has reached its limit for subscribed topics or for presence entries.
    #[error(
        "this node has reached its limit for subscribed topics or presence entries: drop those that are not needed"
    )]
    Full,
    /// The node has shut down, or is about to close its sessions.
    #[error("topics and presence are not available, because the node is shutting down")]
    Closed,
}

/// Converts the refusals of a command that adds a fact.
pub(crate) fn flatten<T>(result: Result<Result<T, TooManyFacts>, Closed>) -> Result<T, TopicError> {
    result.map_err(|Closed| TopicError::Closed)?.map_err(|TooManyFacts| TopicError::Full)
}
