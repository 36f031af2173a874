//! The keys whose actors always run.
//!
//! Kept keys are in a cache that the hosts of the kind share, and in the tables' record. The cache needs no quorum, and the
//! record survives a restart of all nodes. Once a key is recorded, its entry in the cache is marked with the version of the
//! tables. A host whose replica has reached that version consults only the table, so an outdated entry cannot undo a release.
//!
//! Only the host of a key's shard records it, one batch at a time, so its writes are ordered. A release that is not yet
//! recorded has a tombstone in the cache, so the shard's next host can complete it. Entries, tombstones and records carry
//! the time of their change, so a release never undoes a later `keep`. A tombstone is removed once it is recorded, so an
//! earlier `keep` from the other side of a partition may survive it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use starlings_cache::{Cache, Confirm, Snapshot};
use starlings_registry::Key;
use starlings_runtime::service::{KeptChange, KeptMark, KeptStore};
use starlings_runtime::{AnyPid, Cx, Reply};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Host, Refusal};
use crate::proto::Shard;

/// How long `keep` and `release` wait for a second node and for the tables. It is less than the timeout of their call.
const CONFIRM_MAX: Duration = Duration::from_secs(4);

/// The pause after a failed write.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The most keys in one transaction.
const BATCH_MAX: usize = 1024;

/// Precedes a key to form the cache key of its tombstone. It is not valid UTF-8, so hosts of 0.1.2 ignore such entries.
const TOMBSTONE_PREFIX: &[u8] = &[0xf8];

pub(super) struct Keeping {
    cache: Cache,
    /// `None` on a node without tables.
    store: Option<Arc<dyn KeptStore>>,
    /// The keys that have a tombstone, by shard.
    released: BTreeMap<Shard, BTreeSet<Arc<str>>>,
    /// The changes that wait for the write in flight.
    unwritten: BTreeMap<Arc<str>, Unwritten>,
    /// The changes in that write.
    in_flight: BTreeMap<Arc<str>, KeptChange>,
}

/// A key's entry in the cache. Its value is the time as 8 bytes, followed by the mark.
#[derive(Clone, Copy)]
struct Entry {
    /// The time of the `keep`. Hosts of 0.1.2 write none.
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
    pub(super) fn new(kind: &Key, cache: Cache, cx: &Cx<Host>) -> Self {
        let store = cx.node().find_extension::<Arc<dyn KeptStore>>().as_deref().cloned();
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
            released: BTreeMap::new(),
            unwritten: BTreeMap::new(),
            in_flight: BTreeMap::new(),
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
        let change = KeptChange { is_kept, at: self.next_time(key, cx) };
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
            let must_record = self.may_be_recorded(key);
            if must_record {
                let _ = self.keeping.cache.put_bytes(&tombstone(key), &time, None);
            }
            self.keeping.cache.remove(key);
            must_record
        };
        let (waiter, recorded) = oneshot::channel();
        let waiter = (must_record && self.may_record()).then_some(waiter);
        if must_record {
            self.queue_record(key, change).waiters.extend(waiter);
        }
        self.refresh_kept(key, cx);
        self.write_records(cx);
        let nodes = self.service.read(|state| state.hosts(&self.kind).len()).min(2);
        let cache = self.keeping.cache.clone();
        cx.task(async move {
            // The answer waits for the tables for a while, but does not depend on them, so that it needs no quorum.
            let until = Instant::now() + CONFIRM_MAX;
            let confirmed = cache.confirm(Confirm::Nodes(nodes), CONFIRM_MAX).await;
            let _ = timeout_at(until, recorded).await;
            reply.send(confirmed.map_err(|_| Refusal::Unconfirmed));
        });
    }

    /// Looks up whether a key is kept, and starts its actor if that is due.
    pub(super) fn refresh_kept(&mut self, key: &str, cx: &Cx<Self>) {
        let pending = self.pending_record(key);
        let tombstone_at = self.refresh_released(key);
        let released_at = tombstone_at.max(pending.filter(|it| !it.is_kept).map(|it| it.at));
        let recorded_at = self.recorded_at(key).filter(|at| Some(*at) > released_at);
        let entry = self.cache_entry(key).filter(|it| it.at.is_none() || it.at > released_at);
        let is_kept = recorded_at.is_some() || entry.is_some_and(|it| it.mark != KeptMark::Reached);
        self.table.set_kept(self.shard_of(key), key, is_kept);
        let Some(shard) = self.open_shard_of(key) else { return };
        if is_kept {
            self.continue_key(shard, key, cx);
        }
        if pending.is_some() {
            return;
        }
        let change = match (entry, tombstone_at) {
            (Some(Entry { at, mark: KeptMark::Unrelated }), _) if self.may_record() => {
                KeptChange { is_kept, at: at.unwrap_or_else(|| self.next_time(key, cx)) }
            }
            // The tables ignore a release that is older than their record. Its tombstone is removed all the same.
            (_, Some(at)) if self.may_be_recorded(key) => KeptChange { is_kept: false, at },
            // After a restart of all nodes, this tells the hosts that have no replica.
            (None, _) => return self.put_mark(key),
            (Some(_), _) => return,
        };
        self.queue_record(key, change);
        self.write_records(cx);
    }

    /// Returns the time of a key's tombstone, and notes whether it has one for the sweeps of its shard.
    fn refresh_released(&mut self, key: &str) -> Option<u64> {
        let released_at = self.tombstone_at(key);
        let shard = self.shard_of(key);
        if released_at.is_some() {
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
        // The host that has released the key may not have reached these tables. If the hosts do not all share the tables,
        // none of them records keys, so any of them may remove the record.
        if !entry.starts_with(TOMBSTONE_PREFIX)
            && !self.keeping.cache.contains(key)
            && let Some(recorded_at) = self.recorded_at(key)
            && (self.open_shard_of(key).is_some() || !self.do_hosts_share_tables())
        {
            let at = self.tombstone_at(key).unwrap_or(recorded_at);
            self.queue_record(key, KeptChange { is_kept: false, at });
            self.write_records(cx);
        }
        self.refresh_kept(key, cx);
    }

    pub(super) fn refresh_kept_of(&mut self, shard: Shard, cx: &Cx<Self>) {
        let released = self.keeping.released.remove(&shard).unwrap_or_default();
        for key in self.table.kept(shard).into_iter().chain(released) {
            self.refresh_kept(&key, cx);
        }
    }

    pub(super) fn on_records_written(&mut self, written: &RecordsWritten, cx: &Cx<Self>) {
        let keys = std::mem::take(&mut self.keeping.in_flight);
        for (key, change) in keys {
            if self.keeping.unwritten.contains_key(&key) {
                continue;
            }
            let entry = self.cache_entry(&key);
            if written.is_committed {
                if self.tombstone_at(&key).is_some_and(|at| at <= change.at) {
                    self.keeping.cache.remove_bytes(&tombstone(&key));
                }
                if change.is_kept && entry.is_some_and(|entry| entry.at <= Some(change.at)) {
                    self.put_mark(&key);
                }
            } else if !change.is_kept
                && !self.do_hosts_share_tables()
                && entry.is_none_or(|entry| entry.mark != KeptMark::Unrelated)
            {
                // A host without tables leaves no tombstone, so nothing else remembers its release.
                self.queue_record(&key, change);
            }
            self.refresh_kept(&key, cx);
        }
        self.write_records(cx);
    }

    /// Writes the entry of a key, if the key is recorded and has not been released since.
    fn put_mark(&self, key: &str) {
        if let Some(at) = self.recorded_at(key).filter(|at| Some(*at) > self.tombstone_at(key))
            && let Some(mark) = self.keeping.store.as_ref().and_then(|store| store.mark())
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
        let mark = self.keeping.store.as_ref().map_or(KeptMark::Unrelated, |it| it.compare(mark));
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

    fn recorded_at(&self, key: &str) -> Option<u64> {
        self.keeping.store.as_ref()?.kept_at(self.kind.as_str(), key)
    }

    /// The time for a new change. It follows all known changes of the key, even those of a host whose clock is ahead.
    fn next_time(&self, key: &str, cx: &Cx<Self>) -> u64 {
        let now = u64::try_from(cx.node().platform().wall_clock().as_nanos()).unwrap_or(u64::MAX);
        let known = [
            self.cache_entry(key).and_then(|entry| entry.at),
            self.tombstone_at(key),
            self.recorded_at(key),
            self.pending_record(key).map(|change| change.at),
        ];
        known.into_iter().flatten().map(|at| at.saturating_add(1)).fold(now, u64::max)
    }

    /// `keep` does not wait for a quorum.
    fn may_record(&self) -> bool {
        self.keeping.store.as_ref().is_some_and(|store| store.is_writable())
            && self.do_hosts_share_tables()
    }

    /// A host without a replica, or of an earlier release, would release a key and leave its record in place.
    fn do_hosts_share_tables(&self) -> bool {
        let hosts = self.service.read(|state| state.hosts(&self.kind));
        self.keeping.store.as_ref().is_some_and(|store| store.is_replicated_on(&hosts))
            && !self.service.read(|state| state.names().has_earlier_peers())
    }

    fn may_be_recorded(&self, key: &str) -> bool {
        self.pending_record(key).is_some()
            || self.recorded_at(key).is_some()
            || self.may_record()
            || self.keeping.store.as_ref().is_some_and(|store| store.awaits_rows())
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

    /// Writes the next batch, unless one is in flight.
    fn write_records(&mut self, cx: &Cx<Self>) {
        let Keeping { store: Some(store), unwritten, in_flight, .. } = &mut self.keeping else {
            return;
        };
        if unwritten.is_empty() || !in_flight.is_empty() {
            return;
        }
        let mut waiters = Vec::new();
        for (key, next) in std::iter::from_fn(|| unwritten.pop_first()).take(BATCH_MAX) {
            in_flight.insert(key, next.change);
            waiters.extend(next.waiters);
        }
        let written = store.write(self.kind.as_str(), in_flight.clone());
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
                sleep(RETRY_PAUSE).await;
            }
            node.notify(&host, RecordsWritten { is_committed });
        });
    }
}

fn tombstone(key: &str) -> Vec<u8> {
    [TOMBSTONE_PREFIX, key.as_bytes()].concat()
}

/// The key that an entry of the cache keeps or releases.
fn key_of_entry(entry: &[u8]) -> Option<&str> {
    str::from_utf8(entry.strip_prefix(TOMBSTONE_PREFIX).unwrap_or(entry)).ok()
}
