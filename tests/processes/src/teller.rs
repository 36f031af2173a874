//! The requests that the process tests of tables send to a `teller-node`, and its responses: one line of JSON each.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use starlings::tables::Token;

/// The names of the voters.
pub const TELLERS: [&str; 3] = ["a@localhost", "b@localhost", "c@localhost"];

/// The rows of the table of lists, by key.
pub type Rows = BTreeMap<i64, Vec<i64>>;

/// A line on the node's standard input.
#[derive(Debug, Serialize, Deserialize)]
pub struct Request {
    /// Unique among all requests to all nodes.
    pub number: i64,
    /// What the node is to do.
    pub ask: Ask,
}

/// A line on the node's standard output. Responses come in any order.
#[derive(Debug, Serialize, Deserialize)]
pub struct Response {
    /// The number of the request.
    pub number: i64,
    /// The result.
    pub outcome: Outcome,
}

/// What a node is asked to do.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Ask {
    /// Runs the steps in one transaction on the table of lists.
    Transact(Vec<Step>),
    /// Reads several lists of that table at one moment.
    Read {
        /// Where the lists are read.
        source: Source,
        /// Their keys.
        keys: Vec<i64>,
    },
    /// Has a keyed actor append to the list in its saved state, and return that list.
    Enter {
        /// The key of the actor.
        key: i64,
        /// The element to append.
        element: i64,
    },
    /// Releases the lock if the node has it, and tries to acquire it.
    Lock,
    /// Calls `is_held` on the lock with this token.
    IsHeld(Token),
    /// Increments the counter of signatures in a transaction that requires the lock with this token.
    Sign(Token),
    /// Increments that counter without requiring the lock, which is wrong on purpose.
    SignUnfenced(Token),
    /// Releases the lock with this token.
    Unlock(Token),
    /// Reports the state of the node.
    Inspect,
    /// Returns all rows of the table of lists, and the watcher's copy of them.
    Audit,
    /// Converts the rows of that table, and the saved states, to the encoding with names.
    Rewrite,
    /// Counts how the rows and the saved states are stored.
    Census,
    /// Keeps the node connected to another.
    KeepConnected {
        /// Its name.
        peer: String,
        /// Its address.
        address: String,
    },
    /// Calls `set_voters`.
    SetVoters(Vec<String>),
    /// Calls `forget_node`.
    Forget(String),
}

/// One step of a transaction.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum Step {
    /// Reads a list.
    Read {
        /// The key of the list.
        key: i64,
    },
    /// Appends to a list.
    Append {
        /// The key of the list.
        key: i64,
        /// Unique within the list.
        element: i64,
    },
}

/// Where lists are read outside a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// The snapshot that `fresh` returns.
    Fresh,
    /// The copy that an actor builds from a watch, once it has seen a write that began after the request.
    Watcher,
    /// The node's own replica, which may be stale.
    Replica,
}

/// The result of a request.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Outcome {
    /// What happened.
    pub answer: Answer,
    /// Whether the write first failed with `Unknown`, so that the answer is that of `settle`.
    pub was_settled: bool,
}

/// What happened to a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The request succeeded, and its reads returned these lists, in order.
    Lists(Vec<Vec<i64>>),
    /// The lock was granted.
    Locked(Token),
    /// `is_held` returned `true`.
    Held,
    /// The counter of signatures was incremented.
    Signed {
        /// Its value before that.
        previous: u64,
    },
    /// The lock was released.
    Unlocked,
    /// The state of the node.
    Status {
        /// The name of the leader, if the node knows one.
        leader: Option<String>,
    },
    /// The rows of the table of lists.
    Audited {
        /// From a linearizable read.
        table: Rows,
        /// From the watcher.
        watched: Rows,
    },
    /// The operator's call has succeeded.
    Done,
    /// The conversion has finished.
    Rewritten,
    /// How the rows and the saved states are stored.
    Census(Census),
    /// The request had no effect, for this reason.
    Refused(String),
    /// The request may have had an effect.
    Unknown,
}

/// Counts of the rows of the table of lists, and of the saved states.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Census {
    /// All rows.
    pub rows: usize,
    /// The rows that are stored by position.
    pub rows_without_names: usize,
    /// The saved states that are stored by position.
    pub states_without_names: usize,
    /// The rows that have a value in the field that `teller-node-next` adds.
    pub rows_with_added_field: usize,
}

impl From<Answer> for Outcome {
    fn from(answer: Answer) -> Self {
        Self { answer, was_settled: false }
    }
}
