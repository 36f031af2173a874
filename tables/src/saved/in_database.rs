//! The state of one instance in a [store](crate::store).
//!
//! Requests can arrive late. So a takeover names the owner that it replaces, each attempt names a new owner, and each write has a
//! number. A late takeover then neither replaces a later instance nor makes an outdated one the owner again, and a late write never
//! overtakes a later one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use starlings_runtime::Node;
use tokio::time::{Instant, sleep};

use super::committing::OUTAGE_MAX;
use super::ownership::Owner;
use super::writer::{Decode, Stored};
use crate::database::{Database, Purpose, retry_pause};
use crate::error::TableError;
use crate::proto::WAIT_MAX;
use crate::service::Tables;
use crate::store::{
    Attachment, DatabaseError, Loaded, StateChange, StateKey, StateWrite, StoredState,
};
use crate::transaction::Encoded;

/// The instance runs one write or takeover at a time.
pub(super) struct InDatabase {
    database: Arc<Database>,
    key: StateKey,
    owner: AtomicU64,
    write_count: AtomicU64,
}

impl InDatabase {
    pub(super) fn new(database: &Arc<Database>, key: StateKey, random: u64) -> Self {
        Self {
            database: Arc::clone(database),
            key,
            owner: AtomicU64::new(random),
            write_count: AtomicU64::new(0),
        }
    }

    pub(super) async fn take_over(
        &self,
        tables: &Tables,
        decode: Decode<'_>,
    ) -> Result<bool, TableError> {
        tables.check_moved().await?;
        let Self { database, key, .. } = self;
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
            (owner, loaded) =
                database.take_over(tables.node(), key, loaded, |it| decode(it).map(drop)).await?;
            self.owner.store(owner, Ordering::Relaxed);
        }
        Ok(decode(loaded.state.as_ref())?.is_some())
    }

    pub(super) async fn owner(&self, node: &Node) -> Result<Owner, TableError> {
        let before = self.owner.load(Ordering::Relaxed);
        Ok(match self.database.owner(node, self.key.clone()).await? {
            Some(owner) if owner == before || owner == self.owner.load(Ordering::Relaxed) => {
                Owner::This
            }
            Some(_) => Owner::Other,
            None => Owner::Nobody,
        })
    }

    pub(super) async fn save(&self, (bytes, form): &Encoded) -> Result<(), TableError> {
        self.write(StateChange::Save(StoredState { bytes: bytes.clone(), form: *form }), Vec::new())
            .await
    }

    pub(super) async fn write(
        &self,
        change: StateChange,
        attachments: Vec<Attachment>,
    ) -> Result<(), TableError> {
        let Self { database, key, owner, write_count } = self;
        let write = StateWrite {
            key: key.clone(),
            owner: owner.load(Ordering::Relaxed),
            number: write_count.fetch_add(1, Ordering::Relaxed) + 1,
            change,
            attachments,
        };
        database.write(&write).await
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
