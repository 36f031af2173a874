//! The two rows of an actor, and the transactions that one instance runs on them.

use starlings_runtime::AnyPid;
use starlings_runtime::service::encode_kept;

use super::ownership::Owner;
use crate::catalog::{LIVES, STATES};
use crate::error::TableError;
use crate::proto::View;
use crate::proto::keys::bytes_of;
use crate::proto::row::Row;
use crate::transaction::{Encoded, Tx, check_sizes};

pub(super) struct ActorRows {
    /// The key of both rows.
    key: Vec<u8>,
    /// The value of the owner row while this instance is the owner.
    pid: Encoded,
}

/// The key of both rows of an actor. The kind of a singleton is empty.
pub(super) fn row_key(kind: &str, name: &str) -> Vec<u8> {
    bytes_of(&(kind, name))
}

impl ActorRows {
    pub(super) fn new(kind: &str, name: &str, pid: &AnyPid) -> Result<Self, TableError> {
        let key = row_key(kind, name);
        check_sizes(&key, None)?;
        Ok(Self { key, pid: encode_kept(pid).map_err(TableError::BadValue)? })
    }

    pub(super) fn key(&self) -> &[u8] {
        &self.key
    }

    pub(super) fn owner_in(&self, view: &View) -> Owner {
        self.owner_by(view.rows.get(LIVES, &self.key))
    }

    /// Whether this instance owns a state that was never saved.
    pub(super) fn is_unused_in(&self, view: &View) -> bool {
        self.owner_in(view) == Owner::This && view.rows.get(STATES, &self.key).is_none()
    }

    /// Makes this instance the owner, and returns the row of the state.
    pub(super) fn take_over(&self, tx: &mut Tx<'_>) -> Option<Row> {
        if self.owner(tx) != Owner::This {
            tx.write(&LIVES.into(), self.key.clone(), Some(self.pid.clone()));
        }
        tx.row(&STATES.into(), self.key.clone())
    }

    pub(super) fn save(&self, tx: &mut Tx<'_>, state: &Encoded) -> Result<(), TableError> {
        self.write_state(tx, Some(state.clone()))
    }

    pub(super) fn remove(&self, tx: &mut Tx<'_>) -> Result<(), TableError> {
        self.write_state(tx, None)?;
        tx.write(&LIVES.into(), self.key.clone(), None);
        Ok(())
    }

    /// Removes the owner row if this instance owns a state that was never saved.
    pub(super) fn remove_if_unused(&self, tx: &mut Tx<'_>) {
        if self.owner(tx) == Owner::This && tx.row(&STATES.into(), self.key.clone()).is_none() {
            tx.write(&LIVES.into(), self.key.clone(), None);
        }
    }

    /// Lets the transaction commit only while this instance is the owner, and not after a later write of the state.
    pub(super) fn fence(&self, tx: &mut Tx<'_>) -> Result<(), TableError> {
        // Read, so that a transaction whose outcome stayed unknown cannot be applied after the next save.
        tx.row(&STATES.into(), self.key.clone());
        if self.owner(tx) == Owner::This { Ok(()) } else { Err(TableError::Replaced) }
    }

    fn write_state(&self, tx: &mut Tx<'_>, state: Option<Encoded>) -> Result<(), TableError> {
        self.fence(tx)?;
        tx.write(&STATES.into(), self.key.clone(), state);
        Ok(())
    }

    pub(super) fn owner(&self, tx: &mut Tx<'_>) -> Owner {
        self.owner_by(tx.row(&LIVES.into(), self.key.clone()).as_ref())
    }

    fn owner_by(&self, row: Option<&Row>) -> Owner {
        match row {
            Some(row) if row.value() == self.pid.0 => Owner::This,
            Some(_) => Owner::Other,
            None => Owner::Nobody,
        }
    }
}
