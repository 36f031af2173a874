//! An actor's [`Record`] in a [store](crate::store).
//!
//! Requests can arrive late. So a takeover names the owner that it replaces, each attempt names a new owner, and each write has a
//! number. A late takeover then neither replaces a later instance nor makes an outdated one the owner again, and a late write never
//! overtakes a later one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::Node;
use tokio::time::{Instant, sleep};

use super::ownership::Owner;
use super::record::{Answer, Body, Decode, Record, Stored};
use super::write_queue::OUTAGE_MAX;
use crate::database::{Database, Purpose, retry_pause};
use crate::error::TableError;
use crate::proto::WAIT_MAX;
use crate::service::Tables;
use crate::store::{
    Attachment, DatabaseError, Loaded, StateChange, StateKey, StateWrite, StoredState,
};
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
        change: StateChange,
        attachments: Vec<Attachment>,
    ) -> Result<(), TableError> {
        let Self { database, key, owner, write_count, .. } = self;
        let write = StateWrite {
            key: key.clone(),
            owner: owner.load(Ordering::Relaxed),
            number: write_count.fetch_add(1, Ordering::Relaxed) + 1,
            change,
            attachments,
        };
        database.write(&write).await
    }

    /// Becomes the owner again after a removal, unless another instance has become it.
    async fn fill_vacancy(&self) -> Result<(), TableError> {
        let Self { database, key, .. } = self;
        let Some(next) = self.vacancy.lock().next_owner else { return Ok(()) };
        let takeover = || database.store.take_over(key, None, next);
        if database.insist(Purpose::Takeover, takeover).await?.owner == Some(next) {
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
            let mut decode = |state: Option<&StoredState>| {
                state.map(|it| decode(Stored::InDatabase(key, it))).transpose()
            };
            // This write also keeps an earlier one that is in doubt from being applied after the read.
            if self.write_count.load(Ordering::Relaxed) > 0 {
                match self.write(StateChange::Keep, Vec::new()).await {
                    Ok(()) | Err(TableError::Replaced) => {}
                    Err(error) => return Err(error),
                }
            }
            let mut loaded = database.insist(Purpose::Read, || database.store.load(key)).await?;
            if loaded.owner != Some(self.owner.load(Ordering::Relaxed)) {
                // A state that this instance cannot read stays with its owner.
                let owner;
                (owner, loaded) = database
                    .take_over(tables.node(), key, loaded, |it| decode(it).map(drop))
                    .await?;
                self.owner.store(owner, Ordering::Relaxed);
            }
            self.has_taken_over.store(true, Ordering::Relaxed);
            self.vacancy.lock().next_owner = None;
            Ok(decode(loaded.state.as_ref())?.is_some())
        })
    }

    fn commit<'a>(&'a self, body: Body<'a>) -> Answer<'a, ()> {
        Box::pin(async move {
            let ((), Detached { change, attachments, .. }) = self.tables.run_detached(body)?;
            self.fill_vacancy().await?;
            if matches!(change, Some(StateChange::Remove)) {
                let vacancy = &mut *self.vacancy.lock();
                vacancy.removals += 1;
                vacancy.next_owner = Some(self.tables.node().platform().random());
            }
            self.write(change.unwrap_or(StateChange::Keep), attachments).await?;
            // If this fails, the next commit tries again.
            let _ = self.fill_vacancy().await;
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
        Box::pin(self.write(StateChange::RemoveIfEmpty, Vec::new()))
    }

    fn silence(&self) -> Duration {
        self.database.silence()
    }
}

impl Database {
    /// Replaces the owner of a state that passes the check. Returns the new owner, and the state as of that moment.
    pub(super) async fn take_over(
        &self,
        node: &Node,
        key: &StateKey,
        mut loaded: Loaded,
        mut check: impl FnMut(Option<&StoredState>) -> Result<(), TableError>,
    ) -> Result<(u64, Loaded), TableError> {
        loop {
            check(loaded.state.as_ref())?;
            let (owner, after) = self.try_take_over(node, key, loaded.owner).await?;
            if after.owner == Some(owner) {
                return Ok((owner, after));
            }
            loaded = after;
        }
    }

    /// Offers a new owner in place of `before`. Returns that owner and the stored state, which has it unless another has won.
    pub(super) async fn try_take_over(
        &self,
        node: &Node,
        key: &StateKey,
        before: Option<u64>,
    ) -> Result<(u64, Loaded), TableError> {
        let attempt = self.insist(Purpose::Takeover, || {
            let owner = node.platform().random();
            Box::pin(async move { Ok((owner, self.store.take_over(key, before, owner).await?)) })
        });
        attempt.await
    }

    /// Repeats a write until its outcome is known.
    pub(super) async fn write(&self, write: &StateWrite) -> Result<(), TableError> {
        let began = Instant::now();
        let mut is_in_doubt = false;
        let mut attempts = 0;
        loop {
            let error = match self.once(Purpose::Write, self.store.write(write)).await {
                Ok(Some(owner)) if owner == write.owner => return Ok(()),
                // An earlier attempt may have been applied before the owner changed.
                Ok(_) if is_in_doubt => return Err(TableError::Forgotten),
                Ok(_) => return Err(TableError::Replaced),
                Err(error) => error,
            };
            is_in_doubt |= matches!(error, DatabaseError::Unanswered(_));
            let may_pass =
                matches!(error, DatabaseError::Unanswered(_) | DatabaseError::Unavailable(_));
            let time_max = if is_in_doubt { OUTAGE_MAX } else { WAIT_MAX };
            if !may_pass || (attempts > 0 && began.elapsed() >= time_max) {
                return Err(if is_in_doubt { TableError::Forgotten } else { error.into() });
            }
            sleep(retry_pause(attempts)).await;
            attempts += 1;
        }
    }
}
