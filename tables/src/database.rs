//! A node's use of a [`Store`]: the retries and the statistics of all its operations.
//!
//! | file | holds |
//! |---|---|
//! | `session` | the child that renews the lease of the node's locks |
//! | `owners` | the checks of the input gates, in batches |
//! | `health` | the failures of operations, and readiness |
//! | `peers` | the comparison with the stores of other nodes |
//! | `missing` | the same comparison on a node without a store |
//! | `reports` | the reports |
//! | `copying` | the move from the tables |
//! | `kept` | the record of the kept keys |
//! | `records` | the states that no actor owns |

mod copying;
mod health;
mod kept;
mod missing;
mod owners;
mod peers;
mod records;
mod reports;
mod session;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::service::{KeptStore, backoff_delay};
use starlings_runtime::{ChildSpec, Node};
use tokio::time::{Instant, sleep};

use crate::error::TableError;
use crate::lock::Holders;
use crate::proto::WAIT_MAX;
use crate::store::{Answer, DatabaseError, Store};
use health::Health;
pub(crate) use health::{Purpose, check_ready};
use kept::KeptInDatabase;
pub(crate) use missing::look_for_stores;
use owners::Checks;
use peers::Peers;
pub(crate) use records::{PAGE_MAX, first_write};
use session::Session;

/// The delay before an operation is tried again. It doubles up to the maximum.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(2);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(crate) struct Database {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) holders: Holders,
    session: Mutex<Session>,
    checks: Mutex<Checks>,
    health: Mutex<Health>,
    peers: Mutex<Peers>,
}

/// Makes a starting node keep its saved state, locks and strong names in a store. Add the child to the supervisor of the node's
/// own services.
#[doc(hidden)]
#[must_use]
pub fn install_store(node: &Node, store: Arc<dyn Store>) -> ChildSpec {
    let database = node.extension(|| Database {
        store,
        holders: Holders::default(),
        session: Mutex::default(),
        checks: Mutex::default(),
        health: Mutex::default(),
        peers: Mutex::default(),
    });
    // This takes the place of the tables' record, which is installed later.
    node.extension::<Arc<dyn KeptStore>>(|| {
        Arc::new(KeptInDatabase { node: node.clone(), database, takes_states: Arc::default() })
    });
    reports::add(node);
    session::child()
}

pub(crate) fn retry_pause(attempts: u32) -> Duration {
    backoff_delay(RETRY_PAUSE_MIN, attempts, RETRY_PAUSE_MAX)
}

impl Database {
    /// Runs an operation once, and counts it.
    pub(crate) async fn once<T>(
        &self,
        purpose: Purpose,
        operation: Answer<'_, T>,
    ) -> Result<T, DatabaseError> {
        let began = Instant::now();
        let outcome = operation.await;
        self.health.lock().note_operation(purpose, began, outcome.as_ref().err());
        outcome
    }

    /// Repeats an operation that leaves no doubt, for as long as a read of the tables waits for a quorum. One attempt can take
    /// all of that time on a connection that hangs, so there is always a second one.
    pub(crate) async fn insist<'a, T>(
        &self,
        purpose: Purpose,
        mut operation: impl FnMut() -> Answer<'a, T>,
    ) -> Result<T, TableError> {
        let began = Instant::now();
        let mut attempts = 0;
        loop {
            match self.once(purpose, operation()).await {
                Err(DatabaseError::Unavailable(_) | DatabaseError::Unanswered(_))
                    if attempts == 0 || began.elapsed() < WAIT_MAX => {}
                outcome => return outcome.map_err(DatabaseError::into_read_error),
            }
            sleep(retry_pause(attempts)).await;
            attempts += 1;
        }
    }
}
