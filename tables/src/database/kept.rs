//! The record of the kept keys in a database: one state for each key, of a [reserved kind](kept_kind).
//!
//! A host treats the database like tables of which it has no replica, and fetches the records of its shards. Earlier releases
//! have recorded keys in the tables even on a node with a database. So a fetch also carries the records of the tables over,
//! and a release is written to the tables too if they have a record of its key.

use std::collections::BTreeMap;
use std::sync::Arc;

use starlings_runtime::service::{KeptChange, KeptMark, KeptRecords, KeptStore, OnKeptChanged};
use starlings_runtime::{AnyPid, BoxFuture, Node};

use super::records::{self, kept_kind};
use super::{Database, Purpose};
use crate::kept::{KeptKeys, decode, encode};
use crate::service::Tables;
use crate::store::{DatabaseError, StateKey, StoredState};

/// Says that a key is recorded. It is too short to be a mark of the tables.
const MARK: &[u8] = b"d";

#[derive(Clone)]
pub(super) struct KeptInDatabase {
    pub(super) node: Node,
    pub(super) database: Arc<Database>,
}

impl KeptInDatabase {
    fn in_tables(&self) -> Option<KeptKeys> {
        let tables = self.node.find_extension::<Tables>().filter(|it| it.are_started())?;
        Some(KeptKeys(Tables::clone(&tables)))
    }

    async fn fetch_all(&self, kind: &str) -> Option<KeptRecords> {
        let mut by_key = BTreeMap::new();
        let mut range = records::page_of(&kept_kind(kind), records::PAGE_MAX);
        loop {
            let page = Box::pin(records::next_page(&*self.database.store, &mut range));
            let page = self.database.once(Purpose::Read, page).await.ok()?;
            if page.is_empty() {
                break;
            }
            by_key.extend(page.into_iter().map(|(key, state)| (key, decode(&state.bytes))));
        }
        if let Some(tables) = self.in_tables() {
            let mut later = tables.read_all(kind).await?.by_key;
            later.retain(|key, change| by_key.get(key).is_none_or(|it| change.is_after(*it)));
            by_key.extend(later.clone());
            let later = later.into_iter().map(|(key, change)| (key.into(), change)).collect();
            self.apply(kind, later).await.ok()?;
        }
        Some(KeptRecords { mark: MARK.to_vec(), by_key })
    }

    async fn apply(
        &self,
        kind: &str,
        changes: BTreeMap<Arc<str>, KeptChange>,
    ) -> Result<(), DatabaseError> {
        let (Self { node, database }, kind) = (self, kept_kind(kind));
        let updates = records::run_all(changes, |(key, change)| {
            let key = StateKey { kind: Arc::clone(&kind), key };
            let update = records::update(&*database.store, node, key, move |state| {
                let record = change.apply_to(state.map(|it| decode(&it.bytes)), node);
                record.map(encode).map(|(bytes, form)| StoredState { bytes, form })
            });
            Box::pin(database.once(Purpose::Write, update))
        });
        updates.await
    }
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
        let (this, kind) = (self.clone(), kind.to_owned());
        Box::pin(async move { this.fetch_all(&kind).await })
    }

    fn is_shared_with(&self, _hosts: &[AnyPid]) -> bool {
        false
    }

    fn is_database(&self) -> bool {
        true
    }

    /// A database that has not been tried yet counts as writable, so that an early `keep` waits for its record.
    fn is_writable(&self) -> bool {
        let has_fault = self.database.health.lock().fault().is_some();
        !has_fault && self.in_tables().is_none_or(|it| it.has_rows() || it.is_writable())
    }

    fn write(
        &self,
        kind: &str,
        changes: BTreeMap<Arc<str>, KeptChange>,
    ) -> BoxFuture<'static, bool> {
        let (this, kind) = (self.clone(), kind.to_owned());
        Box::pin(async move {
            let mut releases = changes.clone();
            if this.apply(&kind, changes).await.is_err() {
                return false;
            }
            let Some(tables) = this.in_tables() else { return true };
            releases.retain(|key, change| {
                !change.is_kept && (!tables.has_rows() || tables.record(&kind, key).is_some())
            });
            releases.is_empty() || tables.write(&kind, releases).await
        })
    }
}
