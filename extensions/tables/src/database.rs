//! A node's use of a [`Store`]: its operations and their statistics.
//!
//! | file | holds |
//! |---|---|
//! | `operation` | the requests of an operation, and their repetition |
//! | `session` | the child that renews the lease of the node's locks |
//! | `owners` | the checks of the input gates, in batches |
//! | `health` | the failures of operations, and readiness |
//! | `verdict` | the rule that decides whether a node has the right store |
//! | `peers` | the questions to other nodes about their stores |
//! | `register` | the database's list of the nodes that work with it |
//! | `reports` | the reports |
//! | `gate` | the wait for a database that may not exist yet |
//! | `records` | the states that no actor owns |

mod gate;
mod health;
mod operation;
mod owners;
mod peers;
pub(crate) mod records;
mod register;
mod reports;
mod session;
mod verdict;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{ChildSpec, Node};
use tokio::time::Instant;

use crate::lock::Holders;
use crate::store::{Answer, DatabaseError, Store};
pub use gate::DatabaseGate;
use health::Health;
pub(crate) use health::{Purpose, check_ready};
pub(crate) use operation::Operation;
use owners::Checks;
pub(crate) use peers::{admit, look_for_stores, peer_with_data};
pub(crate) use records::{PAGE_MAX, first_write};
pub(crate) use register::GossipMembers;
use register::Register;
use session::Session;

#[derive(Debug)]
pub(crate) struct Database {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) holders: Holders,
    session: Mutex<Session>,
    checks: Mutex<Checks>,
    health: Mutex<Health>,
    register: Register,
    pub(crate) gate: Option<Arc<DatabaseGate>>,
    /// Whether an actor has asked for its saved state. Otherwise the database may be meant only for locks.
    pub(crate) is_used_for_states: AtomicBool,
}

impl Database {
    /// Gives a starting node its database, and returns that with the child that keeps its session.
    pub(crate) fn install(node: &Node, store: Arc<dyn Store>) -> (Arc<Self>, ChildSpec) {
        let database = node.extension(|| Self {
            store,
            holders: Holders::default(),
            session: Mutex::default(),
            checks: Mutex::default(),
            health: Mutex::default(),
            register: Register::default(),
            gate: node.find_extension(),
            is_used_for_states: AtomicBool::new(false),
        });
        reports::add(node);
        (database, session::child())
    }

    /// Reads one state, to learn whether the database's settings and permissions allow saved state. This is not counted.
    pub(crate) async fn try_states(&self) -> Result<(), DatabaseError> {
        self.store.states(&records::page_of(&records::kept_kind(""), 1)).await.map(drop)
    }

    /// Lists the kinds of the saved states, or returns `None` if the database forbids that. This is not counted, because the
    /// database is healthy without that permission: Redis asks for it only when it is switched from the format `Embedded`.
    pub(crate) async fn try_kinds(&self) -> Result<Option<Vec<String>>, DatabaseError> {
        self.check_gate()?;
        match self.store.kinds().await {
            Err(DatabaseError::Misconfigured(_)) => Ok(None),
            kinds => kinds.map(Some),
        }
    }

    pub(crate) fn has_fault(&self) -> bool {
        self.health.lock().fault().is_some()
    }

    /// Fails while the node must not touch the database.
    fn check_gate(&self) -> Result<(), DatabaseError> {
        self.gate.as_deref().map_or(Ok(()), DatabaseGate::check)
    }

    /// Runs an operation once, and counts it.
    pub(crate) async fn once<T>(
        &self,
        purpose: Purpose,
        operation: Answer<'_, T>,
    ) -> Result<T, DatabaseError> {
        self.check_gate()?;
        let began = Instant::now();
        let outcome = operation.await;
        self.health.lock().note_operation(purpose, began, outcome.as_ref().err());
        outcome
    }
}
