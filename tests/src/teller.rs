//! What the tests of tables ask of a `teller-node`, and what it answers: one line of JSON each, behind a number.

use serde::{Deserialize, Serialize};
use starlings::tables::Token;

/// The voters.
pub const TELLERS: [&str; 3] = ["a@localhost", "b@localhost", "c@localhost"];

/// How many accounts there are. Each begins with a balance of 0.
pub const ACCOUNTS: usize = 8;

/// One version of an account.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// How many transfers have changed it.
    pub version: usize,
    /// May be below zero.
    pub balance: i64,
}

/// The accounts that a transfer has read, each with what it added.
pub type Receipt = [(usize, Account, i64); 2];

/// A request.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Ask {
    /// Moves an amount from the first account to the second, and keeps a receipt by the number of the request.
    Transfer(usize, usize, i64),
    /// Reads all accounts fresh.
    Read,
    /// Releases the lock if the node has it, and asks for it.
    Lock,
    /// Appends the token of the node's lock and the node's process to a log, if it holds that lock.
    Sign,
    /// Reads the receipts and that log fresh.
    Audit,
}

/// The answer to a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The transfer is made.
    Made(Receipt),
    /// All accounts.
    Accounts(Vec<Account>),
    /// The lock is granted.
    Locked(Token),
    /// The log has an entry with this token at this place.
    Signed(usize, Token),
    /// The receipts, and the log.
    Books(Vec<(u64, Receipt)>, Vec<(Token, u32)>),
    /// Nothing has changed, for this reason.
    Refused(String),
    /// Something may have changed.
    Unknown,
}
