//! The error of the operations on a cache.

use starlings_replication::KeyError;
use starlings_runtime::{Escaped, ExitReason};

use super::{CACHE_NAME_BYTES_MAX, WATCHES_MAX};
use crate::proto::state::PutError;

/// The error of a cache operation. The cache is unchanged, unless the variant or the method says otherwise.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CacheError {
    /// The cache's name is empty, or longer than [`CACHE_NAME_BYTES_MAX`].
    #[error("a cache name must have 1 to {CACHE_NAME_BYTES_MAX} bytes")]
    BadName,
    /// The cache is not open on this node.
    #[error(
        "the cache {0:?} is not open on this node: call `open_cache` first, or `cache` on the node's builder"
    )]
    NotOpen(String),
    /// The node is hidden, so no other node would get its writes.
    #[error(
        "a hidden node shares no caches: remove `hidden` from its builder, or call an actor on a node that has the cache"
    )]
    Hidden,
    /// The server of the cache did not start.
    #[error("the cache did not start: {0}")]
    NotStarted(ExitReason),
    /// The entries of the other replicas have stopped arriving. The cache stays open, and continues to copy them.
    #[error("the cache is open, but incomplete: {0}")]
    Incomplete(String),
    /// The key or value is too long, or there are too many keys.
    #[error(transparent)]
    Refused(#[from] PutError),
    /// The value cannot be serialized, or the stored value is not of the requested type.
    #[error("invalid cache value: {}", Escaped(.0))]
    BadValue(String),
    /// The key of a group is invalid. Caches never return this error.
    #[error(transparent)]
    Group(#[from] KeyError),
    /// The subscriber has exited, or runs on another node.
    #[error("no such actor: the subscriber has exited, or runs on another node")]
    NoProc,
    /// The cache's file cannot be used. The file is unchanged.
    #[error("cannot use the cache file {}: {}", Escaped(path), Escaped(why))]
    Storage {
        /// The file.
        path: String,
        /// What is wrong with it.
        why: String,
    },
    /// The cache was opened without a file.
    #[error("the cache {0:?} has no file on this node: open it with `stored_in`")]
    NoFile(String),
    /// The cache already has the maximum number of watches on this node (`WATCHES_MAX`).
    #[error("the cache has reached its limit of {WATCHES_MAX} watches: cancel unused watches")]
    TooManyWatches,
    /// Too few nodes confirmed the writes in time. The writes are not rolled back.
    #[error(
        "only {has} of {needs} required nodes confirmed the writes in time; the writes were not rolled back"
    )]
    Unconfirmed {
        /// The number of nodes that have the writes, including this node.
        has: usize,
        /// The number of nodes that were required.
        needs: usize,
    },
}
