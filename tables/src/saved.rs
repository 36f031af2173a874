//! State that is saved: one row for each actor with a cluster name or a key, and one that says which life may write it.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::{Actor, BoxFuture, Cx, encode_kept};

use crate::catalog::{LIVES, STATES};
use crate::error::TableError;
use crate::proto::keys::bytes_of;
use crate::service::Tables;
use crate::transaction::{Encoded, Tx, check_sizes};

/// Lets an actor with a cluster name, a strong name or a key keep its state in the tables. Its next life reads it there,
/// on whichever node, and after any crash.
pub trait SaveState {
    /// Takes the state over, and gives what was saved last. From then on no other life can save, unless it calls this again. Call it in `init`.
    ///
    /// # Errors
    /// `NoSuccessor`; `BadValue` if the state is no `T`, which then stays as it is; and those of a transaction.
    fn saved<T: DeserializeOwned + Send + 'static>(
        &self,
    ) -> BoxFuture<'static, Result<Option<T>, TableError>>;

    /// Saves the state. Once that has returned, each later life finds it.
    ///
    /// # Errors
    /// `Replaced` if another life has taken over, which this one had better end on; `NotTakenOver` before
    /// [`SaveState::saved`]; and those of a transaction. After `Unknown` it is safe to save again.
    fn save<T: Serialize + ?Sized>(&self, state: &T) -> BoxFuture<'static, Result<(), TableError>>;

    /// Removes all that the tables have of this actor. To save again, it first calls [`SaveState::saved`].
    ///
    /// # Errors
    /// As [`SaveState::save`].
    fn remove_saved(&self) -> BoxFuture<'static, Result<(), TableError>>;
}

impl<A: Actor> SaveState for Cx<A> {
    fn saved<T: DeserializeOwned + Send + 'static>(
        &self,
    ) -> BoxFuture<'static, Result<Option<T>, TableError>> {
        as_life(self, |tx, life| {
            if life.is_in_charge(tx) != Some(true) {
                tx.write(&LIVES.into(), life.key.clone(), Some(life.pid.clone()));
            }
            let state = tx.row(&STATES.into(), life.key.clone());
            state
                .map(|row| tx.tables.node().read_kept(row.value(), row.form()))
                .transpose()
                .map_err(TableError::BadValue)
        })
    }

    fn save<T: Serialize + ?Sized>(&self, state: &T) -> BoxFuture<'static, Result<(), TableError>> {
        let state = encode_kept(state);
        as_life(self, move |tx, life| {
            life.write(tx, Some(state.clone().map_err(TableError::BadValue)?))
        })
    }

    fn remove_saved(&self) -> BoxFuture<'static, Result<(), TableError>> {
        as_life(self, |tx, life| {
            life.write(tx, None).map(|()| tx.write(&LIVES.into(), life.key.clone(), None))
        })
    }
}

/// One life of an actor.
struct Life {
    /// Of its rows.
    key: Vec<u8>,
    pid: Encoded,
}

impl Life {
    /// Whether it is the one that has taken the state over, if any has.
    fn is_in_charge(&self, tx: &mut Tx<'_>) -> Option<bool> {
        tx.row(&LIVES.into(), self.key.clone()).map(|row| row.value() == self.pid.0)
    }

    fn write(&self, tx: &mut Tx<'_>, state: Option<Encoded>) -> Result<(), TableError> {
        check_sizes(&self.key, state.as_ref())?;
        if !self.is_in_charge(tx).ok_or(TableError::NotTakenOver)? {
            return Err(TableError::Replaced);
        }
        let states = Arc::from(STATES);
        // Read, so that an earlier save whose outcome was unknown cannot follow this one.
        tx.row(&states, self.key.clone());
        tx.write(&states, self.key.clone(), state);
        Ok(())
    }
}

/// Runs a transaction for the actor of a context.
fn as_life<A: Actor, T: Send + 'static>(
    cx: &Cx<A>,
    body: impl Fn(&mut Tx<'_>, &Life) -> Result<T, TableError> + Send + Sync + 'static,
) -> BoxFuture<'static, Result<T, TableError>> {
    let (tables, name, pid) =
        (Tables::of(cx.node()), cx.lasting_name(), encode_kept(cx.pid().any()));
    Box::pin(async move {
        let (kind, name) = name.ok_or(TableError::NoSuccessor)?;
        let life =
            Life { key: bytes_of(&(&*kind, &*name)), pid: pid.map_err(TableError::BadValue)? };
        check_sizes(&life.key, None)?;
        tables.transaction(|tx| body(tx, &life)).await
    })
}
