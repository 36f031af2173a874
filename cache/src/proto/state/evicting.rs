//! Eviction: dropping entries on this node only, because of the size limit or the idle limit.
//!
//! An entry is evicted once all other replicas have it, and is then recorded as missing.

use std::sync::Arc;
use std::time::Duration;

use super::{Outbox, State};
use crate::proto::bound::Limit;
use crate::proto::content::Changed;
use crate::proto::entry::{Dot, Entry};
use crate::proto::idle::Sweep;
use crate::proto::table;
use crate::proto::unsent::{UNSENT_BYTES, Unsent};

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

impl State {
    /// Sets the size limit on this node. Beyond it, rarely read entries are evicted here, and stay on other nodes.
    pub fn limit(&mut self, limit: Limit, outbox: &mut Outbox) {
        if self.table().bound().is_none() {
            self.context.is_bounded = true;
            self.table().limit(limit);
            self.eviction.uncounted = Some(Uncounted { next: Some(0), hashes: Vec::new() });
            self.count_some(outbox);
        }
    }

    /// Does the next step of eviction.
    pub(super) fn continue_evicting(&mut self, now: Duration, outbox: &mut Outbox) {
        self.sweep(now, outbox);
        self.count_some(outbox);
        if self.eviction.is_evicting {
            self.evict(outbox);
        }
    }

    /// When [`State::continue_evicting`] has something to do next.
    pub(super) fn next_eviction(&self) -> Option<Duration> {
        let Eviction { is_evicting, uncounted, sweep, .. } = &self.eviction;
        let drops = (uncounted.is_some() || *is_evicting).then_some(Duration::ZERO);
        drops.or_else(|| self.table().idle().map(|_| sweep.next))
    }

    /// Counts the next batch of existing entries towards the size limit. The cache can be used between batches.
    fn count_some(&mut self, outbox: &mut Outbox) {
        let Some(Uncounted { mut next, mut hashes }) = self.eviction.uncounted.take() else {
            return;
        };
        while let Some(first) = next.filter(|_| hashes.len() < COUNTED_AT_ONCE) {
            next = self.table().some_from(first, |hash, _| hashes.push(hash)).checked_add(1);
        }
        for hash in hashes.split_off(hashes.len().saturating_sub(COUNTED_AT_ONCE)) {
            self.table().count(hash);
        }
        if next.is_some() || !hashes.is_empty() {
            self.eviction.uncounted = Some(Uncounted { next, hashes });
        }
        self.evict(outbox);
    }

    /// Sets the idle limit. Entries that are unused on this node for `longest` are evicted here, and stay on other nodes.
    pub fn limit_idle(&mut self, now: Duration, longest: Duration) {
        self.context.is_bounded = true;
        self.table().limit_idle(now, longest);
    }

    /// Drops a batch of the entries that the policy has evicted, once all replicas have them.
    pub(super) fn evict(&mut self, outbox: &mut Outbox) {
        let table = Arc::clone(self.table());
        let Some(bound) = table.bound() else { return };
        let len_max = self.sizes.log_min;
        let bytes_max = bound.bytes().map_or(UNSENT_BYTES, |bytes| bytes.min(UNSENT_BYTES));
        let at_once = self.sizes.gone_max;
        let evicted = bound.take_evicted(at_once);
        self.eviction.is_evicting = evicted.len() == at_once;
        // Keys that were written again in the meantime are kept.
        for hash in evicted.into_iter().filter(|hash| !bound.has(*hash)) {
            self.drop_once_sent(hash, outbox);
        }
        for _ in 0..at_once {
            let replicas = &self.context.replicas;
            let floor = |place| replicas.get(place).map_or(u64::MAX, |replica| replica.log.floor);
            match self.eviction.unsent.take(floor, len_max, bytes_max) {
                Some((hash, _)) if bound.has(hash) => {}
                Some((hash, true)) => self.drop_here(hash, outbox),
                Some((hash, false)) => self.drop_once_sent(hash, outbox),
                None => return,
            }
        }
        self.eviction.is_evicting = true;
    }

    fn drop_once_sent(&mut self, hash: u64, outbox: &mut Outbox) {
        match self.unsent_write(hash) {
            Some(write) => {
                let bytes = write.key().len() + write.value().len();
                self.eviction.unsent.add(hash, write.dot(), bytes);
            }
            None => self.drop_here(hash, outbox),
        }
    }

    /// Finds a write of the keys with a hash whose operation is still in the log, because some replica lacks it.
    fn unsent_write(&self, hash: u64) -> Option<Entry> {
        let current = self.table().find(hash, |entry| table::hash(entry.key()) == hash);
        let others = self.content.others_in(hash, hash).map(|(_, write)| write.clone());
        let is_unsent = |write: &Entry| {
            let Dot { replica, number } = write.dot();
            self.context.replicas.get(replica).is_some_and(|it| number > it.log.floor)
        };
        current.into_iter().chain(others).find(is_unsent)
    }

    /// Evicts idle entries.
    fn sweep(&mut self, now: Duration, outbox: &mut Outbox) {
        let table = Arc::clone(self.table());
        let Some(idle) = table.idle().filter(|_| self.eviction.sweep.next <= now) else { return };
        for part in idle.sweep(now, table.len(), &mut self.eviction.sweep) {
            for hash in table.unused_in(part) {
                if self.unsent_write(hash).is_none() {
                    self.drop_here(hash, outbox);
                }
            }
        }
    }

    /// Drops the entries of the keys with a hash, on this replica only. Counters are kept, because replicas keep adding
    /// to them.
    fn drop_here(&mut self, hash: u64, outbox: &mut Outbox) {
        if self.content.others_in(hash, hash).any(|(_, write)| write.is_share()) {
            return;
        }
        let (read, others) = self.content.evict(hash);
        for write in read.iter().chain(&others).filter(|write| !write.is_sum()) {
            self.context.missing.add(hash, write.dot());
        }
        for entry in read {
            self.report(Some(Changed { before: Some(entry), after: None }), outbox);
        }
    }
}
