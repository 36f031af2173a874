//! The keys whose actors always run.
//!
//! A key is kept if it is in a cache that the hosts of the kind share, or in the tables' record. The cache needs no quorum,
//! and the record survives a restart of all nodes. Only the host of a key's shard writes to the record, one batch at a
//! time, so its writes are ordered.

use std::collections::BTreeMap;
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
    is_writing: bool,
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
pub(super) struct RecordsWritten;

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
        Self { cache, store, unwritten: BTreeMap::new(), is_writing: false }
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
        self.refresh_kept(key, cx);
        let must_record = if is_kept { self.may_record() } else { self.may_be_recorded(key) };
        let recorded = must_record.then(|| {
            let (waiter, recorded) = oneshot::channel();
            self.queue_record(key, is_kept).waiters.push(waiter);
            recorded
        });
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
        let is_kept = self.keeping.cache.contains(key) || self.is_recorded(key);
        self.table.set_kept(self.shard_of(key), key, is_kept);
        if let Some(shard) = self.open_shard_of(key).filter(|_| is_kept) {
            self.continue_key(shard, key, cx);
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
        self.refresh_kept(key, cx);
        // The shard's previous host has released the key, and may not have reached the tables.
        if self.open_shard_of(key).is_some()
            && !self.keeping.cache.contains(key)
            && self.is_recorded(key)
        {
            self.queue_record(key, false);
            self.write_records(cx);
        }
    }

    /// Records the keys of an open shard that were kept while that was not possible.
    pub(super) fn record_missing(&mut self, shard: Shard, cx: &Cx<Self>) {
        if self.table.kept_len(shard) > 0 && self.may_record() {
            for key in self.table.kept(shard) {
                if self.keeping.cache.contains(&*key) && !self.is_recorded(&key) {
                    self.queue_record(&key, true);
                }
            }
            self.write_records(cx);
        }
    }

    pub(super) fn on_records_written(&mut self, cx: &Cx<Self>) {
        self.keeping.is_writing = false;
        self.write_records(cx);
    }

    fn is_recorded(&self, key: &str) -> bool {
        self.keeping.store.as_ref().is_some_and(|store| store.contains(self.kind.as_str(), key))
    }

    /// `keep` does not wait for a quorum. Nor does it record a key that a host of an earlier release might release, because
    /// that host would leave the record in place.
    fn may_record(&self) -> bool {
        self.keeping.store.as_ref().is_some_and(|store| store.is_writable())
            && !self.service.read(|state| state.names().has_earlier_peers())
    }

    fn may_be_recorded(&self, key: &str) -> bool {
        let Keeping { store, is_writing, .. } = &self.keeping;
        *is_writing || self.is_recorded(key) || store.as_ref().is_some_and(|it| it.is_writable())
    }

    fn queue_record(&mut self, key: &str, is_kept: bool) -> &mut Change {
        let change = self.keeping.unwritten.entry(key.into()).or_default();
        change.is_kept = is_kept;
        change.waiters.retain(|waiter| !waiter.is_closed());
        change
    }

    /// Writes the next batch, unless one is in flight.
    fn write_records(&mut self, cx: &Cx<Self>) {
        let Keeping { store: Some(store), unwritten, is_writing, .. } = &mut self.keeping else {
            return;
        };
        if unwritten.is_empty() || std::mem::replace(is_writing, true) {
            return;
        }
        let (mut batch, mut waiters) = (BTreeMap::new(), Vec::new());
        for (key, change) in std::iter::from_fn(|| unwritten.pop_first()).take(BATCH_MAX) {
            batch.insert(key, change.is_kept);
            waiters.extend(change.waiters);
        }
        let written = store.write(self.kind.as_str(), batch);
        let (node, host) = (cx.node().clone(), AnyPid::from(cx.pid()));
        cx.task(async move {
            if written.await {
                waiters.into_iter().for_each(|waiter| _ = waiter.send(()));
            }
            node.notify(&host, RecordsWritten);
        });
    }
}
