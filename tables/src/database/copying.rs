//! Copies the saved states of the tables into a database.

use std::sync::Arc;

use tokio::task::{JoinError, JoinSet};

use crate::catalog::STATES;
use crate::error::TableError;
use crate::proto::keys::{Span, key_of};
use crate::proto::tree::Item as _;
use crate::service::Tables;
use crate::store::{Loaded, StateChange, StateKey, StateWrite, Store, StoredState};

/// How many states are copied at once.
const COPIES_MAX: usize = 8;

impl Tables {
    /// Copies the saved states of all keyed actors and singletons from the tables into a database, and returns how many it
    /// has copied.
    ///
    /// Call it while no node runs these actors. A state that the database already has is left as it is, so you can call this
    /// again after an error. The tables keep their states.
    ///
    /// # Errors
    /// `NoQuorum`, `NoReplica`, `Database` or `Forgotten`. Some of the states may have been copied.
    #[doc(alias("migrate", "export"))]
    pub async fn copy_states_to(&self, store: impl Store) -> Result<u64, TableError> {
        let store: Arc<dyn Store> = Arc::new(store);
        let mut copies = JoinSet::new();
        let mut count = 0;
        let counted = |done: Result<Result<bool, _>, JoinError>| {
            done.unwrap_or(Err(TableError::Closed)).map(u64::from)
        };
        for row in self.fresh_view().await?.rows.within(STATES, Span::default()) {
            if copies.len() == COPIES_MAX
                && let Some(done) = copies.join_next().await
            {
                count += counted(done)?;
            }
            let (kind, key) = key_of::<(String, String)>(row.key()).unwrap_or_default();
            let key = StateKey { kind: kind.into(), key: key.into() };
            let state = StoredState { bytes: row.value().to_vec(), form: row.form() };
            copies.spawn(copy(Arc::clone(&store), key, state, self.node().platform().random()));
        }
        while let Some(done) = copies.join_next().await {
            count += counted(done)?;
        }
        Ok(count)
    }
}

async fn copy(
    store: Arc<dyn Store>,
    key: StateKey,
    state: StoredState,
    owner: u64,
) -> Result<bool, TableError> {
    let Loaded { owner: before, state: None } = store.load(&key).await? else { return Ok(false) };
    if store.take_over(&key, before, owner).await?.state.is_some() {
        return Ok(false);
    }
    let change = StateChange::Save(state);
    let write = StateWrite { key, owner, number: 1, change, attachments: Vec::new() };
    if store.write(&write).await? == Some(owner) { Ok(true) } else { Err(TableError::Replaced) }
}
