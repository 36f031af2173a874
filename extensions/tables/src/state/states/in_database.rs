//! The operations of [`SavedStates`] on a [store](crate::store).

use std::ops::{Bound, RangeBounds};

use serde::de::DeserializeOwned;
use starlings_runtime::internal::services::NodeForServices;

use super::{SavedStates, join, split};
use crate::database::{Database, PAGE_MAX, Purpose, first_write};
use crate::error::{TableError, counted};
use crate::store::{StateChange, StateKey, StateRange, StoredState};

/// The most bytes that one listing loads. Each state counts with its key and some overhead.
const LISTED_BYTES_MAX: usize = 64 << 20;
const OVERHEAD_BYTES: usize = 64;

impl<T: DeserializeOwned> SavedStates<T> {
    /// Takes the state over first, so that a late request cannot remove what an actor has saved since.
    pub(super) async fn remove_in(
        &self,
        database: &Database,
        key: &str,
    ) -> Result<bool, TableError> {
        let key = self.key_of(key)?;
        let mut operation = database.begin();
        loop {
            let loaded = operation.load(&key).await?;
            if loaded.owner.is_none() {
                // The load may show a removal that is not durable yet. No state has this random owner, so the write changes
                // nothing, but it waits until that removal is durable.
                let write =
                    first_write(&key, self.tables.node().platform().random(), StateChange::Remove);
                operation.insist(Purpose::Write, || database.store.write(&write)).await?;
                return Ok(false);
            }
            let (owner, loaded) =
                operation.try_take_over(self.tables.node(), &key, loaded.owner).await?;
            if loaded.owner == Some(owner) {
                let parts = loaded.state.as_ref().map(|it| split(&it.bytes, it.form));
                let change = match parts.as_ref().and_then(|it| join(None, it.ledger)) {
                    Some((bytes, form)) => StateChange::Save(StoredState { bytes, form }),
                    None => StateChange::Remove,
                };
                match operation.write(&first_write(&key, owner, change)).await {
                    Err(TableError::Replaced) => {}
                    outcome => return outcome.map(|()| parts.is_some_and(|it| it.state.is_some())),
                }
            }
        }
    }

    pub(super) fn range_of<'k>(
        &self,
        keys: &impl RangeBounds<&'k str>,
        count: usize,
    ) -> Result<StateRange, TableError> {
        let from = match keys.start_bound() {
            Bound::Included(key) => (*key).to_owned(),
            Bound::Excluded(key) => successor(key),
            Bound::Unbounded => String::new(),
        };
        let to = match keys.end_bound() {
            Bound::Included(key) => Some(successor(key)),
            Bound::Excluded(key) => Some((*key).to_owned()),
            Bound::Unbounded => None,
        };
        Ok(StateRange { kind: self.stored_kind()?.into(), from, to, count })
    }

    pub(super) fn key_of(&self, key: &str) -> Result<StateKey, TableError> {
        Ok(StateKey { kind: self.stored_kind()?.into(), key: key.into() })
    }
}

pub(super) async fn load(
    database: &Database,
    mut range: StateRange,
) -> Result<Vec<(String, StoredState)>, TableError> {
    let count = range.count;
    let mut states = Vec::new();
    let mut bytes = 0;
    while states.len() < count {
        range.count = PAGE_MAX.min(count - states.len());
        let page = database.begin().insist(Purpose::Read, || database.store.states(&range)).await?;
        let Some((last, _)) = page.last() else { break };
        range.from = successor(last);
        bytes += page
            .iter()
            .map(|(key, state)| key.len() + state.bytes.len() + OVERHEAD_BYTES)
            .sum::<usize>();
        TableError::check_size(counted::LISTED_BYTES, bytes, LISTED_BYTES_MAX)?;
        states.extend(page.into_iter().filter(|(_, it)| split(&it.bytes, it.form).state.is_some()));
    }
    Ok(states)
}

/// The lowest key that is higher than this one.
fn successor(key: &str) -> String {
    format!("{key}\0")
}
