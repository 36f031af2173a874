//! Reads, lists and removes saved states from outside their actors.

mod in_database;

use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeBounds;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use starlings_runtime::BoxFuture;
use starlings_runtime::internal::services::Form;

use super::fields;
use super::in_tables::row_key;
use crate::durable::record::{has_ledger, join, split};
use crate::error::TableError;
use crate::proto::keys::{Span, bytes_of, key_of};
use crate::proto::row::Row;
use crate::proto::rows::Within;
use crate::proto::tree::Item as _;
use crate::service::Tables;
use crate::store::StoredState;
use crate::table::catalog::{LIVES, STATES};
use crate::table::fetch::{Direction, Source, Wanted};
use crate::transaction::Encoded;
use crate::value::state_text;

/// The saved states of the keyed actors of one kind, or of the cluster singletons. It is cheap to clone.
///
/// Use it for listings, exports and deletions, since it neither starts an actor nor takes ownership of a state. `saved` on a kind
/// returns this handle, as do [`Tables::keyed_states`] and [`Tables::singleton_states`]. `T` is the type that the actors
/// pass to [`saved`](crate::SaveState::saved).
///
/// Reads are linearizable: they see every state that was acknowledged on any node before the call, and need a quorum.
/// They use this node's tables or store, so the node needs the same list of voters or the same database as the nodes that run the actors. On a node
/// without any list, the methods of a kind's handle fail with `BadList` if the node is connected to others and
/// does not run the kind.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("../examples/saved_states.md"))]
pub struct SavedStates<T> {
    tables: Tables,
    /// `None` for singletons.
    kind: Option<Arc<str>>,
    hosts: Option<Arc<dyn StateHosts>>,
    state: PhantomData<fn() -> T>,
}

/// What a [`SavedStates`] needs from the nodes that run the actors.
pub trait StateHosts: Send + Sync {
    /// Whether other nodes may run the actors, and this node does not.
    fn are_elsewhere(&self) -> bool;

    /// Makes later messages to a key go to a new instance, if the key's node can be reached.
    fn passivate<'a>(&'a self, key: &'a str) -> BoxFuture<'a, ()>;
}

/// A double-ended iterator over saved states and their keys or names, in that order, from one snapshot.
///
/// A state that is not a `T` yields `BadValue`, and the iteration continues after it.
#[must_use = "iterators do nothing until they are consumed"]
pub struct SavedRows<T> {
    states: SavedStates<T>,
    rows: Listed,
}

enum Listed {
    Rows(Box<Within>),
    Loaded(std::vec::IntoIter<(String, StoredState)>),
}

impl Tables {
    /// Returns the saved states of the keyed actors of one kind, by key. The kind need not be declared on any node.
    #[must_use]
    pub fn keyed_states<T: DeserializeOwned>(&self, kind: &str) -> SavedStates<T> {
        SavedStates {
            tables: self.clone(),
            kind: Some(kind.into()),
            hosts: None,
            state: PhantomData,
        }
    }

    /// Returns the saved states of the actors with a cluster name or a strong name, by name.
    #[must_use]
    pub fn singleton_states<T: DeserializeOwned>(&self) -> SavedStates<T> {
        SavedStates { tables: self.clone(), kind: None, hosts: None, state: PhantomData }
    }
}

impl<T: DeserializeOwned> SavedStates<T> {
    /// Connects the handle to the nodes that run the actors.
    #[must_use]
    pub(crate) fn with_hosts(self, hosts: Arc<dyn StateHosts>) -> Self {
        Self { hosts: Some(hosts), ..self }
    }

    /// Returns the saved state of a key or name.
    ///
    /// # Errors
    /// `BadValue` if the state is not a `T`, `BadName` if the name of the kind is empty, and `NoQuorum` after 5 s.
    pub async fn get(&self, key: &str) -> Result<Option<T>, TableError> {
        let stored = self.stored(key).await?;
        let pair = stored.and_then(|(bytes, form)| self.decode(key.to_owned(), &bytes, form));
        pair.map(|pair| pair.map(|(_, state)| state)).transpose()
    }

    /// Returns the stored value, which may include a ledger.
    async fn stored(&self, key: &str) -> Result<Option<Encoded>, TableError> {
        if let Some(database) = self.tables.database() {
            let loaded = database.begin().load(&self.key_of(key)?).await?;
            return Ok(loaded.state.map(|state| (state.bytes, state.form)));
        }
        let key = row_key(self.stored_kind()?, key);
        self.tables.catch_up().await?;
        let view = self.tables.view_of_key(STATES, &key).await?;
        Ok(view.rows.get(STATES, &key).map(|row| (row.value().to_vec(), row.form())))
    }

    /// Returns the saved states whose keys or names are within a range, such as `..` or `"a".."n"`.
    ///
    /// The iterator decodes each state when it reaches it, so `take` bounds the work. But from a database, the whole range is
    /// loaded first, and not as one snapshot, so page through a large range with [`first`](Self::first).
    ///
    /// # Errors
    /// `BadName` if the name of the kind is empty, and `NoQuorum` after 5 s.
    /// `TooLarge` if the states in a database have more than 64 MiB, or those that a node without a replica fetches more than 8 MiB.
    pub async fn range<'k>(
        &self,
        keys: impl RangeBounds<&'k str>,
    ) -> Result<SavedRows<T>, TableError> {
        self.list(keys, usize::MAX).await
    }

    /// Returns up to `count` saved states from the start of a range. For the next page, begin after the last key of this one.
    ///
    /// # Errors
    /// Those of [`range`](Self::range), and `BadValue` if a state is not a `T`.
    #[doc(alias("page", "scan"))]
    pub async fn first<'k>(
        &self,
        keys: impl RangeBounds<&'k str>,
        count: usize,
    ) -> Result<Vec<(String, T)>, TableError> {
        self.list(keys, count).await?.take(count).collect()
    }

    async fn list<'k>(
        &self,
        keys: impl RangeBounds<&'k str>,
        count: usize,
    ) -> Result<SavedRows<T>, TableError> {
        let rows = if let Some(database) = self.tables.database() {
            let range = self.range_of(&keys, count)?;
            Listed::Loaded(in_database::load(database, range).await?.into_iter())
        } else {
            let span = Span::of(&keys).behind(&bytes_of(self.stored_kind()?));
            self.tables.catch_up().await?;
            let mut len = count;
            // A node without a replica fetches more rows if too many of them have only a ledger.
            loop {
                let mut wanted = Wanted::default();
                wanted.add_range(STATES, span.clone(), Direction::Ascending, len);
                let Source { view, coverage } = self.tables.source(&wanted).await?;
                let rows = || view.rows.within(STATES, span.clone());
                let states = rows().filter(|row| split(row.value(), row.form()).state.is_some());
                if coverage.is_none() || rows().count() < len || states.count() >= count {
                    break Listed::Rows(Box::new(rows()));
                }
                len = len.saturating_mul(2);
            }
        };
        Ok(SavedRows { states: self.clone(), rows })
    }

    /// Removes the saved state of a key or name, whatever its type is. Returns `false` if there was none.
    ///
    /// A running instance loses its ownership, as if another instance had taken the state over, and can never write its old
    /// state back. The next instance starts without a state.
    ///
    /// The handle that `saved` on a kind returns also passivates the key, so later messages go to a new instance. It
    /// waits up to 5 s for the key's node. With other handles, an instance on another node may still handle messages
    /// until the removal has reached that node, and their changes are discarded:
    /// [`max_staleness`](crate::SaveState::max_staleness) describes the bound. So reset a singleton that is in use
    /// through a method of its own that calls `remove_saved`.
    ///
    /// A durable actor's messages and reminders are still delivered, and its idempotency keys stay until they expire.
    ///
    /// # Errors
    /// `BadName` if the name of the kind is empty, and the errors of [`Tables::transaction`].
    ///
    /// # Cancel safety
    /// A removal that is dropped may still be committed.
    pub async fn remove(&self, key: &str) -> Result<bool, TableError> {
        let was_there = match self.tables.database() {
            Some(database) => self.remove_in(database, key).await?,
            None => self.remove_rows(key).await?,
        };
        if let Some(hosts) = &self.hosts {
            hosts.passivate(key).await;
        }
        Ok(was_there)
    }

    async fn remove_rows(&self, key: &str) -> Result<bool, TableError> {
        let row = row_key(self.stored_kind()?, key);
        self.tables.catch_up().await?;
        let removal = self.tables.transaction(|tx| {
            // Depends only on the owner row, so that it conflicts with another removal but not with the saves of a busy actor.
            tx.row(&LIVES.into(), row.clone());
            let mut stored = tx.peek(STATES, &row);
            if stored.as_ref().is_some_and(|it| has_ledger(it.form())) {
                // The ledger stays, so it must be the latest one.
                stored = tx.row(&STATES.into(), row.clone());
            }
            let parts = stored.as_ref().map(|it| split(it.value(), it.form()));
            let rest = parts.as_ref().and_then(|it| join(None, it.ledger));
            // Even without a state, the owner may have its first save in flight.
            tx.write(&LIVES.into(), row.clone(), None);
            tx.write(&STATES.into(), row.clone(), rest);
            Ok(parts.is_some_and(|it| it.state.is_some()))
        });
        removal.await
    }

    /// The first part of the rows' keys. An empty kind is refused, because it would address the singletons, and so are
    /// tables that the actors cannot be using.
    fn stored_kind(&self) -> Result<&str, TableError> {
        if self.hosts.as_ref().is_some_and(|hosts| hosts.are_elsewhere())
            && self.tables.database().is_none()
            && self.tables.driver().read(|state| state.list().is_empty())
        {
            let why = "this node was built without a list of voters, so its tables do not contain the state that other nodes save: pass the same `TablesConfig::voters` to `tables` on all node builders, or set STARLINGS_VOTERS for the runner";
            return Err(TableError::BadList(why.to_owned()));
        }
        match self.kind.as_deref() {
            Some("") => Err(TableError::BadName),
            kind => Ok(kind.unwrap_or_default()),
        }
    }

    fn pair_of(&self, row: &Row) -> Option<Result<(String, T), TableError>> {
        let (_, key) = key_of::<(String, String)>(row.key()).unwrap_or_default();
        self.decode(key, row.value(), row.form())
    }

    /// Returns `None` for a durable actor that has only a ledger.
    fn decode(
        &self,
        key: String,
        bytes: &[u8],
        form: Form,
    ) -> Option<Result<(String, T), TableError>> {
        let (bytes, form) = split(bytes, form).state?;
        let subject = || state_text(&row_key(self.kind.as_deref().unwrap_or_default(), &key));
        let state = fields::open(self.tables.node(), bytes, form).map(|opened| opened.value);
        Some(state.map_err(|why| TableError::BadValue(why).about(subject)).map(|it| (key, it)))
    }
}

impl<T: DeserializeOwned> Iterator for SavedRows<T> {
    type Item = Result<(String, T), TableError>;

    fn next(&mut self) -> Option<Self::Item> {
        match &mut self.rows {
            Listed::Rows(rows) => rows.find_map(|row| self.states.pair_of(&row)),
            Listed::Loaded(all) => {
                all.find_map(|(key, it)| self.states.decode(key, &it.bytes, it.form))
            }
        }
    }
}

impl<T: DeserializeOwned> DoubleEndedIterator for SavedRows<T> {
    fn next_back(&mut self) -> Option<Self::Item> {
        match &mut self.rows {
            Listed::Rows(rows) => rows.rev().find_map(|row| self.states.pair_of(&row)),
            Listed::Loaded(all) => {
                all.rev().find_map(|(key, it)| self.states.decode(key, &it.bytes, it.form))
            }
        }
    }
}

impl<T> Clone for SavedStates<T> {
    fn clone(&self) -> Self {
        Self {
            tables: self.tables.clone(),
            kind: self.kind.clone(),
            hosts: self.hosts.clone(),
            state: PhantomData,
        }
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
