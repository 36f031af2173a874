//! How tables fail.

pub(crate) mod counted;
mod wire;

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use starlings_runtime::{Escaped, NodeId};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::proto::wire::Outcome;
use crate::proto::{Answer, HaltReason, NoQuorumCause, ReformError, VotersError, WAIT_MAX};
use crate::replica::effects::Reply;

/// The error of an operation on tables. Nothing has changed, unless the error is `Unknown` or `Forgotten`.
///
/// # As the reply to a call
///
/// The error implements `Serialize` and `Deserialize`, so a `#[call]` method can return it to another node. Its schema
/// stays the same when a release adds variants. Three variants lose information when they are serialized:
///
/// - `Unknown` arrives as `Forgotten`, because only the process that made a write can settle it.
/// - `Aborted` keeps the text of its error, but not the type.
/// - `TooLarge` from [`Index::build`](crate::Index::build) does not name the index and the row.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TableError {
    /// No leader was reached within 5 s. Reads also fail with this error until the local replica has caught up for the
    /// first time. With a [store](crate::store), its database was not available.
    #[error("{}{}", if matches!(.0, NoQuorumCause::Database(_) | NoQuorumCause::OnlyHere(_)) { "" } else { "no quorum: " }, .0)]
    NoQuorum(NoQuorumCause),
    /// The write reached a leader, but no outcome arrived within 5 s. It may have been committed: call
    /// [`PendingWrite::settle`] to find out.
    #[error(
        "it is not known yet whether the write was committed: call `settle` on this error's `PendingWrite` to find out"
    )]
    Unknown(PendingWrite),
    /// The write may have been committed, and unlike with `Unknown`, there is no way to find out. The node has shut down
    /// or changed its Raft group, or the write was a `save` that was merged into a later one whose outcome is unknown, or
    /// a database has not answered, or the error is an `Unknown` that was received from another node.
    #[error(
        "the write may or may not have been committed, and its outcome can no longer be determined: read the data before you retry"
    )]
    Forgotten,
    /// The transaction has not committed within 5 s of its first conflict, or has waited that long in the queue of a row
    /// while no other transaction on that row finished.
    #[error(
        "the transaction conflicted with other writes on every attempt, and was not committed: retry it, or take a lock first"
    )]
    Contended,
    /// The transaction's closure returned an [`Abort`].
    #[error("the transaction was aborted: {}", Escaped(&.0.to_string()))]
    Aborted(Box<dyn Error + Send + Sync>),
    /// Something is larger than its limit.
    #[error("limit exceeded: {size} {what}, but the maximum is {size_max}")]
    TooLarge {
        /// What is counted, such as "bytes of a key".
        what: &'static str,
        /// The actual size or count.
        size: usize,
        /// The limit.
        size_max: usize,
    },
    /// This node's write queue is full, and no queued write has finished for 5 s. The write was not sent.
    /// It is safe to retry; check the quorum and the disks.
    ///
    /// The queue holds 1,024 writes or 16 MiB. Further writers wait in order for as long as it moves.
    #[error(
        "the write was not sent: this node's write queue is full, and no queued write has finished for 5 s"
    )]
    Overloaded,
    /// A value cannot be serialized, or the stored value is of another type.
    #[error("cannot encode or decode a stored value: {}", Escaped(.0))]
    BadValue(String),
    /// A name is empty, too long or reserved, or has a control character.
    #[error(
        "invalid name: it must have 1 to 255 bytes, contain no control characters, and not begin with `starlings.`"
    )]
    BadName,
    /// The table or its index was written with another key type.
    #[error(
        "wrong key type: the stored keys are {}, but the caller expects {wanted}",
        Escaped(stored)
    )]
    WrongKey {
        /// The key type that is stored.
        stored: String,
        /// The key type that this handle expects.
        wanted: String,
    },
    /// The table cannot be reset, because it has rows or an index.
    #[error("cannot reset a table that has rows or an index: remove them first")]
    NotEmpty,
    /// The table has an index that this node has not declared, so this node cannot update the index with its write.
    #[error("the table has the index {}, which this node has not declared: declare the index before writing", Escaped(.0))]
    UndeclaredIndex(String),
    /// The index is incomplete, because [`Index::build`](crate::Index::build) has not finished.
    #[error("the index {} is not built: call `build` on it, and wait for that to finish", Escaped(.0))]
    IndexNotBuilt(String),
    /// Another holder has the lock or the name.
    #[error("the lock or strong name {} is held on {node}", Escaped(key))]
    Busy {
        /// The first key that is taken.
        key: String,
        /// The node that holds it.
        node: NodeId,
    },
    /// The lock is not held any more.
    #[error("the lock is no longer held")]
    LockLost,
    /// The actor has exited, or runs on another node.
    #[error("no such actor on this node: it has exited, or runs on another node")]
    NoProc,
    /// The actor was started with neither a cluster name nor a key, so no later instance could find its state.
    #[error("only an actor that was started with a cluster name or a key can save its state")]
    NoSuccessor,
    /// The actor has not called [`saved`](crate::SaveState::saved), or has begun no call or cast since `remove_saved`.
    #[error(
        "the actor does not own its saved state yet: call `saved` before `save`, and after `remove_saved`, save only in a later call or cast"
    )]
    NotTakenOver,
    /// Another instance of the actor has taken over its saved state, or the state was
    /// [removed](crate::SavedStates::remove) from outside the actor.
    #[error("another instance of the actor has taken over its saved state: let this instance exit")]
    Replaced,
    /// The list of voters is invalid, or this node needs one to read the saved state of other nodes.
    #[error("invalid list of voters: {0}")]
    BadList(String),
    /// The tables file cannot be opened or written. A failed save is retried every second. On a full disk, only
    /// writes that add data fail.
    #[error("cannot use the tables file {}: {}", Escaped(&path.to_string_lossy()), Escaped(why))]
    Storage {
        /// The path of the file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// This node has stopped participating in its Raft group.
    #[error(transparent)]
    Halted(#[from] HaltReason),
    /// `reform` did not form a new Raft group.
    #[error(transparent)]
    Reform(#[from] ReformError),
    /// The node is shutting down.
    #[error("the tables are closed, because the node is shutting down")]
    Closed,
    /// An earlier [`persist`](crate::SaveState::persist) of this instance has failed, so the instance is exiting.
    #[error(
        "the write was not sent: an earlier `persist` of this actor failed, so this instance is exiting"
    )]
    PersistFailed,
    /// [`persist`](crate::SaveState::persist) was refused, because a reply of the actor could overtake the write.
    #[error(
        "`persist` cannot hold the replies of this actor: write the actor with `#[actor]` and call `saved` in `init`, or await `save` instead"
    )]
    CannotHoldReplies,
    /// This node has no replica, because the Raft group already has 16. It can write, lock, save state and
    /// [`fetch`](crate::Table::fetch) rows, but it cannot read locally, take snapshots or watch.
    #[error(
        "this node has no replica of the tables, because the Raft group is full: read with `fetch` or in a transaction, or use a node that has a replica"
    )]
    NoReplica,
    /// The sum of an [`add`](crate::Table::add) does not fit in an `i64`. The text names the row.
    #[error("cannot add to {}: the sum would overflow an i64", Escaped(.0))]
    Overflow(String),
    /// A backup cannot be written, read or restored.
    #[error("cannot use the backup {}: {}", Escaped(&path.to_string_lossy()), Escaped(why))]
    Backup {
        /// The path of the backup.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// The node's [store](crate::store) cannot be used until its URL, password, permissions, schema or settings are changed.
    #[error("cannot use the database: {}", Escaped(.0))]
    Database(String),
    /// A transaction has combined things that are kept in different stores, such as a row of a table and a state or a job in a
    /// database.
    #[error(
        "one transaction cannot span two stores: keep the state, locks, jobs and rows that it uses either all in the tables or all in one database"
    )]
    OtherStore,
    /// The error was received from a node of a newer release, and this release does not know its variant. The text is
    /// that node's message.
    #[error("{}", Escaped(.0))]
    Unrecognized(String),
    /// The saved state is in another store than the one that this node uses, or a copy to a database was refused. The text
    /// says why, and what to do.
    #[error("this node's store does not hold the saved state: {}", Escaped(.0))]
    WrongStore(String),
    /// The node was given no tables, or no place for their rows. The text says what to set.
    #[error("this node has no tables: {}", Escaped(.0))]
    NoTables(String),
    /// [`set_voters`](crate::Tables::set_voters) was refused or interrupted.
    #[error(transparent)]
    Voters(#[from] VotersError),
    /// A transaction's closure has read a table without its [`Tx`](crate::Tx). Both that read and the transaction fail.
    #[error(
        "a transaction's closure must read through `tx`, because other reads are not checked for conflicts: use `tx.get`, `tx.range` or `tx.find`, or read before the transaction"
    )]
    UntrackedRead,
}

/// Aborts a transaction without writing anything, as in `.ok_or(Abort("no payer"))?`. It wraps a message or an
/// application error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Abort<E>(pub E);

impl<E: Into<Box<dyn Error + Send + Sync>>> From<Abort<E>> for TableError {
    fn from(Abort(why): Abort<E>) -> Self {
        Self::Aborted(why.into())
    }
}

impl TableError {
    /// Returns the name of the variant. For `Reform` and `Voters`, returns the name of the inner error's variant.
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
            Self::PersistFailed => "PersistFailed",
            Self::CannotHoldReplies => "CannotHoldReplies",
            Self::NoReplica => "NoReplica",
            Self::Voters(VotersError::NotUpgraded(_)) => "NotUpgraded",
            Self::Overflow(_) => "Overflow",
            Self::Backup { .. } => "Backup",
            Self::Database(_) => "Database",
            Self::OtherStore => "OtherStore",
            Self::Unrecognized(_) => "Unrecognized",
            Self::WrongStore(_) => "WrongStore",
            Self::NoTables(_) => "NoTables",
            Self::UntrackedRead => "UntrackedRead",
            Self::Voters(VotersError::NotConnected(_)) => "NotConnected",
            Self::Voters(VotersError::InProgress) => "InProgress",
            Self::Voters(VotersError::Interrupted(_)) => "Interrupted",
        }
    }

    /// Whether the write was definitely not committed, so that a retry cannot apply it twice.
    ///
    /// This is `false` for `Unknown`, `Forgotten` and `Unrecognized`. It does not say whether a retry can succeed: an
    /// error such as `Aborted` or `TooLarge` is likely to occur again, so limit the number of attempts.
    ///
    /// ```
    /// use starlings_tables::TableError;
    ///
    /// assert!(TableError::Contended.is_retry_safe());
    /// assert!(!TableError::Forgotten.is_retry_safe());
    /// ```
    #[must_use]
    pub const fn is_retry_safe(&self) -> bool {
        !matches!(self, Self::Unknown(_) | Self::Forgotten | Self::Unrecognized(_))
    }

    pub(crate) const fn check_size(
        what: &'static str,
        size: usize,
        size_max: usize,
    ) -> Result<(), Self> {
        if size > size_max { Err(Self::TooLarge { what, size, size_max }) } else { Ok(()) }
    }
}

/// A write whose outcome is not known yet. Its node has asked the Raft group to reject it, unless it is already
/// committed.
#[derive(Debug)]
pub struct PendingWrite {
    reply: oneshot::Receiver<Reply>,
    /// Tells the actor's instance that the outcome is known, if this is a write of saved state.
    pub(crate) is_settled: Option<Arc<AtomicBool>>,
}

impl PendingWrite {
    pub(crate) const fn new(reply: oneshot::Receiver<Reply>) -> Self {
        Self { reply, is_settled: None }
    }

    /// Waits for the outcome: `true` if the write is committed, `false` if it never will be.
    ///
    /// # Errors
    /// `Unknown` again if 5 s pass without a quorum, or `Forgotten`.
    pub async fn settle(mut self) -> Result<bool, TableError> {
        let deadline = Instant::now() + WAIT_MAX;
        let is_committed = loop {
            match timeout_at(deadline, &mut self.reply).await {
                Ok(Ok(Reply::Later(later))) => self.reply = later,
                Ok(Ok(Reply::Now(Answer::Done(Outcome::Committed(_))))) => break true,
                Ok(Ok(Reply::Now(Answer::Done(_) | Answer::NotSent))) => break false,
                Ok(Ok(Reply::Now(Answer::Unknown | Answer::Forgotten)) | Err(_)) => {
                    return Err(TableError::Forgotten);
                }
                Err(_) => return Err(TableError::Unknown(self)),
            }
        };
        if let Some(is_settled) = self.is_settled {
            is_settled.store(true, Ordering::Relaxed);
        }
        Ok(is_committed)
    }
}
