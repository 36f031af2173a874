//! An actor's [`Record`] in the tables: a row for the state, and a row for the pid of its owner. The id of the owner's latest
//! commit with rows follows the pid.

use starlings_runtime::AnyPid;
use starlings_runtime::internal::services::{NodeForServices, encode_kept};

use super::input_gate::Owner;
use super::record::{Answer, Body, Decode, Record};
use crate::error::{PendingWrite, TableError};
use crate::proto::keys::bytes_of;
use crate::proto::row::Row;
use crate::proto::{NoQuorumCause, View};
use crate::replica::write_window::WriteKind;
use crate::retries::{Retries, Setback};
use crate::service::Tables;
use crate::table::catalog::{DURABLE_META, IS_NEW, LIVES, STATES};
use crate::transaction::{Encoded, Tx};

pub(crate) struct InTables {
    tables: Tables,
    /// The key of both rows.
    key: Vec<u8>,
    /// The value of the owner row while this instance is the owner.
    pid: Encoded,
}

/// The key of both rows of an actor. The kind of a singleton is empty.
pub(crate) fn row_key(kind: &str, name: &str) -> Vec<u8> {
    bytes_of(&(kind, name))
}

impl InTables {
    pub(crate) fn new(tables: Tables, key: Vec<u8>, pid: &AnyPid) -> Result<Self, TableError> {
        Ok(Self { tables, key, pid: encode_kept(pid).map_err(TableError::BadValue)? })
    }

    /// The record for a task, which owns it under a random number.
    pub(crate) fn without_instance(tables: Tables, key: Vec<u8>) -> Self {
        let pid = (bytes_of(&tables.node().platform().random()), 0);
        Self { tables, key, pid }
    }

    fn owner_in(&self, view: &View) -> Owner {
        self.owner_by(view.rows.get(LIVES, &self.key))
    }

    fn is_owner(&self, tx: &mut Tx<'_>) -> bool {
        self.owner_by(tx.row(&LIVES.into(), self.key.clone()).as_ref()) == Owner::This
    }

    fn owner_by(&self, row: Option<&Row>) -> Owner {
        if row.is_some_and(|row| row.value().starts_with(&self.pid.0)) {
            Owner::This
        } else {
            Owner::Other
        }
    }

    /// Runs a transaction. If its outcome is unknown, waits for it, and runs the transaction again if it was not committed.
    async fn run(&self, body: Body<'_>) -> Result<(), TableError> {
        let mut retries = Retries::begin();
        let mut unsettled: Option<PendingWrite> = None;
        loop {
            let is_committed = match unsettled.take() {
                Some(write) => write.settle().await,
                None => {
                    let transaction = self.tables.transaction(|tx| {
                        tx.kind = WriteKind::SavedState;
                        body(tx)
                    });
                    transaction.await.map(|()| true)
                }
            };
            let setback = match is_committed {
                Ok(true) => return Ok(()),
                Err(TableError::Unknown(write)) => {
                    unsettled = Some(write);
                    Setback::InDoubt
                }
                // The voters may only be slow with a burst or with their disks, and the node's other writes may fill its queue.
                Ok(false)
                | Err(
                    TableError::NoQuorum(NoQuorumCause::Electing | NoQuorumCause::Stuck(_))
                    | TableError::Overloaded,
                ) => Setback::Slow,
                Err(error) => return Err(error),
            };
            if !retries.allow_another(setback).await {
                return Err(unsettled.map_or_else(|| self.tables.trouble(), TableError::Unknown));
            }
        }
    }
}

impl Record for InTables {
    fn take_over<'a>(&'a self, decode: Decode<'a>) -> Answer<'a, bool> {
        Box::pin(async move {
            let mut has_state = false;
            let mut body = |tx: &mut Tx<'_>| {
                if tx.check_replica().is_ok() && tx.view.rows.table(LIVES).is_none() {
                    tx.write(&DURABLE_META.into(), IS_NEW.to_vec(), Some(Encoded::default()));
                }
                if !self.is_owner(tx) {
                    tx.write(&LIVES.into(), self.key.clone(), Some(self.pid.clone()));
                }
                let row = tx.row(&STATES.into(), self.key.clone());
                has_state = row.is_some();
                row.map_or(Ok(()), |row| decode(row.value(), row.form()))
            };
            self.run(&mut body).await?;
            Ok(has_state)
        })
    }

    fn commit<'a>(&'a self, body: Body<'a>) -> Answer<'a, ()> {
        Box::pin(async move {
            let mut fenced = |tx: &mut Tx<'_>| {
                // Read, so that a transaction whose outcome stayed unknown cannot be applied after the next save.
                tx.row(&STATES.into(), self.key.clone());
                if self.is_owner(tx) { body(tx) } else { Err(TableError::Replaced) }
            };
            self.run(&mut fenced).await
        })
    }

    fn set_state(&self, tx: &mut Tx<'_>, state: Option<&Encoded>) {
        tx.write(&STATES.into(), self.key.clone(), state.cloned());
    }

    fn is_repeat(&self, tx: &mut Tx<'_>, id: u64) -> bool {
        let value = [&*self.pid.0, &id.to_be_bytes()].concat();
        let is_repeat = tx.peek(LIVES, &self.key).is_some_and(|row| row.value() == value);
        if !is_repeat {
            tx.write(&LIVES.into(), self.key.clone(), Some((value, self.pid.1)));
        }
        is_repeat
    }

    fn owner(&self) -> Answer<'_, Owner> {
        Box::pin(async {
            self.tables.catch_up().await?;
            Ok(self.owner_in(&*self.tables.view_of_key(LIVES, &self.key).await?))
        })
    }

    fn owner_nearby(&self) -> Option<Owner> {
        self.tables.shared().view.load().as_deref().map(|view| self.owner_in(view))
    }

    fn may_be_empty(&self, has_state: bool) -> bool {
        match self.tables.view() {
            Ok(view) => {
                self.owner_in(&view) == Owner::This && view.rows.get(STATES, &self.key).is_none()
            }
            Err(error) => matches!(error, TableError::NoReplica) && !has_state,
        }
    }

    fn remove_if_empty(&self) -> Answer<'_, ()> {
        Box::pin(async {
            let mut body = |tx: &mut Tx<'_>| {
                if self.is_owner(tx) && tx.row(&STATES.into(), self.key.clone()).is_none() {
                    tx.write(&LIVES.into(), self.key.clone(), None);
                }
                Ok(())
            };
            self.run(&mut body).await
        })
    }
}
