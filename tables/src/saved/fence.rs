//! What reminders need of saved state: commits that only the owner can make, and actor types that only answer as owners.

use std::any::TypeId;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use parking_lot::RwLock;
use starlings_runtime::{Actor, Cx, Node};

use super::committing::Room;
use super::instance::Instance;
use super::ownership::Owner;
use crate::error::TableError;
use crate::store::StateChange;
use crate::transaction::{Detached, Tx};

/// Lets an extension crate commit on behalf of an instance, without borrowing its context.
#[doc(hidden)]
#[derive(Clone)]
pub struct OwnerFence(Arc<Instance>);

/// The actor types whose instances wait for a confirmation of their ownership by default.
#[derive(Default)]
struct ConfirmedTypes(RwLock<BTreeSet<TypeId>>);

impl OwnerFence {
    /// Returns `None` if the instance has not used saved state.
    #[must_use]
    pub fn of<A: Actor>(cx: &Cx<A>) -> Option<Self> {
        cx.gate().map(Self)
    }

    /// Makes the later instances of this type on this node behave as if they had called `max_staleness` with its default time.
    pub fn require_confirmation<A: Actor>(node: &Node) {
        node.extension(ConfirmedTypes::default).0.write().insert(TypeId::of::<A>());
    }

    /// Commits a change that does not touch the state, unless another instance has taken the state over. It waits for the
    /// earlier saves and removals, but not for later ones, and never delays a save by not being polled.
    ///
    /// Returns `None` if no commit can include both the check and the change. The check has then passed, and the caller commits
    /// the change itself.
    ///
    /// # Errors
    /// `Replaced`, `PersistFailed`, and the errors of a transaction.
    pub async fn commit<T>(
        &self,
        mut change: impl FnMut(&mut Tx<'_>) -> Result<T, TableError>,
    ) -> Result<Option<T>, TableError> {
        let Instance { tables, rows, in_database, state, .. } = &*self.0;
        self.0.earlier_changes_finished().await;
        state.lock().check_not_failed()?;
        let outcome = if in_database.is_some() {
            self.commit_in_database(change).await
        } else {
            tables.transaction(|tx| self.check(rows.owner(tx)).and_then(|()| change(tx))).await
        };
        if !matches!(outcome, Err(TableError::OtherStore | TableError::NotTakenOver)) {
            return outcome.map(Some);
        }
        let owner = match in_database {
            Some(stored) => stored.owner(tables.node()).await?,
            None => tables.transaction(|tx| Ok(rows.owner(tx))).await?,
        };
        self.check(owner).map(|()| None)
    }

    /// The writes of an instance to a database are numbered, so this one takes its turn among them, in a task of its own.
    async fn commit_in_database<T>(
        &self,
        change: impl FnMut(&mut Tx<'_>) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        let (value, Detached { attachments, .. }) = self.0.tables.run_detached(change)?;
        let instance = Arc::clone(&self.0);
        let writing = self.0.tables.node().run(async move {
            let stored = instance.in_database.as_ref().ok_or(TableError::OtherStore)?;
            let _turn = instance.turn.lock().await;
            let room = Room::wait(&instance.tables, &instance.pid, 0).await?;
            instance.as_owner(room.run(stored.write(StateChange::Keep, attachments))).await
        });
        writing.await.unwrap_or(Err(TableError::Forgotten)).map(|()| value)
    }

    fn check(&self, owner: Owner) -> Result<(), TableError> {
        let role = self.0.state.lock().ownership.role();
        if role.is_replaced_by(owner) { Err(TableError::Replaced) } else { Ok(()) }
    }
}

pub(super) fn requires_confirmation<A: Actor>(node: &Node) -> bool {
    let types = node.find_extension::<ConfirmedTypes>();
    types.is_some_and(|types| types.0.read().contains(&TypeId::of::<A>()))
}

impl fmt::Debug for OwnerFence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OwnerFence").field(&self.0.pid).finish()
    }
}
