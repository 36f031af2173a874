//! What reminders need of saved state: commits that only the owner can make.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::internal::durable::CxForDurable;
use starlings_runtime::{Actor, Cx};
use tokio::time::Instant;

use super::input_gate::{Owner, Role};
use super::instance::Instance;
use crate::error::TableError;
use crate::proto::WAIT_MAX;
use crate::transaction::Tx;

/// Lets an extension crate commit on behalf of an instance, without borrowing its context.
#[derive(Clone)]
pub struct OwnerFence(Arc<Instance>);

impl OwnerFence {
    /// Returns `None` if the instance has not used saved state.
    #[must_use]
    pub fn of<A: Actor>(cx: &Cx<A>) -> Option<Self> {
        cx.gate().map(Self)
    }

    /// Commits a change together with what the actor has saved since it last yielded, unless another instance has taken the state
    /// over. If the change is for another store than the state, it follows that save.
    ///
    /// Returns `None` if no commit can include both the check of the owner and the change. The check has then passed, and the
    /// caller commits the change itself.
    ///
    /// # Errors
    /// `Replaced`, `PersistFailed`, and the errors of a transaction.
    pub async fn commit<T: Send + 'static>(
        &self,
        change: impl Fn(&mut Tx<'_>) -> Result<T, TableError> + Send + Sync + 'static,
    ) -> Result<Option<T>, TableError> {
        if self.0.state.lock().ownership.role() == Role::Unclaimed {
            return Ok(None);
        }
        let value = Arc::new(Mutex::new(None));
        let slot = Arc::clone(&value);
        let apply = Arc::new(move |tx: &mut Tx<'_>| change(tx).map(|it| *slot.lock() = Some(it)));
        let own = Arc::clone(&apply);
        let mut outcome = self.0.commit_change(Box::new(move |tx| own(tx))).await;
        if matches!(outcome, Err(TableError::OtherStore)) && self.has_tables_beside_state() {
            outcome = self.commit_in_tables(&*apply).await;
        }
        match outcome {
            Ok(()) => Ok(value.lock().take()),
            Err(TableError::OtherStore) => self.check_owner().await.map(|()| None),
            Err(error) => Err(error),
        }
    }

    fn has_tables_beside_state(&self) -> bool {
        self.0.tables.database().is_some() && self.0.tables.are_configured()
    }

    /// Commits a change of the tables for a state in a database. A successor changes the same rows only after its takeover. So the
    /// change is safe if its rows are as they were before the check of the owner.
    async fn commit_in_tables(
        &self,
        apply: &(dyn Fn(&mut Tx<'_>) -> Result<(), TableError> + Sync),
    ) -> Result<(), TableError> {
        let tables = &self.0.tables;
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            tables.catch_up().await?;
            let checked_at = tables.view().ok().map(|view| view.index);
            self.check_owner().await?;
            let transaction = tables.transaction(|tx| {
                apply(tx)?;
                let is_current = checked_at.is_none_or(|index| tx.has_read_nothing_after(index));
                if is_current { Ok(()) } else { Err(TableError::Contended) }
            });
            match transaction.await {
                Err(TableError::Contended) if Instant::now() < deadline => {}
                outcome => return outcome,
            }
        }
    }

    async fn check_owner(&self) -> Result<(), TableError> {
        match self.0.record.owner().await? {
            Owner::This => Ok(()),
            Owner::Other => Err(TableError::Replaced),
        }
    }
}

impl fmt::Debug for OwnerFence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OwnerFence").field(&self.0.pid).finish()
    }
}
