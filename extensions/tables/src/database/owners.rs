//! Reads the owners of states for the input gates. The checks that gather during one query share the next one.

use std::sync::Arc;

use starlings_runtime::Node;
use starlings_runtime::internal::services::NodeForServices;
use tokio::sync::oneshot;

use super::{Database, Purpose};
use crate::error::TableError;
use crate::store::{DatabaseError, StateKey};

/// The most states in one query.
const BATCH_MAX: usize = 1024;

/// Each instance has at most one check under way.
#[derive(Debug, Default)]
pub(super) struct Checks {
    waiting: Vec<(StateKey, Checker)>,
    is_running: bool,
}

type Checker = oneshot::Sender<Result<Option<u64>, DatabaseError>>;

impl Database {
    /// Returns the owner of a state, by a query that is sent after this call.
    pub(crate) async fn owner(
        self: &Arc<Self>,
        node: &Node,
        key: StateKey,
    ) -> Result<Option<u64>, TableError> {
        let (checker, answer) = oneshot::channel();
        let was_running = {
            let mut checks = self.checks.lock();
            checks.waiting.push((key, checker));
            std::mem::replace(&mut checks.is_running, true)
        };
        if !was_running {
            node.run(Arc::clone(self).drive_checks());
        }
        answer.await.map_err(|_| TableError::Closed)?.map_err(DatabaseError::into_read_error)
    }

    async fn drive_checks(self: Arc<Self>) {
        while let Some((keys, checkers)) = self.next_batch() {
            let owners = self.once(Purpose::Read, self.store.owners(&keys)).await;
            for (index, checker) in checkers.into_iter().enumerate() {
                let owner = owners.as_ref().map(|all| all.get(index).copied().flatten());
                let _ = checker.send(owner.map_err(Clone::clone));
            }
        }
    }

    fn next_batch(&self) -> Option<(Vec<StateKey>, Vec<Checker>)> {
        let mut checks = self.checks.lock();
        let count = checks.waiting.len().min(BATCH_MAX);
        checks.is_running = count > 0;
        (count > 0).then(|| checks.waiting.drain(..count).unzip())
    }
}
