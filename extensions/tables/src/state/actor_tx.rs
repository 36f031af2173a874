//! Transactions of an actor, which can write its saved state together with rows of tables.

use std::fmt;
use std::ops::{Deref, DerefMut};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::instance::{Doubt, Instance};
use super::write_queue::WritePermit;
use crate::error::TableError;
use crate::transaction::Tx;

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
    has_saved: bool,
}

impl ActorTx<'_, '_> {
    /// Sets the actor's saved state, if and when the transaction commits.
    ///
    /// # Errors
    /// `TooLarge`, or `BadValue` if the state could not be read back as a type that this instance has passed to `saved`.
    /// An error leaves the transaction unchanged.
    pub fn save<T: Serialize + DeserializeOwned>(&mut self, state: &T) -> Result<(), TableError> {
        let encoded = self.instance.encode_strictly(state)?;
        self.instance.state.lock().check_not_removed()?;
        self.instance.record.set_state(self.tx, Some(&encoded));
        self.has_saved = true;
        Ok(())
    }
}

/// The closure of a transaction of the program.
type Body<'a> = &'a mut (dyn FnMut(&mut ActorTx<'_, '_>) -> Result<(), TableError> + Send);

impl Instance {
    /// Runs a transaction of the program after the earlier writes of this instance.
    ///
    /// The caller borrows the actor's context mutably, so no later save can be queued before this returns.
    pub(crate) async fn transaction(&self, body: Body<'_>) -> Result<(), TableError> {
        self.flushed().await;
        let _writing = self.write_lock.lock().await;
        self.state.lock().check_not_failed()?;
        // The size is not known before the closure has run. The node's write window still limits the bytes.
        let permit = WritePermit::wait(&self.tables, &self.pid, 0).await;
        let mut has_saved = false;
        let mut run = |tx: &mut Tx<'_>| {
            let mut tx = ActorTx { tx, instance: self, has_saved: false };
            body(&mut tx).inspect(|()| has_saved = tx.has_saved)
        };
        // If this future is dropped, the outcome stays unknown.
        let earlier_doubt = self.state.lock().doubt.replace(Doubt::default());
        let mut outcome = match permit {
            Ok(permit) => self.commit_as_owner(&permit, &mut run).await,
            Err(error) => Err(error),
        };
        let mut state = self.state.lock();
        state.doubt = earlier_doubt;
        state.note_error(outcome.as_ref().err());
        match &mut outcome {
            Ok(()) if has_saved => state.note_stored(true),
            Ok(()) => {}
            Err(error) => state.note_doubt(error),
        }
        outcome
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
