//! The keys whose actors always run.
//!
//! Kept keys are in a cache that the hosts of the kind share, and in the tables' record. The cache needs no quorum, and the
//! record survives a restart of all nodes. Once a key is recorded, its entry in the cache is marked with the Raft group. A
//! host with a replica of that group ignores such an entry, so an outdated one cannot undo a release.
//!
//! Only the host of a key's shard records it, one batch at a time, so its writes are ordered.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use starlings_cache::{Cache, Confirm, Snapshot};
use starlings_registry::Key;
use starlings_runtime::{AnyPid, Cx, KeptStore, Reply};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{Host, Refusal};
use crate::proto::Shard;

/// How long `keep` and `release` wait for a second node and for the tables. It is less than the timeout of their call.
const CONFIRM_MAX: Duration = Duration::from_secs(4);

/// The most keys in one transaction.
const BATCH_MAX: usize = 1024;

pub(super) struct Keeping {
    cache: Cache,
    /// `None` on a node without tables.
    store: Option<Arc<dyn KeptStore>>,
    /// The changes that wait for the write in flight.
    unwritten: BTreeMap<Arc<str>, Change>,
    in_flight: BTreeSet<Arc<str>>,
}

#[derive(Default)]
struct Change {
    is_kept: bool,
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
        Self { cache, store, unwritten: BTreeMap::new(), in_flight: BTreeSet::new() }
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
        if !is_kept {
            self.keeping.cache.remove(key);
        } else if !self.has_room_for(self.shard_of(key), key)
            || self.keeping.cache.put(key, &()).is_err()
        {
            return reply.send(Err(Refusal::Full));
        }
        let must_record = if is_kept { self.may_record() } else { self.may_be_recorded(key) };
        let recorded = must_record.then(|| {
            let (waiter, recorded) = oneshot::channel();
            self.queue_record(key, is_kept).waiters.push(waiter);
            recorded
        });
        self.refresh_kept(key, cx);
        self.write_records(cx);
        let nodes = self.service.read(|state| state.hosts(&self.kind).len()).min(2);
        let cache = self.keeping.cache.clone();
        cx.task(async move {
            let confirmed = timeout(CONFIRM_MAX, async {
                cache.confirm(Confirm::Nodes(nodes), CONFIRM_MAX).await.ok()?;
                match recorded {
                    Some(recorded) => recorded.await.ok(),
                    None => Some(()),
                }
            });
            reply.send(confirmed.await.ok().flatten().ok_or(Refusal::Unconfirmed));
        });
    }

    /// Looks up whether a key is kept, and starts its actor if that is due.
    pub(super) fn refresh_kept(&mut self, key: &str, cx: &Cx<Self>) {
        let (is_recorded, is_unmarked) = (self.is_recorded(key), self.is_cached_without_mark(key));
        self.table.set_kept(self.shard_of(key), key, is_recorded || is_unmarked);
        let Some(shard) = self.open_shard_of(key).filter(|_| is_recorded || is_unmarked) else {
            return;
        };
        self.continue_key(shard, key, cx);
        if self.is_being_written(key) {
            return;
        }
        if !is_recorded {
            if self.may_record() {
                self.queue_record(key, true);
                self.write_records(cx);
            }
        } else if let Some(mark) = self.mark()
            && (is_unmarked || !self.keeping.cache.contains(key))
        {
            // After a restart of all nodes, this also tells the hosts that have no replica.
            let _ = self.keeping.cache.put_bytes(key.as_bytes(), &mark, None);
        }
    }

    /// The same for all keys that were kept, and for those in a snapshot of the cache.
    pub(super) fn refresh_all_kept(&mut self, cached: &Snapshot, cx: &Cx<Self>) {
        let known: Vec<_> =
            (0..self.rules.shape.slots).flat_map(|it| self.table.kept(it)).collect();
        let cached = cached.iter().filter_map(|(key, _)| str::from_utf8(key).ok());
        known.iter().map(|key| &**key).chain(cached).for_each(|key| self.refresh_kept(key, cx));
    }

    /// A key was put into the cache or removed from it. The event may be older than a `keep` that was handled since.
    pub(super) fn on_cache_changed(&mut self, key: &str, cx: &Cx<Self>) {
        // The host that has released the key may not have reached these tables. If the hosts do not all share the tables,
        // none of them records keys, so any of them may remove the record.
        if !self.keeping.cache.contains(key)
            && self.is_recorded(key)
            && (self.open_shard_of(key).is_some() || !self.do_hosts_share_tables())
        {
            self.queue_record(key, false);
            self.write_records(cx);
        }
        self.refresh_kept(key, cx);
    }

    pub(super) fn refresh_kept_of(&mut self, shard: Shard, cx: &Cx<Self>) {
        self.table.kept(shard).iter().for_each(|key| self.refresh_kept(key, cx));
    }

    pub(super) fn on_records_written(&mut self, written: &RecordsWritten, cx: &Cx<Self>) {
        let keys = std::mem::take(&mut self.keeping.in_flight);
        // After a failure, the next sweep tries again.
        if written.is_committed {
            keys.iter().for_each(|key| self.refresh_kept(key, cx));
        }
        self.write_records(cx);
    }

    fn mark(&self) -> Option<[u8; 8]> {
        self.keeping.store.as_ref()?.group().map(u64::to_le_bytes)
    }

    fn is_cached_without_mark(&self, key: &str) -> bool {
        let entry = self.keeping.cache.get_bytes(key.as_bytes());
        entry.is_some_and(|value| self.mark().is_none_or(|mark| *value != mark))
    }

    fn is_being_written(&self, key: &str) -> bool {
        self.keeping.unwritten.contains_key(key) || self.keeping.in_flight.contains(key)
    }

    fn is_recorded(&self, key: &str) -> bool {
        self.keeping.store.as_ref().is_some_and(|store| store.contains(self.kind.as_str(), key))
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
        self.is_being_written(key)
            || self.is_recorded(key)
            || self.may_record()
            || self.keeping.store.as_ref().is_some_and(|store| store.awaits_rows())
    }

    fn queue_record(&mut self, key: &str, is_kept: bool) -> &mut Change {
        let change = self.keeping.unwritten.entry(key.into()).or_default();
        change.is_kept = is_kept;
        change.waiters.retain(|waiter| !waiter.is_closed());
        change
    }

    /// Writes the next batch, unless one is in flight.
    fn write_records(&mut self, cx: &Cx<Self>) {
        let Keeping { store: Some(store), unwritten, in_flight, .. } = &mut self.keeping else {
            return;
        };
        if unwritten.is_empty() || !in_flight.is_empty() {
            return;
        }
        let (mut batch, mut waiters) = (BTreeMap::new(), Vec::new());
        for (key, change) in std::iter::from_fn(|| unwritten.pop_first()).take(BATCH_MAX) {
            in_flight.insert(Arc::clone(&key));
            batch.insert(key, change.is_kept);
            waiters.extend(change.waiters);
        }
        let written = store.write(self.kind.as_str(), batch);
        let (node, host) = (cx.node().clone(), AnyPid::from(cx.pid()));
        cx.task(async move {
            let is_committed = written.await;
            if is_committed {
                waiters.into_iter().for_each(|waiter| _ = waiter.send(()));
            }
            node.notify(&host, RecordsWritten { is_committed });
        });
    }
}
