//! Chooses the entries that a size-limited cache keeps, favouring those that are read repeatedly. Other replicas are not
//! told of an eviction.
//!
//! Replicated eviction would let the smallest node decide for all. The price is that `get_or_load` on a node with a
//! size limit loads a key that another node may have.
//!
//! `quick_cache` divides its limit among the cores and refuses larger values, and `moka` queues its reads and writes,
//! so the eviction policy is our own.

mod policy;

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use super::entry::Entry;
use super::table::{PARTS, part_of};
use policy::Policy;

/// The overhead in bytes that each entry adds to its key and value when it is counted towards a limit in bytes.
pub(super) const ENTRY_BYTES: usize = 64;

/// The size limit of a cache on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub(crate) enum Limit {
    /// The maximum number of entries.
    Entries(u64),
    /// The maximum number of bytes of keys and values, plus 64 for each entry.
    Bytes(u64),
}

/// The size limit of a table, with its eviction state.
#[derive(Debug)]
pub(super) struct Bound {
    limit: Limit,
    /// Only writers lock the policy.
    policy: Mutex<Policy>,
    /// The hashes of the keys that are due for eviction.
    evicted: Mutex<Vec<u64>>,
    /// One pair of counters for each part of the table, so that readers of different parts do not contend.
    reads: Vec<Reads>,
}

/// The numbers of hits and misses.
#[derive(Debug, Default)]
struct Reads {
    hits: AtomicU64,
    misses: AtomicU64,
}

impl Bound {
    pub(super) fn new(limit: Limit) -> Self {
        let (Limit::Entries(capacity) | Limit::Bytes(capacity)) = limit;
        let policy = Mutex::new(Policy::new(capacity));
        let evicted = Mutex::default();
        Self { limit, policy, evicted, reads: (0..PARTS).map(|_| Reads::default()).collect() }
    }

    /// The limit in bytes, or `None` if the limit is a number of entries.
    pub(super) fn bytes(&self) -> Option<usize> {
        match self.limit {
            Limit::Entries(_) => None,
            Limit::Bytes(bytes) => Some(usize::try_from(bytes).unwrap_or(usize::MAX)),
        }
    }

    /// Counts a lookup as a hit or a miss.
    pub(super) fn count(&self, hash: u64, is_found: bool) {
        if let Some(reads) = self.reads.get(part_of(hash)) {
            let count = if is_found { &reads.hits } else { &reads.misses };
            count.fetch_add(1, Relaxed);
        }
    }

    /// Records that an entry was set. This may mark other entries for eviction, or the entry itself if it is larger than
    /// the limit. `take_read` returns whether the entry with a hash was read since the last call for it.
    pub(super) fn add(&self, hash: u64, entry: &Entry, take_read: impl Fn(u64) -> bool) {
        if entry.is_share() {
            return self.policy.lock().add_fixed(hash);
        }
        let weight = match self.limit {
            Limit::Entries(_) => 1,
            Limit::Bytes(_) => ENTRY_BYTES + entry.key().len() + entry.value().len(),
        };
        let weight = u32::try_from(weight).unwrap_or(u32::MAX);
        let mut evicted = self.policy.lock().add(hash, weight, take_read);
        if !evicted.is_empty() {
            self.evicted.lock().append(&mut evicted);
        }
    }

    pub(super) fn remove(&self, hash: u64) {
        self.policy.lock().remove(hash);
    }

    /// Takes up to `most` hashes of keys that are due for eviction.
    pub(super) fn take_evicted(&self, most: usize) -> Vec<u64> {
        let mut evicted = self.evicted.lock();
        let kept = evicted.len().saturating_sub(most);
        evicted.split_off(kept)
    }

    /// Whether the policy keeps the entries of keys with this hash.
    pub(super) fn has(&self, hash: u64) -> bool {
        self.policy.lock().has(hash)
    }

    /// Returns the numbers of hits and misses.
    pub(super) fn hits(&self) -> (u64, u64) {
        let sum = |count: fn(&Reads) -> &AtomicU64| {
            self.reads.iter().map(|reads| count(reads).load(Relaxed)).sum()
        };
        (sum(|reads| &reads.hits), sum(|reads| &reads.misses))
    }
}

#[cfg(test)]
mod tests;
