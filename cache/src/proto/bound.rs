//! Which entries a bounded cache keeps: those that are read again and again. Nobody else is told of an eviction.

mod policy;

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use super::entry::Entry;
use super::table::{PARTS, part_of};
use policy::Policy;

/// What an entry takes beside its key and its value, as it counts towards a bound by bytes.
pub(super) const ENTRY_BYTES: usize = 64;

/// Most that a cache may hold on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Limit {
    /// So many entries.
    Entries(u64),
    /// So many bytes of keys and values, and 64 for each entry.
    Bytes(u64),
}

/// The bound of a table.
#[derive(Debug)]
pub(super) struct Bound {
    limit: Limit,
    /// Only those who change the table lock it.
    policy: Mutex<Policy>,
    /// Hashes of keys whose entries have to go.
    evicted: Mutex<Vec<u64>>,
    /// By the part of the table: readers of different parts do not slow each other down.
    reads: Vec<Reads>,
}

/// How often keys were found, and how often not.
#[derive(Debug, Default)]
struct Reads {
    hits: AtomicU64,
    misses: AtomicU64,
}

impl Bound {
    pub(super) fn new(limit: Limit) -> Self {
        let (Limit::Entries(capacity) | Limit::Bytes(capacity)) = limit;
        let (policy, evicted) = (Mutex::new(Policy::new(capacity)), Mutex::default());
        Self { limit, policy, evicted, reads: (0..PARTS).map(|_| Reads::default()).collect() }
    }

    /// Most bytes, if it bounds them.
    pub(super) fn bytes(&self) -> Option<usize> {
        match self.limit {
            Limit::Entries(_) => None,
            Limit::Bytes(bytes) => Some(usize::try_from(bytes).unwrap_or(usize::MAX)),
        }
    }

    /// A key was looked up.
    pub(super) fn count(&self, hash: u64, is_found: bool) {
        if let Some(reads) = self.reads.get(part_of(hash)) {
            let count = if is_found { &reads.hits } else { &reads.misses };
            count.fetch_add(1, Relaxed);
        }
    }

    /// An entry was set. Others may have to go for it, or the entry itself if it is larger than the bound. `take_read`
    /// says of the entry with a hash whether it was read since it was asked last.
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

    /// The hashes of some keys whose entries have to go.
    pub(super) fn take_evicted(&self, most: usize) -> Vec<u64> {
        let mut evicted = self.evicted.lock();
        let kept = evicted.len().saturating_sub(most);
        evicted.split_off(kept)
    }

    /// Whether the entries of keys with this hash stay.
    pub(super) fn has(&self, hash: u64) -> bool {
        self.policy.lock().has(hash)
    }

    /// How often a key was found, and how often not.
    pub(super) fn hits(&self) -> (u64, u64) {
        let sum = |count: fn(&Reads) -> &AtomicU64| {
            self.reads.iter().map(|reads| count(reads).load(Relaxed)).sum()
        };
        (sum(|reads| &reads.hits), sum(|reads| &reads.misses))
    }
}

#[cfg(test)]
mod tests;
