//! Reads, lists and removes saved states from outside their actors.

use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeBounds;
use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::rows::row_key;
use crate::catalog::{LIVES, STATES};
use crate::error::TableError;
use crate::proto::keys::{Span, bytes_of, key_of};
use crate::proto::row::Row;
use crate::proto::rows::Within;
use crate::proto::tree::Item as _;
use crate::service::Tables;

/// The saved states of the keyed actors of one kind, or of the cluster singletons. It is cheap to clone.
///
/// Use it for listings, exports and deletions, since it neither starts an actor nor takes ownership of a state. `saved` on a kind
/// returns this handle, as do [`Tables::keyed_states`] and [`Tables::singleton_states`]. `T` is the type that the actors
/// pass to [`saved`](crate::SaveState::saved).
///
/// Reads are linearizable: they see every state that was acknowledged on any node before the call, and need a quorum.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("../examples/saved_states.md"))]
pub struct SavedStates<T> {
    tables: Tables,
    /// `None` for singletons.
    kind: Option<Arc<str>>,
    state: PhantomData<fn() -> T>,
}

/// A double-ended iterator over saved states and their keys or names, in that order, from one snapshot.
///
/// A state that is not a `T` yields `BadValue`, and the iteration continues after it.
#[must_use = "iterators do nothing until they are consumed"]
pub struct SavedRows<T> {
    states: SavedStates<T>,
    rows: Within,
}

impl Tables {
    /// Returns the saved states of the keyed actors of one kind, by key. The kind need not be declared on any node.
    #[must_use]
    pub fn keyed_states<T: DeserializeOwned>(&self, kind: &str) -> SavedStates<T> {
        SavedStates { tables: self.clone(), kind: Some(kind.into()), state: PhantomData }
    }

    /// Returns the saved states of the actors with a cluster name or a strong name, by name.
    #[must_use]
    pub fn singleton_states<T: DeserializeOwned>(&self) -> SavedStates<T> {
        SavedStates { tables: self.clone(), kind: None, state: PhantomData }
    }
}

impl<T: DeserializeOwned> SavedStates<T> {
    /// Returns the saved state of a key or name.
    ///
    /// # Errors
    /// `BadValue` if the state is not a `T`, `BadName` if the name of the kind is empty, and `NoQuorum` after 5 s.
    pub async fn get(&self, key: &str) -> Result<Option<T>, TableError> {
        let key = row_key(self.stored_kind()?, key);
        let view = self.tables.fresh_view().await?;
        view.rows.get(STATES, &key).map(|row| self.tables.decode_state(row)).transpose()
    }

    /// Returns the saved states whose keys or names are within a range, such as `..` or `"a".."n"`.
    ///
    /// The iterator decodes each state when it reaches it, so `take` bounds the work.
    ///
    /// # Errors
    /// `BadName` if the name of the kind is empty, and `NoQuorum` after 5 s.
    pub async fn range<'k>(
        &self,
        keys: impl RangeBounds<&'k str>,
    ) -> Result<SavedRows<T>, TableError> {
        let span = Span::of(&keys).behind(&bytes_of(self.stored_kind()?));
        let rows = self.tables.fresh_view().await?.rows.within(STATES, span);
        Ok(SavedRows { states: self.clone(), rows })
    }

    /// Removes the saved state of a key or name, whatever its type is. Returns `false` if there was none.
    ///
    /// A running instance loses its ownership, as if another instance had taken the state over. It can never write its
    /// old state back, and it exits with the reason [`REPLACED`](starlings_runtime::ExitReason::REPLACED) instead of
    /// beginning another message. An instance on another node may still answer until the removal has reached that node:
    /// [`max_staleness`](crate::SaveState::max_staleness) describes the bound. The next instance starts without a state.
    ///
    /// # Errors
    /// `BadName` if the name of the kind is empty, and the errors of [`Tables::transaction`].
    ///
    /// # Cancel safety
    /// A removal that is dropped may still be committed.
    pub async fn remove(&self, key: &str) -> Result<bool, TableError> {
        let key = row_key(self.stored_kind()?, key);
        self.tables.fresh_view().await?;
        let removal = self.tables.transaction(|tx| {
            // Depends only on the owner row, so that it conflicts with another removal but not with the saves of a busy actor.
            tx.row(&LIVES.into(), key.clone());
            let was_there = tx.view.rows.get(STATES, &key).is_some();
            // Even without a state, the owner may have its first save in flight.
            tx.write(&LIVES.into(), key.clone(), None);
            tx.write(&STATES.into(), key.clone(), None);
            Ok(was_there)
        });
        removal.await
    }

    /// The first part of the rows' keys. An empty kind is refused, because it would address the singletons.
    fn stored_kind(&self) -> Result<&str, TableError> {
        match self.kind.as_deref() {
            Some("") => Err(TableError::BadName),
            kind => Ok(kind.unwrap_or_default()),
        }
    }

    fn pair_of(&self, row: &Row) -> Result<(String, T), TableError> {
        let (_, key) = key_of::<(String, String)>(row.key()).unwrap_or_default();
        Ok((key, self.tables.decode_state(row)?))
    }
}

impl<T: DeserializeOwned> Iterator for SavedRows<T> {
    type Item = Result<(String, T), TableError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.rows.advance().map(|row| self.states.pair_of(row))
    }
}

impl<T: DeserializeOwned> DoubleEndedIterator for SavedRows<T> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.rows.next_back().map(|row| self.states.pair_of(&row))
    }
}

impl<T> Clone for SavedStates<T> {
    fn clone(&self) -> Self {
        Self { tables: self.tables.clone(), kind: self.kind.clone(), state: PhantomData }
    }
}

impl<T> fmt::Debug for SavedStates<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SavedStates").field("kind", &self.kind).finish_non_exhaustive()
    }
}

impl<T> fmt::Debug for SavedRows<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SavedRows").field(&self.states).finish()
    }
}
