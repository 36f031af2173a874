//! What this replica knows of the writes of all replicas: whether one has been here, and whether it may still come.
//!
//! Invariant: a write that is known is held, or gone for good, or missing. One that is not known is still to come, and
//! may be held already. If it goes before it has come, that is remembered until then.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::entry::{Dot, Share};
use super::missing::Missing;
use super::replicas::Replicas;
use super::seen::{Ahead, Vector, raise_shared};
use super::table::part_of;

/// Removals that are remembered of writes that are missing. Count. Beyond it, only somebody who has seen them all can
/// say what is left.
const MISSING_GONE_MAX: usize = 1 << 16;

/// A write that was removed before it came.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gone {
    /// The hash of its key.
    pub hash: u64,
    /// If it is the share of a counter: the sum that it had reached.
    pub sum: Option<i64>,
}

#[derive(Debug, Default)]
pub(super) struct Known {
    pub(super) replicas: Replicas,
    /// What copies have brought beyond that.
    pub(super) ahead: Ahead,
    /// What is seen, not held, and not gone.
    pub(super) missing: Missing,
    /// What others had seen from whom something missing was heard of. One who has seen as much can say what is left.
    pub(super) missing_since: Vector,
    gone: BTreeMap<Dot, Gone>,
    /// Keys that were removed, by their hashes, and up to which numbers their writes are gone: some may be still to come.
    removed: BTreeMap<u64, Arc<Vector>>,
    /// Whether what is missing stays so: the replica has a bound.
    pub(super) is_bounded: bool,
}

impl Known {
    /// Whether entries may be missing here that nobody has removed.
    pub(super) fn is_partial(&self) -> bool {
        self.is_bounded || !self.missing.is_empty()
    }

    /// Whether a write has been here.
    pub(super) fn has(&self, hash: u64, dot: Dot) -> bool {
        dot.number <= self.replicas.seen(dot.replica) || self.ahead.has(hash, dot)
    }

    /// Whether a write is taken that somebody sends. `is_certain`: the sender has seen all removals that were seen here, so
    /// that it can tell what is missing from what is gone.
    pub(super) fn takes(&self, hash: u64, dot: Dot, is_share: bool, is_certain: bool) -> bool {
        let is_missing =
            self.missing.is_exact(hash, dot) || is_certain && self.missing.has(hash, dot);
        let is_news = !self.has(hash, dot) || !self.is_bounded && is_missing;
        // Of counters, each share is removed by itself.
        let is_removed = |seen: &Arc<Vector>| dot.number <= seen.get(dot.replica);
        is_news
            && self.gone.get(&dot).is_none_or(|gone| gone.sum.is_some())
            && (is_share || !self.removed.get(&hash).is_some_and(is_removed))
    }

    /// A write was removed, wherever it is.
    pub(super) fn on_removed(&mut self, hash: u64, dot: Dot, sum: Option<i64>) {
        if !dot.is_some() {
            return;
        }
        self.missing.remove(hash, dot);
        let is_missing = !self.is_bounded && self.missing.has(hash, dot);
        if is_missing && self.gone.len() >= MISSING_GONE_MAX {
            self.missing_since.raise_all(self.seen().iter());
            let replicas = &self.replicas;
            self.gone.retain(|dot, _| dot.number > replicas.seen(dot.replica));
        }
        if is_missing || !self.has(hash, dot) {
            let gone = self.gone.entry(dot).or_insert(Gone { hash, sum });
            gone.sum = gone.sum.or(sum);
        }
    }

    /// All writes of a key up to these numbers were removed.
    pub(super) fn on_key_removed(&mut self, hash: u64, seen: &Arc<Vector>) {
        self.missing.remove_key(hash, seen);
        let is_known = seen.iter().all(|(place, number)| self.replicas.seen(place) >= number);
        if is_known && (self.is_bounded || self.missing.unsure_of(hash).is_none()) {
            return;
        }
        if self.removed.len() >= MISSING_GONE_MAX {
            self.missing_since.raise_all(self.seen().iter());
            self.removed.clear();
        }
        self.note_removed(hash, seen);
    }

    /// The numbers up to which writes of the keys with a hash may be missing that are not told apart.
    pub(super) fn unsure_of(&self, hash: u64) -> Option<Arc<Vector>> {
        let unsure = self.missing.unsure_of(hash)?;
        let part = part_of(hash);
        // A copy that is on its way has told of more than it has brought.
        let seen = |place| self.replicas.seen(place).max(self.ahead.get(part, place));
        if unsure.iter().all(|(place, number)| number <= seen(place)) {
            return Some(unsure);
        }
        let mut known = Vector::default();
        known.raise_all(unsure.iter().map(|(place, number)| (place, number.min(seen(place)))));
        Some(Arc::new(known))
    }

    fn note_removed(&mut self, hash: u64, seen: &Arc<Vector>) {
        raise_shared(self.removed.entry(hash).or_insert_with(|| Arc::clone(seen)), seen);
    }

    /// Keys that were removed, and the numbers up to which their writes are gone.
    pub(super) fn removed(&self) -> impl Iterator<Item = (u64, Arc<Vector>)> {
        self.removed.iter().map(|(hash, seen)| (*hash, Arc::clone(seen)))
    }

    /// Forgets the keys of which no removed write can come any more.
    fn forget_removed(&mut self) {
        if self.removed.is_empty() || !self.is_bounded && !self.missing.is_empty() {
            return;
        }
        let all = self.seen();
        self.removed.retain(|_, seen| !all.covers(seen));
    }

    /// The operations that have been applied here.
    pub(super) fn seen(&self) -> Vector {
        let mut seen = Vector::default();
        seen.raise_all(self.replicas.iter().map(|(place, replica)| (place, replica.seen)));
        seen
    }

    /// Of what is known, nothing is remembered besides.
    pub(super) fn forget_seen(&mut self) {
        let Self { replicas, missing, gone, .. } = self;
        let is_known = |dot: &Dot| dot.number <= replicas.seen(dot.replica);
        gone.retain(|dot, gone| !is_known(dot) || missing.has(gone.hash, *dot));
        self.forget_removed();
    }

    /// The same, for one replica.
    pub(super) fn forget_gone(&mut self, place: u32) {
        let first = Dot { replica: place, number: 0 };
        let last = Dot { number: self.replicas.seen(place), ..first };
        let over = self.gone.range(first..=last);
        let over = over.filter(|(dot, gone)| !self.missing.has(gone.hash, **dot));
        for dot in over.map(|(dot, _)| *dot).collect::<Vec<_>>() {
            self.gone.remove(&dot);
        }
        self.forget_removed();
    }

    /// Notes in a share of a counter what was removed of it before it came.
    pub(super) fn remove_from(&self, hash: u64, dot: Dot, share: &mut Share) {
        // Also of what its replica added later, which is still to come.
        let (first, last) = (Dot { number: share.begun, ..dot }, Dot { number: u64::MAX, ..dot });
        for (at, gone) in self.gone.range(first..=last).filter(|(_, gone)| gone.hash == hash) {
            let own = (*at == dot).then_some(share.added);
            if let Some(sum) = gone.sum.or(own) {
                share.remove(at.number, sum);
            }
        }
    }

    /// Nothing is missing any more.
    pub(super) fn on_whole(&mut self) {
        self.missing.clear();
        self.missing_since = Vector::default();
        self.forget_seen();
    }

    pub(super) fn gone(&self) -> impl Iterator<Item = (Dot, Gone)> {
        self.gone.iter().map(|(dot, gone)| (*dot, *gone))
    }

    pub(super) fn restore_gone(&mut self, gone: Vec<(Dot, Gone)>, removed: Vec<(u64, Vector)>) {
        self.gone = gone.into_iter().collect();
        removed.into_iter().for_each(|(hash, seen)| self.note_removed(hash, &Arc::new(seen)));
    }

    /// The places of the replicas of whose writes something is remembered, some more than once.
    pub(super) fn named(&self) -> impl Iterator<Item = u32> {
        let removed = self.removed.values().flat_map(|seen| seen.iter());
        let gone = self.gone.keys().map(|dot| dot.replica);
        let is_news = |(place, number): &(u32, u64)| *number > self.replicas.seen(*place);
        let ahead = self.ahead.iter().flat_map(|(_, seen)| seen.iter()).filter(is_news);
        let numbers = removed.chain(ahead).map(|(place, _)| place);
        gone.chain(self.missing.named()).chain(numbers)
    }

    /// Forgets a replica but for its last number. No write of it is held, and no operation names one.
    pub(super) fn forget(&mut self, place: u32) {
        self.replicas.forget(place);
        self.ahead.clear(place);
        self.missing.forget(place);
        self.missing_since.clear(place);
    }
}
