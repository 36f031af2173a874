//! Eviction: dropping entries on this node only, because of the size limit or the idle limit.
//!
//! An entry is evicted once the other replicas have it, and is then recorded as missing. `peers/evicting.rs` decides which
//! lost replicas are waited for.

use std::sync::Arc;
use std::time::Duration;

use super::bound::Limit;
use super::entry::{Dot, Entry};
use super::idle::Sweep;
use super::interface::Outbox;
use super::peers::Peers;
use super::store::Store;
use super::table;
use super::unsent::{UNSENT_BYTES, Unsent};

/// The number of existing entries that are added to a new size limit in one step. Evicting all of them takes about 2 ms.
const COUNTED_AT_ONCE: usize = 512;

/// The pending evictions, and the progress of the scans for more.
#[derive(Debug, Default)]
pub(super) struct Eviction {
    unsent: Unsent,
    /// Whether more entries are due for eviction than the last step could drop.
    is_evicting: bool,
    uncounted: Option<Uncounted>,
    sweep: Sweep,
}

/// The entries that existed before the size limit was set, and do not count towards it yet.
#[derive(Debug)]
struct Uncounted {
    /// The hash at which the scan continues, or `None` once it is complete.
    next: Option<u64>,
    /// The hashes that were scanned but not counted yet.
    hashes: Vec<u64>,
}

impl Eviction {
    /// Sets the size limit on this node. Beyond it, rarely read entries are evicted here, and stay on other nodes.
    pub(super) fn limit(
        &mut self,
        limit: Limit,
        store: &mut Store,
        peers: &Peers,
        outbox: &mut Outbox,
    ) {
        if store.table().bound().is_none() {
            store.context_mut().set_bounded();
            store.table().limit(limit);
            self.uncounted = Some(Uncounted { next: Some(0), hashes: Vec::new() });
            self.count_some(store, peers, outbox);
        }
    }

    /// Does the next step of eviction.
    pub(super) fn step(
        &mut self,
        now: Duration,
        store: &mut Store,
        peers: &Peers,
        outbox: &mut Outbox,
    ) {
        self.sweep(now, store, peers, outbox);
        self.count_some(store, peers, outbox);
        if self.is_evicting {
            self.evict(store, peers, outbox);
        }
    }

    /// When [`Eviction::step`] has something to do next.
    pub(super) fn deadline(&self, store: &Store) -> Option<Duration> {
        let Self { is_evicting, uncounted, sweep, .. } = self;
        let drops = (uncounted.is_some() || *is_evicting).then_some(Duration::ZERO);
        drops.or_else(|| store.table().idle().map(|_| sweep.next))
    }

    /// Counts the next batch of existing entries towards the size limit. The cache can be used between batches.
    fn count_some(&mut self, store: &mut Store, peers: &Peers, outbox: &mut Outbox) {
        let Some(Uncounted { mut next, mut hashes }) = self.uncounted.take() else {
            return;
        };
        while let Some(first) = next.filter(|_| hashes.len() < COUNTED_AT_ONCE) {
            next = store.table().some_from(first, |hash, _| hashes.push(hash)).checked_add(1);
        }
        for hash in hashes.split_off(hashes.len().saturating_sub(COUNTED_AT_ONCE)) {
            store.table().count(hash);
        }
        if next.is_some() || !hashes.is_empty() {
            self.uncounted = Some(Uncounted { next, hashes });
        }
        self.evict(store, peers, outbox);
    }

    /// Drops a batch of the entries that the policy has evicted, once the other replicas have them.
    pub(super) fn evict(&mut self, store: &mut Store, peers: &Peers, outbox: &mut Outbox) {
        let table = Arc::clone(store.table());
        let Some(bound) = table.bound() else { return };
        let len_max = store.sizes().log_min;
        let bytes_max = bound.bytes().map_or(UNSENT_BYTES, |bytes| bytes.min(UNSENT_BYTES));
        let at_once = store.sizes().gone_max;
        let evicted = bound.take_evicted(at_once);
        self.is_evicting = evicted.len() == at_once;
        // Keys that were written again in the meantime are kept.
        for hash in evicted.into_iter().filter(|hash| !bound.has(*hash)) {
            self.drop_once_sent(hash, store, peers, outbox);
        }
        for _ in 0..at_once {
            let floor = |local_index| peers.evictable_to(local_index, store);
            match self.unsent.take(floor, len_max, bytes_max) {
                Some((hash, _)) if bound.has(hash) => {}
                Some((hash, true)) => store.evict(hash, outbox),
                Some((hash, false)) => self.drop_once_sent(hash, store, peers, outbox),
                None => return,
            }
        }
        self.is_evicting = true;
    }

    fn drop_once_sent(&mut self, hash: u64, store: &mut Store, peers: &Peers, outbox: &mut Outbox) {
        match unsent_write(store, peers, hash) {
            Some(write) => {
                let bytes = write.key().len() + write.value().len();
                self.unsent.add(hash, write.dot(), bytes);
            }
            None => store.evict(hash, outbox),
        }
    }

    /// Evicts idle entries.
    fn sweep(&mut self, now: Duration, store: &mut Store, peers: &Peers, outbox: &mut Outbox) {
        let table = Arc::clone(store.table());
        let Some(idle) = table.idle().filter(|_| self.sweep.next <= now) else { return };
        for part in idle.sweep(now, table.len(), &mut self.sweep) {
            for hash in table.unused_in(part) {
                if unsent_write(store, peers, hash).is_none() {
                    store.evict(hash, outbox);
                }
            }
        }
    }
}

/// Sets the idle limit. Entries that are unused on this node for `longest` are evicted here, and stay on other nodes.
pub(super) fn limit_idle(now: Duration, longest: Duration, store: &mut Store) {
    store.context_mut().set_bounded();
    store.table().limit_idle(now, longest);
}

/// Finds a write of the keys with a hash that must be kept for another replica.
fn unsent_write(store: &Store, peers: &Peers, hash: u64) -> Option<Entry> {
    let current = store.table().find(hash, |entry| table::hash(entry.key()) == hash);
    let others = store.content().others_in(hash, hash).map(|(_, write)| write.clone());
    let is_unsent = |write: &Entry| {
        let Dot { replica, number } = write.dot();
        number > peers.evictable_to(replica, store)
    };
    current.into_iter().chain(others).find(is_unsent)
}
