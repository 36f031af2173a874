//! An actor's [`Record`] in a [store](crate::store).
//!
//! Requests can arrive late. So a takeover names the owner that it replaces, each attempt names a new owner, and each write has a
//! number. A late takeover then neither replaces a later instance nor makes an outdated one the owner again, and a late write never
//! overtakes a later one.
//!
//! A save that stays unanswered fails with `Forgotten` and not with `Unknown`, because the caller has no way to learn
//! its outcome.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::ownership::Owner;
use super::record::{Answer, Body, Decode, Record};
use crate::database::{Database, Operation, Purpose};
use crate::error::TableError;
use crate::service::Tables;
use crate::store::{Attachment, StateChange, StateKey, StateWrite, StoredState};
use crate::transaction::{Detached, Encoded, Tx};

pub(super) struct InDatabase {
    tables: Tables,
    database: Arc<Database>,
    key: StateKey,
    owner: AtomicU64,
    write_count: AtomicU64,
    has_taken_over: AtomicBool,
    vacancy: Mutex<Vacancy>,
}

/// A store removes the owner together with the state, so the instance then takes the empty record over again.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
struct Vacancy {
    removals: u64,
    /// The id with which it does so. Set from the start of a removal until that has succeeded.
    next_owner: Option<u64>,
}

impl InDatabase {
    pub(super) fn new(tables: &Tables, database: &Arc<Database>, key: StateKey) -> Self {
        database.is_used_for_states.store(true, Ordering::Relaxed);
        Self {
            tables: tables.clone(),
            database: Arc::clone(database),
            key,
            owner: AtomicU64::new(tables.node().platform().random()),
            write_count: AtomicU64::new(0),
            has_taken_over: AtomicBool::new(false),
            vacancy: Mutex::default(),
        }
    }

    async fn write(
        &self,
        operation: &mut Operation<'_>,
        change: StateChange,
        attachments: Vec<Attachment>,
    ) -> Result<(), TableError> {
        let Self { key, owner, write_count, .. } = self;
        let write = StateWrite {
            key: key.clone(),
            owner: owner.load(Ordering::Relaxed),
            number: write_count.fetch_add(1, Ordering::Relaxed) + 1,
            change,
            attachments,
            rows: Vec::new(),
        };
        operation.write(&write).await
    }

    /// Becomes the owner again after a removal, unless another instance has become it.
    async fn fill_vacancy(&self, operation: &mut Operation<'_>) -> Result<(), TableError> {
        let Self { database, key, .. } = self;
        let Some(next) = self.vacancy.lock().next_owner else { return Ok(()) };
        let takeover = || database.store.take_over(key, None, next);
        if operation.insist(Purpose::Takeover, takeover).await?.owner == Some(next) {
            self.owner.store(next, Ordering::Relaxed);
        }
        self.vacancy.lock().next_owner = None;
        Ok(())
    }
}

impl Record for InDatabase {
    fn take_over<'a>(&'a self, decode: Decode<'a>) -> Answer<'a, bool> {
        Box::pin(async move {
            let Self { tables, database, key, .. } = self;
            tables.check_moved(&key.kind).await?;
            let operation = &mut database.begin();
            let mut decode = |state: Option<&StoredState>| {
                state.map(|it| decode(&it.bytes, it.form)).transpose()
            };
            // This write also keeps an earlier one that is in doubt from being applied after the read.
            if self.write_count.load(Ordering::Relaxed) > 0 {
                match self.write(operation, StateChange::Keep, Vec::new()).await {
                    Ok(()) | Err(TableError::Replaced) => {}
                    Err(error) => return Err(error),
                }
            }
            let mut loaded = operation.load(key).await?;
            let mut owner = self.owner.load(Ordering::Relaxed);
            while loaded.owner != Some(owner) {
                // A state that this instance cannot read stays with its owner.
                decode(loaded.state.as_ref())?;
                (owner, loaded) = operation.try_take_over(tables.node(), key, loaded.owner).await?;
            }
            self.owner.store(owner, Ordering::Relaxed);
            self.has_taken_over.store(true, Ordering::Relaxed);
            self.vacancy.lock().next_owner = None;
            Ok(decode(loaded.state.as_ref())?.is_some())
        })
    }

    fn commit<'a>(&'a self, body: Body<'a>) -> Answer<'a, ()> {
        Box::pin(async move {
            let ((), Detached { change, attachments, .. }) = self.tables.run_detached(body)?;
            let operation = &mut self.database.begin();
            self.fill_vacancy(operation).await?;
            if matches!(change, Some(StateChange::Remove)) {
                let vacancy = &mut *self.vacancy.lock();
                vacancy.removals += 1;
                vacancy.next_owner = Some(self.tables.node().platform().random());
            }
            self.write(operation, change.unwrap_or(StateChange::Keep), attachments).await?;
            // If this fails, the next commit tries again.
            let _ = self.fill_vacancy(operation).await;
            Ok(())
        })
    }

    fn set_state(&self, tx: &mut Tx<'_>, state: Option<&Encoded>) {
        let save = |(bytes, form): &Encoded| {
            StateChange::Save(StoredState { bytes: bytes.clone(), form: *form })
        };
        if let Some(detached) = &mut tx.detached {
            detached.change = Some(state.map_or(StateChange::Remove, save));
        }
    }

    fn owner(&self) -> Answer<'_, Owner> {
        Box::pin(async {
            loop {
                let vacancy = *self.vacancy.lock();
                let before = self.owner.load(Ordering::Relaxed);
                let owner = self.database.owner(self.tables.node(), self.key.clone()).await?;
                let own = [before, self.owner.load(Ordering::Relaxed)];
                if owner.is_some_and(|it| own.contains(&it))
                    || vacancy.next_owner.is_some_and(|next| owner.is_none_or(|it| it == next))
                {
                    return Ok(Owner::This);
                }
                if self.vacancy.lock().removals == vacancy.removals {
                    return Ok(Owner::Other);
                }
            }
        })
    }

    fn may_be_empty(&self, has_state: bool) -> bool {
        !has_state && self.has_taken_over.load(Ordering::Relaxed)
    }

    fn remove_if_empty(&self) -> Answer<'_, ()> {
        Box::pin(async {
            self.write(&mut self.database.begin(), StateChange::RemoveIfEmpty, Vec::new()).await
        })
    }

    fn silence(&self) -> Duration {
        self.database.silence()
    }
}
