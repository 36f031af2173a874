//! The record of the kept keys in a database: one state for each key, of a [reserved kind](kept_kind).
//!
//! A host treats the database like tables of which it has no replica, and fetches the records of its shards. Earlier releases
//! have recorded keys in the tables even on a node with a database. So a fetch also carries the records of the tables over,
//! and a release is written to the tables too if they have a record of its key. If the database refuses states, because it
//! serves only locks, the tables are the only record.
//!
//! A host cannot tell whether its peers record in the same database, so every host records each release that it sees.
//! Outdated files of the tables can bring a released key back. Each change costs three requests, and a release one more
//! on each other host.

#![expect(clippy::disallowed_types, reason = "`KeptStore` has std's maps")]

use std::collections::BTreeMap;
use std::sync::Arc;

use starlings_runtime::internal::durable::{
    KeptChange, KeptMark, KeptRecords, KeptStore, OnKeptChanged,
};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{AnyPid, BoxFuture, Node};
use tokio::sync::OnceCell;

use super::{KeptKeys, decode, encode};
use crate::database::records::{self, kept_kind};
use crate::database::{Database, Purpose};
use crate::service::Tables;
use crate::store::{Answer, DatabaseError, StateKey, Store, StoredState};

/// Says that a key is recorded. It is too short to be a mark of the tables.
const MARK: &[u8] = b"d";

#[derive(Clone)]
pub(crate) struct KeptInDatabase {
    pub(crate) node: Node,
    pub(crate) database: Arc<Database>,
    pub(crate) takes_states: Arc<OnceCell<bool>>,
}

impl KeptInDatabase {
    fn in_tables(&self) -> Option<KeptKeys> {
        let tables = self.node.find_extension::<Tables>().filter(|it| it.are_configured())?;
        Some(KeptKeys(Tables::clone(&tables)))
    }

    /// Asks once, after a renewal has shown that the password is right. A refusal does not count against readiness.
    async fn probe(&self) -> Option<bool> {
        let ask = || async {
            self.database.ready(&self.node).await?;
            match self.database.try_states().await {
                Err(DatabaseError::Misconfigured(_)) => Ok(false),
                outcome => outcome.map(|()| true).map_err(DatabaseError::into_read_error),
            }
        };
        self.takes_states.get_or_try_init(ask).await.ok().copied()
    }

    async fn fetch_all(self, kind: String) -> Option<KeptRecords> {
        let mut by_key = BTreeMap::new();
        if self.probe().await? {
            let (store, kind) = (&*self.database.store, kept_kind(&kind));
            let add = |key: &str, state: &StoredState| {
                by_key.insert(key.to_owned(), decode(&state.bytes));
                true
            };
            let scan = Box::pin(records::scan(store, &kind, add));
            self.database.once(Purpose::Read, scan).await.ok()?;
        }
        if let Some(tables) = self.in_tables() {
            let mut later = tables.read_all(&kind).await?.by_key;
            later.retain(|key, change| by_key.get(key).is_none_or(|it| change.is_after(*it)));
            by_key.extend(later.clone());
            let later = later.into_iter().map(|(key, change)| (key.into(), change)).collect();
            self.apply(&kind, later).await?;
        }
        Some(KeptRecords { mark: MARK.to_vec(), by_key })
    }

    async fn apply(&self, kind: &str, changes: BTreeMap<Arc<str>, KeptChange>) -> Option<()> {
        let Self { node, database, .. } = self;
        let updates = records::run_all(changes.into_iter().collect(), |(key, change)| {
            let update = merge(&*database.store, node, StateKey { kind: kind.into(), key }, change);
            Box::pin(database.once(Purpose::Write, update))
        });
        if self.probe().await? { updates.await.ok() } else { Some(()) }
    }
}

pub(crate) fn merge<'a>(
    store: &'a dyn Store,
    node: &'a Node,
    key: StateKey,
    change: KeptChange,
) -> Answer<'a, ()> {
    records::update(store, node, StateKey { kind: kept_kind(&key.kind), ..key }, move |state| {
        let record = change.apply_to(state.map(|it| decode(&it.bytes)), node);
        record.map(encode).map(|(bytes, form)| StoredState { bytes, form })
    })
}

impl KeptStore for KeptInDatabase {
    fn subscribe(&self, _kind: &str, _on_changed: OnKeptChanged) {}

    fn record(&self, _kind: &str, _key: &str) -> Option<KeptChange> {
        None
    }

    fn mark(&self) -> Option<Vec<u8>> {
        Some(MARK.to_vec())
    }

    /// A database has no log by which a fetch could be known to include a write.
    fn compare(&self, mark: &[u8], _fetched: Option<&[u8]>) -> KeptMark {
        if mark == MARK { KeptMark::Ahead } else { KeptMark::Unrelated }
    }

    fn awaits_rows(&self) -> bool {
        false
    }

    fn lacks_replica(&self) -> bool {
        true
    }

    fn fetch(&self, kind: &str) -> BoxFuture<'static, Option<KeptRecords>> {
        Box::pin(self.clone().fetch_all(kind.to_owned()))
    }

    fn is_shared_with(&self, hosts: &[AnyPid]) -> bool {
        !self.is_database() && self.in_tables().is_some_and(|it| it.is_shared_with(hosts))
    }

    fn is_database(&self) -> bool {
        self.takes_states.get() != Some(&false)
    }

    /// A database that has not been tried yet counts as writable, so that an early `keep` waits for its record.
    fn is_writable(&self) -> bool {
        if !self.is_database() {
            return self.in_tables().is_some_and(|it| it.is_writable());
        }
        let has_fault = self.database.has_fault();
        !has_fault && self.in_tables().is_none_or(|it| it.has_rows() || it.is_writable())
    }

    fn write(
        &self,
        kind: &str,
        changes: BTreeMap<Arc<str>, KeptChange>,
    ) -> BoxFuture<'static, bool> {
        let (this, kind) = (self.clone(), kind.to_owned());
        Box::pin(async move {
            let mut rest = changes.clone();
            let Some(()) = this.apply(&kind, changes).await else { return false };
            let Some(tables) = this.in_tables() else { return true };
            let may_have = |key: &str| !tables.has_rows() || tables.record(&kind, key).is_some();
            rest.retain(|key, change| !this.is_database() || (!change.is_kept && may_have(key)));
            rest.is_empty() || tables.write(&kind, rest).await
        })
    }
}
