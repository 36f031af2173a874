//! Transactions of an actor, which can write its saved state together with rows of tables.

use std::fmt;
use std::ops::{Deref, DerefMut};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::committing::Room;
use super::instance::Instance;
use crate::error::TableError;
use crate::store::{StateChange, StoredState};
use crate::transaction::{Detached, Tx};

/// A running transaction of an actor, which [`SaveState::transaction`](crate::SaveState::transaction) passes to its
/// closure.
///
/// It has all the methods of a [`Tx`], and adds [`save`](ActorTx::save). Use it to keep an actor's state consistent with
/// rows of tables, such as a history that is too large for the state, or an outbox of jobs.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("../examples/actor_tx.md"))]
#[doc(alias = "outbox")]
pub struct ActorTx<'a, 'tx> {
    tx: &'a mut Tx<'tx>,
    instance: &'a Instance,
}

impl ActorTx<'_, '_> {
    /// Sets the actor's saved state, if and when the transaction commits.
    ///
    /// # Errors
    /// `TooLarge`, or `BadValue` if the state could not be read back as a type that this instance has passed to `saved`.
    /// An error leaves the transaction unchanged.
    pub fn save<T: Serialize + DeserializeOwned>(&mut self, state: &T) -> Result<(), TableError> {
        let encoded = self.instance.encode_strictly(state)?;
        let Some(detached) = &mut self.tx.detached else {
            return self.instance.rows.save(self.tx, &encoded);
        };
        detached.state = Some(StoredState { bytes: encoded.0, form: encoded.1 });
        Ok(())
    }
}

impl Instance {
    /// Runs a transaction of the program after the earlier changes of this instance.
    ///
    /// The caller borrows the actor's context mutably, so no later change can be queued before this returns.
    pub(super) async fn transaction<T>(
        &self,
        mut body: impl FnMut(&mut ActorTx<'_, '_>) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        self.flushed().await;
        let _turn = self.turn.lock().await;
        self.state.lock().check_not_failed()?;
        self.as_owner(async {
            // The size is not known before the closure has run. The node's write window still limits the bytes.
            let room = Room::wait(&self.tables, &self.pid, 0).await?;
            if let Some(stored) = &self.in_database {
                let (value, Detached { state, attachments, .. }) =
                    self.tables.run_detached(|tx| body(&mut ActorTx { tx, instance: self }))?;
                let change = state.map_or(StateChange::Keep, StateChange::Save);
                return room.run(stored.write(change, attachments)).await.map(|()| value);
            }
            let commit = room.commit(|tx| {
                self.rows.fence(tx)?;
                body(&mut ActorTx { tx, instance: self })
            });
            commit.await
        })
        .await
    }
}

impl<'tx> Deref for ActorTx<'_, 'tx> {
    type Target = Tx<'tx>;

    fn deref(&self) -> &Self::Target {
        self.tx
    }
}

impl DerefMut for ActorTx<'_, '_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        self.tx
    }
}

impl fmt::Debug for ActorTx<'_, '_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActorTx").field("pid", &self.instance.pid).field("tx", &self.tx).finish()
    }
}
