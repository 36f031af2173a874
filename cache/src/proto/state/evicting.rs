//! What a cache drops on this node alone: beyond its bound, or because nobody uses it.
//!
//! Entries go once all other replicas have them, and are noted as missing.

use std::sync::Arc;
use std::time::Duration;

use super::{Outbox, State};
use crate::proto::bound::Limit;
use crate::proto::content::Changed;
use crate::proto::entry::{Dot, Entry};
use crate::proto::idle::Sweep;
use crate::proto::table;
use crate::proto::unsent::{UNSENT_BYTES, Unsent};

/// Entries that begin to count towards a bound at once. Count: some 2 ms if all of them go.
const COUNTED_AT_ONCE: usize = 512;

/// What is about to go, and how far the search for it has come.
#[derive(Debug, Default)]
pub(super) struct Eviction {
    unsent: Unsent,
    /// Whether more entries have to go for others than have gone so far.
    is_evicting: bool,
    uncounted: Option<Uncounted>,
    sweep: Sweep,
}

/// The entries that were there before the cache had a bound, and do not count towards it yet.
#[derive(Debug)]
struct Uncounted {
    /// The hash from which on they were not looked at; `None` once all were.
    next: Option<u64>,
    /// Hashes before that.
    hashes: Vec<u64>,
}

impl State {
    /// Bounds the cache on this node. Beyond it, entries go here that are seldom read, and stay elsewhere.
    pub fn limit(&mut self, limit: Limit, outbox: &mut Outbox) {
        if self.table().bound().is_none() {
            self.known.is_bounded = true;
            self.table().limit(limit);
            self.eviction.uncounted = Some(Uncounted { next: Some(0), hashes: Vec::new() });
            self.count_some(outbox);
        }
    }

    /// Drops what is due.
    pub(super) fn go_on_evicting(&mut self, now: Duration, outbox: &mut Outbox) {
        self.sweep(now, outbox);
        self.count_some(outbox);
        if self.eviction.is_evicting {
            self.evict(outbox);
        }
    }

    /// When [`State::go_on_evicting`] has something to do next.
    pub(super) fn next_eviction(&self) -> Option<Duration> {
        let Eviction { is_evicting, uncounted, sweep, .. } = &self.eviction;
        let drops = (uncounted.is_some() || *is_evicting).then_some(Duration::ZERO);
        drops.or_else(|| self.table().idle().map(|_| sweep.next))
    }

    /// Has some more entries count towards the bound. The cache can be used before the others do.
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

    /// Has entries go here that nobody has used on this node for so long. They stay elsewhere.
    pub fn limit_idle(&mut self, now: Duration, longest: Duration) {
        self.known.is_bounded = true;
        self.table().limit_idle(now, longest);
    }

    /// Drops some of the entries that have to go for others, once all replicas have them.
    pub(super) fn evict(&mut self, outbox: &mut Outbox) {
        let table = Arc::clone(self.table());
        let Some(bound) = table.bound() else { return };
        let most =
            (self.sizes.log_min, bound.bytes().map_or(UNSENT_BYTES, |it| it.min(UNSENT_BYTES)));
        let at_once = self.sizes.gone_max;
        let evicted = bound.take_evicted(at_once);
        self.eviction.is_evicting = evicted.len() == at_once;
        // Some were written again meanwhile, and stay.
        for hash in evicted.into_iter().filter(|hash| !bound.has(*hash)) {
            self.drop_once_sent(hash, outbox);
        }
        for _ in 0..at_once {
            let replicas = &self.known.replicas;
            let floor = |place| replicas.get(place).map_or(u64::MAX, |replica| replica.log.floor);
            match self.eviction.unsent.take(floor, most) {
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

    /// A write of the keys with a hash that some replica lacks, as far as operations are kept for it.
    fn unsent_write(&self, hash: u64) -> Option<Entry> {
        let current = self.table().find(hash, |entry| table::hash(entry.key()) == hash);
        let others = self.content.others_in(hash, hash).map(|(_, write)| write.clone());
        let is_unsent = |write: &Entry| {
            let Dot { replica, number } = write.dot();
            self.known.replicas.get(replica).is_some_and(|it| number > it.log.floor)
        };
        current.into_iter().chain(others).find(is_unsent)
    }

    /// Drops the entries that nobody uses.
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

    /// Drops the entries of keys with a hash, on this replica alone. Counters stay: their replicas count on.
    fn drop_here(&mut self, hash: u64, outbox: &mut Outbox) {
        if self.content.others_in(hash, hash).any(|(_, write)| write.is_share()) {
            return;
        }
        let (read, others) = self.content.evict(hash);
        for write in read.iter().chain(&others).filter(|write| !write.is_sum()) {
            self.known.missing.add(hash, write.dot());
        }
        for entry in read {
            self.report(Some(Changed { before: Some(entry), after: None }), outbox);
        }
    }
}
