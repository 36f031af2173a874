//! Tables that several nodes agree on, and what stands on them: transactions, locks, strong names, saved state.
//!
//! ```text
//!   Table, Tx, Lock, Index ──▶ Tables ──▶ proto::State ◀──▶ the same on other nodes, by the service lane
//!        ▲                                    │ events
//!        └── the latest rows, answers ── effects ──▶ watches, the file
//! ```
//!
//! All copies apply one log, which `proto` keeps by Raft. A transaction runs on a snapshot of this node's copy, and is
//! applied if what it has read is still so. The log holds rows, and no code. Readers take no lock.
//!
//! The crate has two layers. The tidy test checks that the database does not use the actors' persistence.
//!
//! | Layer | Topic | Modules |
//! |---|---|---|
//! | 0 database | reads, writes, indexes and watches | `table`, `transaction`, `value`, `error`, `retries` |
//! | 0 database | Raft: the state machine, its effects, and the node's handle | `proto`, `replica`, `service`, `config` |
//! | 0 database | data on disk | `file`, `backup`, `temporary`, `fuzzing` |
//! | 0 database | locks and strong names | `lock` |
//! | 0 database | an external database: the trait, and a node's use of it | `store`, `database` |
//! | 1 persistence | actors that outlive their node | `state`, `durable`, `kept_keys` |
//! | 1 persistence | the creation of a store, and the move to a database | `creation`, `copying` |
//! | 1 persistence | what joins both layers | `lib`, `start`, `internal`, `testing` |

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

pub mod durable;
#[doc(hidden)]
pub mod internal;
pub mod store;

mod backup;
mod config;
mod copying;
mod creation;
mod database;
mod error;
#[cfg(feature = "durable")]
mod file;
#[cfg(all(starlings_fuzz, feature = "durable"))]
pub mod fuzzing;
mod kept_keys;
mod lock;
#[allow(
    unreachable_pub,
    unnameable_types,
    reason = "only a build for the fuzz targets exports these items"
)]
#[cfg_attr(
    not(feature = "durable"),
    allow(dead_code, unused_imports, reason = "only the file carries out the protocol's saves")
)]
mod proto;
mod replica;
mod retries;
mod service;
mod start;
mod state;
mod table;
mod temporary;
#[cfg(test)]
mod testing;
mod transaction;
mod value;

pub use backup::{BackupSummary, verify_backup};
pub use config::TablesConfig;
pub use error::{Abort, PendingWrite, TableError};
pub use lock::{Lock, Locking, Token};
pub use proto::keys::{TableKey, TextKey, ToKey};
pub use proto::{HaltReason, NoQuorumCause, ReformError, VotersError};
pub use replica::voters::{Member, Voters};
pub use service::Tables;
pub use state::{ActorTx, SaveState, SavedRows, SavedStates};
pub use table::index::Index;
pub use table::watch::{TableChange, TableChanges, TableChangesError};
pub use table::watch::{TableChanged, TableLagged, TableWatch};
pub use table::{Table, TableRows, TableSnapshot, TableStats, Versioned};
pub use transaction::{KEY_BYTES_MAX, TRANSACTION_BYTES_MAX, Tx, VALUE_BYTES_MAX, WRITES_MAX};
