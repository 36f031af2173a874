//! The keys whose actors always run.
//!
//! Kept keys are in a cache that the hosts of the kind share, and in the tables' record. The cache needs no quorum, and the
//! record survives a restart of all nodes. Once a key is recorded, its entry in the cache is marked with the version of the
//! tables. A host whose replica has reached that version consults only the table, so an outdated entry cannot undo a release.
//! A host without a replica [fetches](fetched) the records of its shards instead, and so does a host with a database.
//!
//! Only the host of a key's shard records it, one batch at a time, so its writes are ordered. A release leaves a tombstone in
//! the cache, which the shard's next host uses to complete the release and to choose later times. Entries, tombstones and
//! records carry the time of their change, and the latest one wins. The tombstone and the record of a release stay for ten
//! minutes, so that a delayed write of an earlier `keep` cannot undo it.
//!
//! The periodic sweep records the keys that were skipped while the tables had no leader. After a restart of all nodes, a
//! kept actor whose host has no tables starts only with its next message.

mod fetched;

use std::sync::Arc;

use starlings_cache::{Cache, Snapshot};
use starlings_registry::Key;
use starlings_runtime::internal::durable::{KeptChange, KeptMark, KeptStore};
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::STORAGE_ERROR_PAUSE;
use starlings_runtime::{AnyPid, Cx, Reply, SpawnError};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::Host;
use super::confirming::{CONFIRM_MAX, confirm_on_hosts};
use crate::proto::life::Event;
use crate::proto::resident::wire::id_of;
use crate::proto::{Failure, Refusal, Shard};
use fetched::Fetched;
pub(super) use fetched::RecordsFetched;

/// The most keys in one transaction.
const BATCH_MAX: usize = 1024;

/// Precedes a key to form the cache key of its tombstone. It is not valid UTF-8, so no key of an actor begins with it.
pub(super) const TOMBSTONE_PREFIX: &[u8] = &[0xf8];

pub(super) struct Keeping {
    cache: Cache,
    /// `None` on a node with neither tables nor a database, and for residents.
    store: Option<Arc<dyn KeptStore>>,
    /// The keys that have a tombstone or a recorded release, by shard.
    released: OrdMap<Shard, OrdSet<Arc<str>>>,
    /// The changes that wait for the write in flight.
    unwritten: OrdMap<Arc<str>, Unwritten>,
    /// The changes in that write.
    in_flight: OrdMap<Arc<str>, KeptChange>,
    fetched: Fetched,
}

/// A key's entry in the cache. Its value is the time as 8 bytes, followed by the mark.
#[derive(Clone, Copy)]
struct Entry {
    /// The time of the `keep`. An entry in the format without a time has none, and can have survived rolling upgrades in the cache.
    at: Option<u64>,
    mark: KeptMark,
}

struct Unwritten {
    change: KeptChange,
    /// Dropped if the write fails.
    waiters: Vec<oneshot::Sender<()>>,
}

/// The records of these keys may have changed.
#[derive(Debug)]
pub(super) struct RecordsChanged(pub(super) Vec<String>);

/// The write in flight has ended.
#[derive(Debug)]
pub(super) struct RecordsWritten {
    is_committed: bool,
}

impl Keeping {
    pub(super) fn new(
        kind: &Key,
        cache: Cache,
        store: Option<Arc<dyn KeptStore>>,
        cx: &Cx<Host>,
    ) -> Self {
        if let Some(store) = &store {
            let host = AnyPid::from(cx.pid());
            store.subscribe(
                kind.as_str(),
                Box::new(move |node, keys| _ = node.notify(&host, RecordsChanged(keys))),
            );
        }
        Self {
            cache,
            store,
            released: OrdMap::new(),
            unwritten: OrdMap::new(),
            in_flight: OrdMap::new(),
            fetched: Fetched::default(),
        }
    }
}

impl Host {
    /// Keeps or releases a key of an open shard.
    pub(super) fn set_kept(
        &mut self,
        key: &str,
        is_kept: bool,
        reply: Reply<Result<(), Refusal>>,
        cx: &Cx<Self>,
    ) {
        if self.residents.is_some() {
            let why = "`keep` and `release` do not apply to residents: use `start` and `stop`";
            let error = SpawnError::BadArguments(why.to_owned());
            return reply.send(Err(Refusal::Start(Failure::new(&error))));
        }
        if self.must_wait_for_record(key) {
            return reply.send(Err(Refusal::Later));
        }
        let change = KeptChange { is_kept, at: self.next_time(key) };
        let time = change.at.to_le_bytes();
        let must_record = if is_kept {
            if !self.has_room_for(self.shard_of(key), key)
                || self.keeping.cache.put_bytes(key.as_bytes(), &time, None).is_err()
            {
                return reply.send(Err(Refusal::Full));
            }
            self.keeping.cache.remove_bytes(&tombstone(key));
            self.may_record() || self.pending_record(key).is_some()
        } else {
            let _ = self.keeping.cache.put_bytes(&tombstone(key), &time, None);
            self.keeping.cache.remove(key);
            self.may_be_recorded(key)
        };
        let (waiter, recorded) = oneshot::channel();
        let waiter = (must_record && self.may_record()).then_some(waiter);
        if must_record {
            self.queue_record(key, change).waiters.extend(waiter);
        }
        self.refresh_kept(key, cx);
        self.sync_records(cx);
        let cache = self.keeping.cache.clone();
        let (service, kind) = (self.service.clone(), self.kind.clone());
        cx.task(async move {
            // The answer waits for the tables for a while, but does not depend on them, so that it needs no quorum.
            let until = Instant::now() + CONFIRM_MAX;
            let hosts_needed = || service.read(|state| state.hosts(&kind).len()).min(2);
            let confirmed = confirm_on_hosts(&cache, &service, &kind, hosts_needed).await;
            let _ = timeout_at(until, recorded).await;
            reply.send(confirmed.map(drop).ok_or(Refusal::Unconfirmed));
        });
    }

    /// Looks up whether a key is kept, and starts its actor if that is due.
    pub(super) fn refresh_kept(&mut self, key: &str, cx: &Cx<Self>) {
        if self.residents.is_some() {
            return self.refresh_resident(key, cx);
        }

        let pending = self.pending_record(key);
        let tombstone_at = self.refresh_released(key);
        let releases = [pending, self.record(key)].into_iter().flatten().filter(|it| !it.is_kept);
        let released_at = releases.map(|it| it.at).max().max(tombstone_at);
        let recorded_at = self.recorded_at(key).filter(|at| Some(*at) > released_at);
        let entry = self.cache_entry(key).filter(|it| it.at.is_none() || it.at > released_at);
        let is_kept = recorded_at.is_some() || entry.is_some_and(|it| it.mark != KeptMark::Reached);
        self.table.set_kept(self.shard_of(key), key, is_kept);
        let Some(shard) = self.open_shard_of(key) else { return };
        if is_kept && !self.is_retiring() {
            self.report(shard, &key.into(), Event::Prompted, cx);
        }
        if pending.is_some() {
            return;
        }
        // The tombstone is removed only once the key's entry has a time, because until then the record may be that of an
        // earlier `keep`.
        if tombstone_at.is_some()
            && recorded_at.is_some()
            && entry.is_some_and(|it| it.at.is_some())
        {
            self.keeping.cache.remove_bytes(&tombstone(key));
        }
        let change = match (entry, tombstone_at) {
            (Some(Entry { at, mark: KeptMark::Unrelated }), _) if self.may_record() => {
                KeptChange { is_kept, at: at.unwrap_or_else(|| self.next_time(key)) }
            }
            (_, Some(at)) if self.lacks_record(key, at) && !self.awaits_fetch(key) => {
                KeptChange { is_kept: false, at }
            }
            // After a restart of all nodes, hosts without tables learn of the key from this cache entry.
            (None, _) => return self.put_mark(key, self.fetched_mark(key)),
            (Some(_), _) => return,
        };
        self.queue_record(key, change);
        self.sync_records(cx);
    }

    /// Returns the time of a key's tombstone, and notes for the sweeps of its shard whether the key was released.
    fn refresh_released(&mut self, key: &str) -> Option<u64> {
        let released_at = self.tombstone_at(key);
        let shard = self.shard_of(key);
        if released_at.is_some() || self.record(key).is_some_and(|it| !it.is_kept) {
            self.keeping.released.entry(shard).or_default().insert(key.into());
        } else if let Some(released) = self.keeping.released.get_mut(&shard) {
            released.remove(key);
        }
        released_at
    }

    /// Refreshes all keys that were kept, and those in a snapshot of the cache.
    pub(super) fn refresh_all_kept(&mut self, cached: &Snapshot, cx: &Cx<Self>) {
        let known: Vec<_> =
            (0..self.rules.shape.slots).flat_map(|it| self.table.kept(it)).collect();
        let cached = cached.iter().filter_map(|(key, _)| key_of_entry(key));
        for key in known.iter().map(|key| &**key).chain(cached) {
            self.refresh_kept(key, cx);
        }
    }

    /// An entry was put into the cache or removed from it. The event may be older than a `keep` that was handled since.
    pub(super) fn on_cache_changed(&mut self, entry: &[u8], cx: &Cx<Self>) {
        let Some(key) = key_of_entry(entry) else { return };
        if self.residents.is_some() {
            return self.refresh_resident(key, cx);
        }

        // The host that has released the key may not have reached these tables. If the hosts may not all share the records,
        // each of them records the release.
        if !entry.starts_with(TOMBSTONE_PREFIX)
            && !self.keeping.cache.contains(key)
            && let Some(at) = self.time_of_removal(key)
            && (self.open_shard_of(key).is_some() || !self.do_hosts_share_tables())
        {
            self.queue_record(key, KeptChange { is_kept: false, at });
            self.sync_records(cx);
        }
        self.refresh_kept(key, cx);
    }

    /// The time with which to record that a key's entry was removed. Returns `None` if this host need not record it.
    fn time_of_removal(&self, key: &str) -> Option<u64> {
        let tombstone_at = self.tombstone_at(key);
        if let Some(recorded_at) = self.recorded_at(key) {
            return tombstone_at.or(Some(recorded_at));
        }
        // Without a replica, this host knows only the records of its own shards.
        tombstone_at.filter(|_| self.lacks_replica() && self.open_shard_of(key).is_none())
    }

    /// Refreshes the kept and released keys of a shard. The caller must then call [`Self::sync_records`].
    pub(super) fn refresh_kept_of(&mut self, shard: Shard, cx: &Cx<Self>) {
        let released = self.keeping.released.remove(&shard).unwrap_or_default();
        for key in self.table.kept(shard).into_iter().chain(released) {
            self.refresh_kept(&key, cx);
            if self.residents.is_none() {
                self.remove_expired_release(&key, cx);
            }
        }
    }

    fn remove_expired_release(&mut self, key: &str, cx: &Cx<Self>) {
        let recorded = self.record(key).filter(|it| it.is_expired(cx.node()));
        let cached = self.tombstone_at(key).map(|at| KeptChange { is_kept: false, at });
        let Some(release) = cached.or(recorded).filter(|it| it.is_expired(cx.node())) else {
            return;
        };
        if self.pending_record(key).is_some() || self.lacks_record(key, release.at) {
            return;
        }
        // An outdated entry would count again without the release.
        if self.cache_entry(key).and_then(|entry| entry.at).is_some_and(|at| at <= release.at) {
            self.keeping.cache.remove(key);
        }
        self.keeping.cache.remove_bytes(&tombstone(key));
        if let Some(recorded) = recorded {
            self.queue_record(key, recorded);
        }
    }

    pub(super) fn on_records_written(&mut self, written: &RecordsWritten, cx: &Cx<Self>) {
        let keys = std::mem::take(&mut self.keeping.in_flight);
        for (key, change) in keys {
            if written.is_committed {
                self.keeping.fetched.note_commit(self.shard_of(&key), &key, change, cx.node());
            }
            if self.keeping.unwritten.contains_key(&key) {
                continue;
            }
            let entry = self.cache_entry(&key);
            if written.is_committed {
                if change.is_kept && entry.is_some_and(|entry| entry.at <= Some(change.at)) {
                    self.put_mark(&key, None);
                }
            } else if !change.is_kept
                && !self.do_hosts_share_tables()
                && entry.is_none_or(|entry| entry.mark != KeptMark::Unrelated)
            {
                // The shard's host may have no tables, so this host must retry the write itself.
                self.queue_record(&key, change);
            }
            self.refresh_kept(&key, cx);
        }
        self.sync_records(cx);
    }

    /// Writes the entry of a key, if the key is recorded and has not been released since. Without a `mark`, uses the store's
    /// current one.
    fn put_mark(&self, key: &str, mark: Option<&[u8]>) {
        let latest = || self.keeping.store.as_ref()?.mark();
        if let Some(at) = self.recorded_at(key).filter(|at| Some(*at) > self.tombstone_at(key))
            && let Some(mark) = mark.map(<[u8]>::to_vec).or_else(latest)
        {
            let value = [&at.to_le_bytes()[..], &mark].concat();
            let _ = self.keeping.cache.put_bytes(key.as_bytes(), &value, None);
        }
    }

    fn cache_entry(&self, key: &str) -> Option<Entry> {
        let value = self.keeping.cache.get_bytes(key.as_bytes())?;
        let Some((time, mark)) = value.split_first_chunk() else {
            return Some(Entry { at: None, mark: KeptMark::Unrelated });
        };
        let compared =
            self.keeping.store.as_ref().map(|it| it.compare(mark, self.fetched_mark(key)));
        let mark = compared.unwrap_or(KeptMark::Unrelated);
        Some(Entry { at: Some(u64::from_le_bytes(*time)), mark })
    }

    fn tombstone_at(&self, key: &str) -> Option<u64> {
        let value = self.keeping.cache.get_bytes(&tombstone(key))?;
        value.first_chunk().copied().map(u64::from_le_bytes)
    }

    /// The latest change that has not been committed.
    fn pending_record(&self, key: &str) -> Option<KeptChange> {
        let unwritten = self.keeping.unwritten.get(key).map(|it| it.change);
        unwritten.or_else(|| self.keeping.in_flight.get(key).copied())
    }

    /// The time of the key's record, if that is a `keep`.
    fn recorded_at(&self, key: &str) -> Option<u64> {
        self.record(key).filter(|it| it.is_kept).map(|it| it.at)
    }

    fn record(&self, key: &str) -> Option<KeptChange> {
        match self.fetched_records(key) {
            Some(records) => records.by_key.get(key).copied(),
            None => self.keeping.store.as_ref()?.record(self.kind.as_str(), key),
        }
    }

    /// The time for a new change. It follows all known changes of the key, even those of a host whose clock is ahead.
    fn next_time(&self, key: &str) -> u64 {
        let known = [
            self.cache_entry(key).and_then(|entry| entry.at),
            self.tombstone_at(key),
            self.record(key).map(|change| change.at),
            self.pending_record(key).map(|change| change.at),
        ];
        known.into_iter().flatten().map(|at| at.saturating_add(1)).fold(self.wall_ns(), u64::max)
    }

    /// Whether this host has yet to receive the key's record, which [`Self::next_time`] needs. Returns `false` if this node
    /// knows no leader; only the clocks then order the changes.
    fn must_wait_for_record(&self, key: &str) -> bool {
        let Some(store) = &self.keeping.store else { return false };
        (self.awaits_fetch(key) || store.awaits_rows()) && store.is_writable()
    }

    /// `keep` does not wait for a quorum.
    fn may_record(&self) -> bool {
        let Some(store) = &self.keeping.store else { return false };
        store.is_writable() && (store.is_database() || self.do_hosts_share_tables())
    }

    /// A host without these tables would release a key and leave its record in place.
    fn do_hosts_share_tables(&self) -> bool {
        let hosts = self.service.read(|state| state.hosts(&self.kind));
        self.keeping.store.as_ref().is_some_and(|store| store.is_shared_with(&hosts))
    }

    /// Whether the release with this time has yet to be recorded.
    fn lacks_record(&self, key: &str, released_at: u64) -> bool {
        let release = KeptChange { is_kept: false, at: released_at };
        self.may_be_recorded(key) && self.record(key).is_none_or(|it| release.is_after(it))
    }

    /// Even without a leader, a write of the shard's previous host may still be committed.
    fn may_be_recorded(&self, key: &str) -> bool {
        self.pending_record(key).is_some()
            || self.recorded_at(key).is_some()
            || self.do_hosts_share_tables()
            || self.keeping.store.as_ref().is_some_and(|store| store.awaits_rows())
            || self.lacks_replica()
    }

    fn queue_record(&mut self, key: &str, change: KeptChange) -> &mut Unwritten {
        let unwritten = self.keeping.unwritten.entry(key.into());
        let unwritten = unwritten.or_insert_with(|| Unwritten { change, waiters: Vec::new() });
        if change.at >= unwritten.change.at {
            unwritten.change = change;
        }
        unwritten.waiters.retain(|waiter| !waiter.is_closed());
        unwritten
    }

    /// Fetches the records that this host lacks, or else writes the next batch. Only one of these is in flight at a time.
    pub(super) fn sync_records(&mut self, cx: &Cx<Self>) {
        if self.keeping.in_flight.is_empty() && !self.fetch_missing_records(cx) {
            self.write_records(cx);
        }
    }

    fn write_records(&mut self, cx: &Cx<Self>) {
        let Keeping { store: Some(store), unwritten, in_flight, .. } = &mut self.keeping else {
            return;
        };
        if unwritten.is_empty() {
            return;
        }
        let mut waiters = Vec::new();
        for (key, next) in std::iter::from_fn(|| unwritten.pop_first()).take(BATCH_MAX) {
            in_flight.insert(key, next.change);
            waiters.extend(next.waiters);
        }
        let written = store.write(self.kind.as_str(), in_flight.clone().into_iter().collect());
        let node = cx.node().clone();
        let host = AnyPid::from(cx.pid());
        cx.task(async move {
            let is_committed = written.await;
            if is_committed {
                for waiter in waiters {
                    _ = waiter.send(());
                }
            } else {
                drop(waiters);
                sleep(STORAGE_ERROR_PAUSE).await;
            }
            node.notify(&host, RecordsWritten { is_committed });
        });
    }
}

pub(super) fn tombstone(key: &str) -> Vec<u8> {
    [TOMBSTONE_PREFIX, key.as_bytes()].concat()
}

/// The key that an entry of the cache keeps or releases.
fn key_of_entry(entry: &[u8]) -> Option<&str> {
    let key = entry.strip_prefix(TOMBSTONE_PREFIX).or_else(|| id_of(entry));
    str::from_utf8(key.unwrap_or(entry)).ok()
}
