//! How tables fail.

use std::error::Error;
use std::path::PathBuf;

use starlings_runtime::{NodeId, Plain};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::effects::Reply;
use crate::proto::wire::Outcome;
use crate::proto::{Answer, Cause, Halt, ReformError, WAIT_MAX};

/// Why an operation of tables has failed. Nothing has changed, unless it is `Unknown` or `Forgotten`.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TableError {
    /// No leader was reached within 5 s. A read gives this until the node's copy has once been up to date.
    #[error("no quorum: {0}")]
    NoQuorum(Cause),
    /// A leader has got the write, and no outcome came within 5 s. It may be committed: [`Unsettled::settle`] tells.
    #[error(
        "it is not known yet whether the write was committed: call `settle` on this error's `Unsettled` to find out"
    )]
    Unknown(Unsettled),
    /// The write may have been committed, and unlike with `Unknown`, there is no way to find out. The node has shut down
    /// or changed its Raft group, or the write was a `save` that was merged into a later one whose outcome is unknown.
    #[error(
        "the write may or may not have been committed: this node shut down or changed its Raft group before it learned the outcome, or this `save` was merged into one whose outcome is unknown"
    )]
    Forgotten,
    /// The transaction ran 16 times, and each time something that it had read was changed meanwhile.
    #[error(
        "the transaction conflicted with other writes on every attempt, and was not committed: retry it, or take a lock first"
    )]
    Contended,
    /// The transaction has given up with an [`Abort`].
    #[error("the transaction was aborted: {}", Plain(&.0.to_string()))]
    Aborted(Box<dyn Error + Send + Sync>),
    /// Something is larger than its limit.
    #[error("limit exceeded: {size} {what}, but the maximum is {size_max}")]
    TooLarge {
        /// What is counted, such as "bytes of a key".
        what: &'static str,
        /// How many there are.
        size: usize,
        /// The limit.
        size_max: usize,
    },
    /// The write waited for room behind other writes of this node, and none of those got an outcome for 5 s.
    #[error(
        "the write was not sent: this node's write queue is full, and no queued write has finished for 5 s"
    )]
    Overloaded,
    /// A value does not encode, or is of another type.
    #[error("cannot encode or decode a stored value: {}", Plain(.0))]
    BadValue(String),
    /// A name is empty, too long or reserved, or has a control character.
    #[error(
        "invalid name: it must have 1 to 255 bytes, contain no control characters, and not begin with `starlings.`"
    )]
    BadName,
    /// The table, or its index, has another kind of key.
    #[error(
        "wrong key type: the stored keys are {}, but the caller expects {wanted}",
        Plain(stored)
    )]
    WrongKey {
        /// The kind that it has.
        stored: String,
        /// The kind of this handle.
        wanted: String,
    },
    /// The table has rows or an index, so it is not reset.
    #[error("cannot reset a table that has rows or an index: remove them first")]
    NotEmpty,
    /// The table has an index that this node has not declared, so it could not write it along.
    #[error("the table has the index {}, which this node has not declared: declare the index before writing", Plain(.0))]
    UndeclaredIndex(String),
    /// The index is not whole: [`Index::build`](crate::Index::build) has not finished.
    #[error("the index {} is not built: call `build` on it, and wait for that to finish", Plain(.0))]
    IndexNotBuilt(String),
    /// Another holder has the lock or the name.
    #[error("the lock or strong name {} is held on {node}", Plain(key))]
    Busy {
        /// The first key that is taken.
        key: String,
        /// The node that holds it.
        node: NodeId,
    },
    /// The lock is not held any more.
    #[error("the lock is no longer held")]
    LockLost,
    /// The actor is not one of this node, or has ended.
    #[error("no such actor on this node: it has exited, or runs on another node")]
    NoProc,
    /// The actor was started with neither a cluster name nor a key, so no later life could find its state.
    #[error("only an actor that was started with a cluster name or a key can save its state")]
    NoSuccessor,
    /// The actor has not called [`saved`](crate::SaveState::saved).
    #[error("the actor does not own its saved state yet: call `saved` before `save`")]
    NotTakenOver,
    /// Another life of the actor has taken its state over.
    #[error("another instance of the actor has taken over its saved state: let this instance exit")]
    Replaced,
    /// The list of voters is not one.
    #[error("invalid list of voters: {0}")]
    BadList(String),
    /// The file cannot be opened, or takes no more. A save that has failed is tried again each second.
    #[error("cannot use the tables file {}: {}", Plain(&path.to_string_lossy()), Plain(why))]
    Storage {
        /// Where it lies.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// The node takes no part in its group any more.
    #[error(transparent)]
    Halted(#[from] Halt),
    /// The group was not reformed.
    #[error(transparent)]
    Reform(#[from] ReformError),
    /// The node shuts down.
    #[error("the tables are closed, because the node is shutting down")]
    Closed,
}

/// Ends a transaction without a write: `.ok_or(Abort("no payer"))?`. It holds a text, or an error of the program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Abort<E>(pub E);

impl<E: Into<Box<dyn Error + Send + Sync>>> From<Abort<E>> for TableError {
    fn from(Abort(why): Abort<E>) -> Self {
        Self::Aborted(why.into())
    }
}

impl TableError {
    /// The name of the variant; for `Reform`, that of its error.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::NoQuorum(_) => "NoQuorum",
            Self::Unknown(_) => "Unknown",
            Self::Forgotten => "Forgotten",
            Self::Contended => "Contended",
            Self::Aborted(_) => "Aborted",
            Self::TooLarge { .. } => "TooLarge",
            Self::Overloaded => "Overloaded",
            Self::BadValue(_) => "BadValue",
            Self::BadName => "BadName",
            Self::WrongKey { .. } => "WrongKey",
            Self::NotEmpty => "NotEmpty",
            Self::UndeclaredIndex(_) => "UndeclaredIndex",
            Self::IndexNotBuilt(_) => "IndexNotBuilt",
            Self::Busy { .. } => "Busy",
            Self::LockLost => "LockLost",
            Self::NoProc => "NoProc",
            Self::NoSuccessor => "NoSuccessor",
            Self::NotTakenOver => "NotTakenOver",
            Self::Replaced => "Replaced",
            Self::BadList(_) => "BadList",
            Self::Storage { .. } => "Storage",
            Self::Halted(_) => "Halted",
            Self::Reform(ReformError::NoRows) => "NoRows",
            Self::Reform(ReformError::NotLost) => "NotLost",
            Self::Reform(ReformError::Behind(_)) => "Behind",
            Self::Reform(ReformError::Preempted(_)) => "Preempted",
            Self::Closed => "Closed",
        }
    }

    pub(crate) const fn check_size(
        what: &'static str,
        size: usize,
        size_max: usize,
    ) -> Result<(), Self> {
        if size > size_max { Err(Self::TooLarge { what, size, size_max }) } else { Ok(()) }
    }
}

/// A write whose outcome is not known. Its node has asked the group to refuse it, unless it is committed already.
#[derive(Debug)]
pub struct Unsettled(pub(crate) oneshot::Receiver<Reply>);

impl Unsettled {
    /// Waits for the outcome: `true` if the write is committed, `false` if it never will be.
    ///
    /// # Errors
    /// `Unknown` again if 5 s pass without a quorum, or `Forgotten`.
    pub async fn settle(mut self) -> Result<bool, TableError> {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            match timeout_at(deadline, &mut self.0).await {
                Ok(Ok(Reply::Later(later))) => self.0 = later,
                Ok(Ok(Reply::Now(Answer::Done(Outcome::Committed(_))))) => return Ok(true),
                Ok(Ok(Reply::Now(Answer::Done(_) | Answer::NotSent))) => return Ok(false),
                Ok(Ok(Reply::Now(Answer::Unknown | Answer::Forgotten)) | Err(_)) => {
                    return Err(TableError::Forgotten);
                }
                Err(_) => return Err(TableError::Unknown(self)),
            }
        }
    }
}
