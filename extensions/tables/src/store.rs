//! The interface through which saved state, locks and strong names are kept in a database instead of the tables.
//!
//! The crates `starlings-postgres` and `starlings-redis` implement [`Store`]. To support another database, implement it too,
//! and run the suite of `starlings-conformance` on it.

mod rows;

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use starlings_runtime::{BoxFuture, Escaped, NodeId};

use crate::error::TableError;
use crate::lock::Token;
use crate::proto::NoQuorumCause;
pub use crate::proto::SESSION_TIME;
pub use rows::{
    DurableFormat, RowAction, RowChange, RowPage, RowRange, RowTable, RowsSize, StoredRow,
};

/// The future of an operation on a [`Store`].
pub type Answer<'a, T> = BoxFuture<'a, Result<T, DatabaseError>>;

/// A database for saved state, locks and strong names. Pass one to `store` on the node builder.
///
/// Each method is one atomic and linearizable operation, and must return within about 10 s, not counting time in a queue
/// behind operations that are completing. Its future may be dropped, and its
/// request may reach the database late. Retries, leases, waiting and the order of saves are the node's task.
///
/// Keys may contain any character, including NUL. Numbers that identify an owner or a session are random, and use all 64 bits.
///
/// The six methods from [`durable_format`](Store::durable_format) on, and [`StateWrite::rows`], keep the messages and idempotency keys
/// of durable actors as rows. A row must never expire or be evicted.
#[doc(alias("database", "backend", "storage provider", "persistence plugin"))]
pub trait Store: fmt::Debug + Send + Sync + 'static {
    /// Names the database in reports and logs. The text must not contain a password.
    fn name(&self) -> String;

    /// Whether [`write`](Store::write) can commit this attachment. A durable actor asks before it accepts a job. With the default, only
    /// the write can refuse it.
    fn accepts(&self, attachment: &Attachment) -> bool {
        let _ = attachment;
        true
    }

    /// Returns the attachment that cancels the jobs of a queue whose encoded keys begin with `key_prefix`. With it, `clear_state`
    /// cancels reminders even on a node without `jobs_in`. The default, `None`, is for a database that keeps no jobs.
    fn jobs_cancellation(&self, queue: &str, key_prefix: &[u8]) -> Option<Attachment> {
        let _ = (queue, key_prefix);
        None
    }

    /// Returns a state and its owner.
    fn load<'a>(&'a self, key: &'a StateKey) -> Answer<'a, Loaded>;

    /// If the owner of a state is still `before`, replaces it by `after`, and resets the number of the last write to 0. Returns
    /// the state and its owner as they are then.
    fn take_over<'a>(
        &'a self,
        key: &'a StateKey,
        before: Option<u64>,
        after: u64,
    ) -> Answer<'a, Loaded>;

    /// Applies a write together with its attachments and rows, if its owner is the state's owner. Returns the owner that it has found.
    ///
    /// A write whose number is not higher than that of the last one is late or repeated. It must change nothing, but its answer
    /// must still wait until the earlier write is durable. If the state has another owner or none, the answer must wait until
    /// that change is durable.
    fn write<'a>(&'a self, write: &'a StateWrite) -> Answer<'a, Option<u64>>;

    /// Returns the owner of each of these states, in the same order.
    fn owners<'a>(&'a self, keys: &'a [StateKey]) -> Answer<'a, Vec<Option<u64>>>;

    /// Returns the states within a range, with their keys, in the order of the keys' bytes. It may return fewer than were
    /// asked for, but returns an empty list only if the range is empty.
    fn states<'a>(&'a self, range: &'a StateRange) -> Answer<'a, Vec<(String, StoredState)>>;

    /// Lets a session live for another [`SESSION_TIME`], and releases the locks that it no longer wants.
    ///
    /// The node calls this every second from its service thread. Use a separate connection, so that neither other operations
    /// nor a program that blocks its threads can delay it.
    fn renew<'a>(&'a self, renewal: &'a Renewal) -> Answer<'a, Renewed>;

    /// Ends a session, which frees its locks.
    fn end_session(&self, session: u64) -> Answer<'_, ()>;

    /// Takes all keys of a claim or none. A key is free if its holder's session has ended, and an expired session must be ended
    /// before its keys are taken.
    ///
    /// If the database may have lost grants, as in a restart or a failover, it must end all sessions, raise the epoch of its
    /// tokens, and fail with `Unavailable` for [`SESSION_TIME`]. It also fails in that way if the claim's session has ended.
    fn acquire<'a>(&'a self, claim: &'a Claim) -> Answer<'a, Acquired>;

    /// Frees the keys of a claim, if it has any.
    fn release(&self, claim: ClaimId) -> Answer<'_, ()>;

    /// Returns who holds a key.
    fn holder<'a>(&'a self, space: LockSpace, key: &'a str) -> Answer<'a, Option<HeldKey>>;

    /// Returns up to `count` keys that are held, for the report `locks`.
    fn held_keys(&self, count: usize) -> Answer<'_, Vec<HeldKey>>;

    /// Returns named figures about the database's health, for the report `store_gauges`.
    fn gauges(&self) -> Answer<'_, Vec<(String, u64)>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Returns the stored format. Until it is raised, it is `Embedded` in a database that nodes have used without rows, and
    /// `Undecided` in a new one.
    fn durable_format(&self) -> Answer<'_, DurableFormat>;

    /// Durably sets the format, unless the stored one is later. From `Rows` on, the database must refuse the takeovers and writes of
    /// nodes that know only `Embedded`. The node uses the methods below only in that format.
    fn raise_durable_format(&self, format: DurableFormat) -> Answer<'_, ()>;

    /// Returns the first `count` rows within up to 1,024 ranges, which are sorted and disjoint, from one snapshot. `count` is 1 to
    /// 1,024. The page should end early once it has 4 MiB.
    fn rows<'a>(
        &'a self,
        table: RowTable,
        ranges: &'a [RowRange],
        count: usize,
    ) -> Answer<'a, RowPage>;

    /// Measures a range, which may have several hundred thousand rows. This need not be atomic.
    fn rows_size<'a>(&'a self, table: RowTable, range: &'a RowRange) -> Answer<'a, RowsSize>;

    /// Durably applies all of these changes or none, without an owner. None of them appends.
    fn change_rows<'a>(&'a self, changes: &'a [RowChange]) -> Answer<'a, ()>;

    /// Returns each [kind](StateKey::kind) that has a state, in any order, and possibly others. This need not be atomic. The node
    /// asks in order to convert the records of the format `Embedded`.
    fn kinds(&self) -> Answer<'_, Vec<String>>;
}

/// Why an operation on a [`Store`] has failed. Nothing was written, unless the error is `Unanswered`.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum DatabaseError {
    /// The database is unreachable, read-only or busy. The node tries again.
    #[error("{}", Escaped(.0))]
    Unavailable(String),
    /// The request was sent, but no answer has arrived.
    #[error("{}", Escaped(.0))]
    Unanswered(String),
    /// The URL, the password, the permissions, the schema or the database's settings must be changed.
    #[error("{}", Escaped(.0))]
    Misconfigured(String),
    /// An attachment or a change of a row cannot be applied. The function returns the error for the program, such as `OtherStore`.
    #[error("{}", .0())]
    Rejected(fn() -> TableError),
}

impl DatabaseError {
    /// Converts the error of an operation that changes nothing, so that its outcome cannot be in doubt.
    #[must_use]
    pub fn into_read_error(self) -> TableError {
        if let Self::Unanswered(why) = self { Self::Unavailable(why) } else { self }.into()
    }
}

impl From<DatabaseError> for TableError {
    fn from(error: DatabaseError) -> Self {
        match error {
            DatabaseError::Unavailable(why) => Self::NoQuorum(NoQuorumCause::Database(why)),
            DatabaseError::Unanswered(_) => Self::Forgotten,
            DatabaseError::Misconfigured(why) => Self::Database(why),
            DatabaseError::Rejected(error) => error(),
        }
    }
}

/// Identifies the saved state of an actor.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct StateKey {
    /// The kind of a keyed actor, or an empty text for a singleton.
    pub kind: Arc<str>,
    /// The actor's key or name.
    pub key: Arc<str>,
}

/// An encoded state.
#[derive(Clone, PartialEq, Eq)]
pub struct StoredState {
    /// The encoding, of at most [`VALUE_BYTES_MAX`](crate::VALUE_BYTES_MAX) bytes.
    pub bytes: Vec<u8>,
    /// A tag for the encoding and the type, which must be stored with the bytes.
    pub form: u64,
}

/// What is stored for one actor.
#[derive(Debug, Clone, Default)]
pub struct Loaded {
    /// The owner's id. It is `Some` whenever `state` is.
    pub owner: Option<u64>,
    /// The state.
    pub state: Option<StoredState>,
}

/// A write by the owner of a state.
#[derive(Debug)]
#[non_exhaustive]
pub struct StateWrite {
    /// The state.
    pub key: StateKey,
    /// What was passed to [`Store::take_over`].
    pub owner: u64,
    /// Rises with each write of the owner, from 1.
    pub number: u64,
    /// What happens to the state.
    pub change: StateChange,
    /// Changes of jobs that must be committed together with the write.
    pub attachments: Vec<Attachment>,
    /// Up to 3 MiB of changes of rows that must be committed together with the write, whatever `change` is. A late or repeated write
    /// neither applies nor checks them. There are none unless the format is [`DurableFormat::Rows`].
    pub rows: Vec<RowChange>,
}

impl StateWrite {
    /// Returns a write without attachments or rows, for example to test a store.
    #[must_use]
    pub const fn new(key: StateKey, owner: u64, number: u64, change: StateChange) -> Self {
        Self { key, owner, number, change, attachments: Vec::new(), rows: Vec::new() }
    }
}

/// What a [`StateWrite`] does.
#[derive(Debug, Clone)]
pub enum StateChange {
    /// Replaces the state.
    Save(StoredState),
    /// Leaves the state as it is.
    Keep,
    /// Removes the state and its owner.
    Remove,
    /// Removes the owner if there is no state.
    RemoveIfEmpty,
}

/// A change that the same database has prepared in its role as a job store. A store rejects any other one with
/// `OtherStore`.
pub type Attachment = Box<dyn Any + Send + Sync>;

/// Some of the states of one kind.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct StateRange {
    /// See [`StateKey::kind`].
    pub kind: Arc<str>,
    /// The lowest key.
    pub from: String,
    /// The lowest key beyond the range, if there is one.
    pub to: Option<String>,
    /// The most states to return.
    pub count: usize,
}

/// The state of a node's session, which holds its locks.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Renewal {
    /// The session.
    pub session: u64,
    /// Whether the session is to be created. Otherwise a session that has ended must stay ended.
    pub is_new: bool,
    /// The node, for operators.
    pub node: NodeId,
    /// The numbers of the claims that the node holds or awaits. All others below `next_claim` must be released.
    pub claims: Vec<u64>,
    /// A number that is higher than that of any claim so far.
    pub next_claim: u64,
}

/// The answer to a [`Renewal`].
#[derive(Debug, Clone)]
pub struct Renewed {
    /// Whether the session exists.
    pub is_alive: bool,
    /// A text that tells this database from others, and from its own copies, so that nodes notice if they use different ones.
    /// It may change when the server restarts.
    pub store_id: String,
}

/// Identifies one attempt to take a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClaimId {
    /// The session of the node.
    pub session: u64,
    /// The number of the attempt on that node.
    pub number: u64,
}

/// Locks and strong names have separate keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockSpace {
    /// The keys of locks and leases.
    Locks,
    /// Strong names.
    Names,
}

/// An attempt to take a lock or a strong name.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Claim {
    /// The attempt.
    pub id: ClaimId,
    /// What the keys are.
    pub space: LockSpace,
    /// The keys, sorted and without duplicates.
    pub keys: Vec<String>,
    /// The encoded pid of the holder.
    pub holder: Vec<u8>,
}

/// The answer to a [`Claim`].
#[derive(Debug, Clone)]
pub enum Acquired {
    /// The claim has all its keys. The token is higher than that of any earlier grant of one of them.
    Granted(Token),
    /// This key is in the way, and nothing was taken.
    Busy(HeldKey),
}

/// A key that a claim holds.
#[derive(Debug, Clone)]
pub struct HeldKey {
    /// What the key is.
    pub space: LockSpace,
    /// The key.
    pub key: String,
    /// The claim.
    pub claim: ClaimId,
    /// See [`Claim::holder`].
    pub holder: Vec<u8>,
}

impl fmt::Debug for StoredState {
    /// Omits the program's bytes.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes.len())
    }
}
