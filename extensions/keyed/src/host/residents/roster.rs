//! The roster: the cache in which the hosts of a kind share its residents and their arguments.

use std::ops::Bound;
use std::time::Duration;

use serde::de::DeserializeOwned;
use starlings_cache::{Cache, CacheEntry, CacheError};
use starlings_registry::Key;
use starlings_replication::internal::proto::batch::encode;
use starlings_runtime::Node;
use starlings_runtime::internal::hosting::Encoded;
use starlings_runtime::internal::services::{NodeForServices, outlasts};
use tokio::time::Instant;

use crate::checkpoint::report_failure;
use crate::host::confirming::{CONFIRM_MAX, confirm_on_hosts};
use crate::host::keeping::{TOMBSTONE_PREFIX, tombstone};
use crate::proto::Shard;
use crate::proto::resident::wire::{self, Start, StopEntry, Stored, Tombstone, checkpoint_key};
use crate::proto::resident::{ALL_HOSTS_WAIT, Checkpoints, Origin, Reach, Record};
use crate::proto::side::{Rank, Side};
use crate::service::Keying;

const _: () = assert!(outlasts(CONFIRM_MAX, ALL_HOSTS_WAIT));

/// How long a stop also ends the starts that its host had not received. It is the time for which a release is remembered.
const TOMBSTONE_TTL: Duration = Duration::from_secs(600);

#[derive(Clone)]
pub(in crate::host) struct Roster {
    cache: Cache,
    service: Keying,
    kind: Key,
}

/// The cache entries of an id's checkpoints.
#[derive(Default)]
pub(super) struct Entries(Vec<CacheEntry>);

impl Entries {
    pub(super) fn read(&self) -> Checkpoints<'_> {
        Checkpoints::read(self.0.iter().map(|entry| (entry.key(), entry.bytes())))
    }
}

impl Roster {
    pub(in crate::host) const fn new(cache: Cache, service: Keying, kind: Key) -> Self {
        Self { cache, service, kind }
    }

    pub(super) fn node(&self) -> &Node {
        self.service.node()
    }

    /// Waits until this node has the entries of the connected hosts.
    pub(super) async fn load(&self) {
        self.cache.ready().await;
    }

    pub(super) fn record(&self, id: &str) -> Record {
        // The finish is removed after the entry, so it is read first.
        let finish = self.read(&wire::finish_key(id));
        Record { start: self.read(id.as_bytes()), tombstone: self.tombstone(id), finish }
    }

    pub(super) fn read<T: DeserializeOwned>(&self, key: &[u8]) -> Option<T> {
        wire::read(self.cache.entry(key)?.bytes())
    }

    /// Returns up to `limit` of the ids that follow `after`, in order.
    pub(super) fn ids_after(&self, after: &str, limit: usize) -> Vec<String> {
        let range = (Bound::Excluded(after.as_bytes()), Bound::Excluded(TOMBSTONE_PREFIX));
        let entries = self.cache.range(range);
        let ids = entries.iter().filter_map(|entry| str::from_utf8(entry.key()).ok());
        ids.filter(|id| self.record(id).run().is_some()).take(limit).map(str::to_owned).collect()
    }

    pub(super) fn insert(&self, id: &str, start: Start, args: &Encoded) -> Result<(), CacheError> {
        self.cache.put_bytes(id.as_bytes(), &encode(&(start, args)), None)
    }

    pub(super) fn remove(&self, id: &str) {
        self.cache.remove(id);
        self.remove_finish(id);
        for entry in self.checkpoints(id).0 {
            self.cache.remove_bytes(entry.key());
        }
    }

    pub(super) fn checkpoints(&self, id: &str) -> Entries {
        Entries(self.cache.prefix(&checkpoint_key(id, None)))
    }

    /// Returns `false` if the cache refuses the checkpoint.
    pub(super) fn put_checkpoint(&self, id: &str, origin: Origin, state: &Encoded) -> bool {
        let entry = Stored::encode(origin.run, self.node().instance(), state);
        let outcome = self.cache.put_bytes(&checkpoint_key(id, Some(origin.rank)), &entry, None);
        if let Err(error) = &outcome
            && !self.node().is_closing()
        {
            report_failure(self.node(), self.kind.as_str(), Some(id), error);
        }
        outcome.is_ok()
    }

    pub(super) fn remove_checkpoint(&self, id: &str, rank: Rank) {
        self.cache.remove_bytes(&checkpoint_key(id, Some(rank)));
    }

    pub(super) fn finish(&self, id: &str, finish: Origin) {
        if self.cache.put_bytes(&wire::finish_key(id), &encode(&finish), None).is_err() {
            self.remove(id);
        }
    }

    pub(super) fn remove_finish(&self, id: &str) {
        // This is called for each change of a live run, and a read takes no lock.
        let key = wire::finish_key(id);
        if self.cache.entry(&key).is_some() {
            self.cache.remove_bytes(&key);
        }

        if let Some(StopEntry::CopyOfFinish { last_stop }) = self.stop_entry(id) {
            self.cache.remove_bytes(&tombstone(id));
            if let Some(last_stop) = last_stop {
                self.put_tombstone(id, last_stop);
            }
        }
    }

    pub(super) fn side(&self) -> Option<Side> {
        self.service.read(|state| state.side(&self.kind))
    }

    pub(super) fn fault(&self) -> Option<u64> {
        self.side()?.fault(self.service.now())
    }

    /// Whether a finish that has had this reach is decided, although a second instance may be changing.
    pub(super) fn decides_finish(&self, reach: Reach) -> bool {
        let is_contested = self.side().is_none_or(|side| side.is_contested(self.service.now()));
        let may_have_rival = reach != Reach::AllHosts || self.fault().is_some();
        may_have_rival && reach.is_majority(self.count_hosts()) && !is_contested
    }

    /// Whether this host has lost a shard in a conflict.
    pub(super) fn has_lost(&self, shard: Shard) -> bool {
        self.service.read(|state| state.has_lost(&self.kind, shard))
    }

    pub(super) fn stop(&self, id: &str, stop: Tombstone) {
        self.put_tombstone(id, stop);
        self.remove(id);
    }

    /// Waits until the other hosts have this node's changes.
    pub(super) async fn confirm(&self) -> Reach {
        let began = Instant::now();
        let hosts_needed = || Reach::hosts_needed(self.count_hosts(), began.elapsed());
        let reached = confirm_on_hosts(&self.cache, &self.service, &self.kind, hosts_needed).await;
        Reach::of(reached, self.count_hosts())
    }

    pub(super) fn count_hosts(&self) -> usize {
        let hosts = self.service.read(|state| state.hosts(&self.kind));
        1 + hosts.iter().filter(|host| !host.is_local()).count()
    }

    fn put_tombstone(&self, id: &str, stop: Tombstone) {
        // A cache that is too full for the tombstone must still let residents be stopped.
        let _ = self.cache.put_bytes(&tombstone(id), &encode(&stop), Some(TOMBSTONE_TTL));
    }

    fn tombstone(&self, id: &str) -> Option<Tombstone> {
        self.stop_entry(id)?.last_stop()
    }

    fn stop_entry(&self, id: &str) -> Option<StopEntry> {
        StopEntry::read(self.cache.entry(&tombstone(id))?.bytes())
    }
}
