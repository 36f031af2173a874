//! The records of kept keys on a host whose node has no replica of the tables.
//!
//! Only the host of a shard writes its records. So the host fetches them after it has opened the shard, and then applies
//! its own commits to that copy. A fetch never overlaps a write of this host, so it cannot bring a released key back.
//! During a partition a shard has two hosts, so the records are also fetched again whenever a node connects.

use starlings_runtime::internal::durable::{KeptChange, KeptRecords};
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::STORAGE_ERROR_PAUSE;
use starlings_runtime::{AnyPid, Cx, Node};
use tokio::time::sleep;

use crate::host::{Host, Stage};
use crate::proto::Shard;

#[derive(Default)]
pub(super) struct Fetched {
    by_shard: OrdMap<Shard, KeptRecords>,
    /// The shards that need no new fetch: one has succeeded or is in flight, and no node has connected since it began.
    up_to_date: OrdSet<Shard>,
    /// Set while a fetch is in flight: the shards that have been open since it began.
    in_flight: Option<OrdSet<Shard>>,
}

/// The result of a fetch: `None` if it failed.
#[derive(Debug)]
pub(in crate::host) struct RecordsFetched(Option<KeptRecords>);

impl Fetched {
    /// Applies a committed change to the copy.
    pub(super) fn note_commit(&mut self, shard: Shard, key: &str, change: KeptChange, node: &Node) {
        let Some(KeptRecords { by_key, .. }) = self.by_shard.get_mut(&shard) else { return };
        if let Some(record) = change.apply_to(by_key.remove(key), node) {
            by_key.insert(key.to_owned(), record);
        }
    }
}

impl Host {
    /// Starts the kept keys of a shard that this host has just opened. Another host may have changed their records.
    pub(in crate::host) fn on_shard_opened(&mut self, shard: Shard, cx: &Cx<Self>) {
        let Fetched { by_shard, up_to_date, in_flight } = &mut self.keeping.fetched;
        by_shard.remove(&shard);
        up_to_date.remove(&shard);
        if let Some(in_flight) = in_flight {
            in_flight.remove(&shard);
        }
        self.refresh_kept_of(shard, cx);
        self.sync_records(cx);
    }

    /// The old copy is used until the new one has arrived.
    pub(in crate::host) fn fetch_records_again(&mut self, cx: &Cx<Self>) {
        self.keeping.fetched.up_to_date.clear();
        self.sync_records(cx);
    }

    /// The fetched records of a key's shard. Returns `None` if the node has a replica, or the shard is not open.
    pub(super) fn fetched_records(&self, key: &str) -> Option<&KeptRecords> {
        let records = self.keeping.fetched.by_shard.get(&self.open_shard_of(key)?)?;
        self.lacks_replica().then_some(records)
    }

    pub(super) fn awaits_fetch(&self, key: &str) -> bool {
        self.lacks_replica() && self.fetched_records(key).is_none()
    }

    pub(super) fn lacks_replica(&self) -> bool {
        self.keeping.store.as_ref().is_some_and(|store| store.lacks_replica())
    }

    pub(super) fn fetched_mark(&self, key: &str) -> Option<&[u8]> {
        self.fetched_records(key).map(|records| &*records.mark)
    }

    /// Starts a fetch if an open shard lacks current records. Returns whether a fetch is in flight.
    pub(super) fn fetch_missing_records(&mut self, cx: &Cx<Self>) -> bool {
        let Fetched { by_shard, up_to_date, in_flight } = &mut self.keeping.fetched;
        if in_flight.is_some() {
            return true;
        }
        let Some(store) = self.keeping.store.as_ref().filter(|it| it.lacks_replica()) else {
            by_shard.clear();
            up_to_date.clear();
            return false;
        };
        let is_open = |shard: &Shard| self.table.stage(*shard) == Stage::Open;
        by_shard.retain(|shard, _| is_open(shard));
        let open = (0..self.rules.shape.slots).filter(is_open);
        let missing: OrdSet<_> = open.filter(|shard| up_to_date.insert(*shard)).collect();
        if missing.is_empty() {
            return false;
        }
        *in_flight = Some(missing);
        let fetching = store.fetch(self.kind.as_str());
        let node = cx.node().clone();
        let host = AnyPid::from(cx.pid());
        cx.task(async move {
            let records = fetching.await;
            if records.is_none() {
                sleep(STORAGE_ERROR_PAUSE).await;
            }
            node.notify(&host, RecordsFetched(records));
        });
        true
    }

    pub(in crate::host) fn on_records_fetched(&mut self, fetched: RecordsFetched, cx: &Cx<Self>) {
        let shards = self.keeping.fetched.in_flight.clone().unwrap_or_default();
        if let RecordsFetched(Some(KeptRecords { mark, by_key })) = fetched {
            let empty = KeptRecords { mark, by_key: Default::default() };
            self.keeping.fetched.by_shard.extend(shards.iter().map(|it| (*it, empty.clone())));
            for (key, change) in by_key {
                let shard = self.shard_of(&key);
                let records = self.keeping.fetched.by_shard.get_mut(&shard);
                if let Some(records) = records.filter(|_| shards.contains(&shard)) {
                    self.table.set_kept(shard, &key, true);
                    records.by_key.insert(key, change);
                }
            }
            // Released keys were marked as kept above only so that this visits them. It corrects their flags.
            for shard in shards {
                self.refresh_kept_of(shard, cx);
            }
        } else {
            self.keeping.fetched.up_to_date.retain(|shard| !shards.contains(shard));
        }
        self.keeping.fetched.in_flight = None;
        // A waiting write goes before the next fetch, so that frequent or failing fetches cannot starve it.
        self.write_records(cx);
        self.sync_records(cx);
    }
}
