//! An actor's [`Record`] in a [store](crate::store).
//!
//! Requests can arrive late. So a takeover names the owner that it replaces, each attempt names a new owner, and each write has a
//! number. A late takeover then neither replaces a later instance nor makes an outdated one the owner again, and a late write never
//! overtakes a later one.
//!
//! A store removes the owner together with the state, and an absent record does not show who has removed it. So a durable actor
//! clears its state by saving a [blank] value, which it removes when it exits. Builds without rows refuse that value for other actors.
//! They remove the record, and claim it again only if the store has confirmed that the removal was theirs.
//!
//! A save that stays unanswered fails with `Forgotten` and not with `Unknown`, because the caller has no way to learn
//! its outcome.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use starlings_runtime::internal::services::NodeForServices;

use super::input_gate::Owner;
use super::record::{Answer, Body, Decode, Record};
use crate::database::{Database, Operation, Purpose};
use crate::durable::record::{blank, is_blank};
use crate::error::TableError;
use crate::service::Tables;
use crate::store::{StateChange, StateKey, StateWrite, StoredState};
use crate::transaction::{Detached, Encoded, Tx};

pub(crate) struct InDatabase {
    tables: Tables,
    database: Arc<Database>,
    key: StateKey,
    owner: AtomicU64,
    write_count: AtomicU64,
    /// The [id](Record::is_repeat) of the latest write, or 0.
    write_id: AtomicU64,
    has_taken_over: AtomicBool,
    /// Whether the stored value is known to be blank, with no later save in doubt.
    is_blank: AtomicBool,
    /// Held from a removal until the record is claimed again, during which it has no owner.
    removing: tokio::sync::Mutex<()>,
}

impl InDatabase {
    pub(crate) fn new(tables: &Tables, database: &Arc<Database>, key: StateKey) -> Self {
        database.is_used_for_states.store(true, Ordering::Relaxed);
        Self {
            tables: tables.clone(),
            database: Arc::clone(database),
            key,
            owner: AtomicU64::new(tables.node().platform().random()),
            write_count: AtomicU64::new(0),
            write_id: AtomicU64::new(0),
            has_taken_over: AtomicBool::new(false),
            is_blank: AtomicBool::new(false),
            removing: tokio::sync::Mutex::default(),
        }
    }

    async fn write(
        &self,
        operation: &mut Operation<'_>,
        change: StateChange,
        content: Detached,
    ) -> Result<(), TableError> {
        let Self { key, owner, write_count, .. } = self;
        let Detached { attachments, rows, id, .. } = content;
        if id != Some(self.write_id.swap(id.unwrap_or(0), Ordering::Relaxed)) {
            write_count.fetch_add(1, Ordering::Relaxed);
        }

        let write = StateWrite {
            key: key.clone(),
            owner: owner.load(Ordering::Relaxed),
            number: write_count.load(Ordering::Relaxed),
            change,
            attachments,
            rows,
        };
        operation.write(&write).await
    }

    /// Removes the record, and claims it again. If that fails, the instance counts as replaced.
    async fn remove(
        &self,
        operation: &mut Operation<'_>,
        content: Detached,
    ) -> Result<(), TableError> {
        let _removing = self.removing.lock().await;
        self.write(operation, StateChange::Remove, content).await?;

        let next = self.tables.node().platform().random();
        let takeover = || self.database.store.take_over(&self.key, None, next);
        let _ = operation.insist(Purpose::Takeover, takeover).await;
        self.owner.store(next, Ordering::Relaxed);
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
                let state = state.filter(|state| !is_blank(&state.bytes, state.form));
                state.map(|state| decode(&state.bytes, state.form)).transpose()
            };
            // This write also keeps an earlier one that is in doubt from being applied after the read.
            if self.write_count.load(Ordering::Relaxed) > 0 {
                match self.write(operation, StateChange::Keep, Detached::default()).await {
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
            let has_state = decode(loaded.state.as_ref())?.is_some();
            self.is_blank.store(loaded.state.is_some() && !has_state, Ordering::Relaxed);
            Ok(has_state)
        })
    }

    fn commit<'a>(&'a self, body: Body<'a>) -> Answer<'a, ()> {
        Box::pin(async move {
            let ((), mut content) = self.tables.run_detached(body)?;
            let operation = &mut self.database.begin();
            let change = content.change.take().unwrap_or(StateChange::Keep);
            let was_blank = self.is_blank.swap(false, Ordering::Relaxed);
            let leaves_blank = match &change {
                StateChange::Save(state) => is_blank(&state.bytes, state.form),
                StateChange::Keep | StateChange::RemoveIfEmpty => was_blank,
                StateChange::Remove => return self.remove(operation, content).await,
            };

            self.write(operation, change, content).await?;
            self.is_blank.store(leaves_blank, Ordering::Relaxed);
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

    fn clear_state(&self, tx: &mut Tx<'_>) {
        self.set_state(tx, Some(&blank()));
    }

    fn is_repeat(&self, tx: &mut Tx<'_>, id: u64) -> bool {
        if let Some(detached) = &mut tx.detached {
            detached.id = Some(id);
        }
        false
    }

    fn owner(&self) -> Answer<'_, Owner> {
        Box::pin(async {
            loop {
                let before = self.owner.load(Ordering::Relaxed);
                let owner = self.database.owner(self.tables.node(), self.key.clone()).await?;
                if owner == Some(before) {
                    return Ok(Owner::This);
                }

                let _removing = self.removing.lock().await;
                if self.owner.load(Ordering::Relaxed) == before {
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
            let is_blank = self.is_blank.load(Ordering::Relaxed);
            let change = if is_blank { StateChange::Remove } else { StateChange::RemoveIfEmpty };
            self.write(&mut self.database.begin(), change, Detached::default()).await
        })
    }
}
