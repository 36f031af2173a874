//! The causal context: for any write of any replica, whether this replica has seen it, and whether it may still arrive.
//!
//! Invariant: a write that was seen is held, removed for good (*gone*), or missing. A write that was not seen is still to
//! arrive as an operation, although it may be held already. If it is removed before it arrives, the removal is remembered
//! until then.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::ordered::OrdMap;

use super::entry::{Dot, Share};
use super::missing::Missing;
use super::replicas::Replicas;
use super::seen::{Ahead, Vector, raise_shared};
use super::table::part_of;

/// The maximum number of remembered removals of missing writes. Beyond it, only a replica that has seen all those
/// removals can tell which writes remain.
const MISSING_GONE_MAX: usize = 1 << 16;

/// A write that was removed before it arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Gone {
    /// The hash of its key.
    pub hash: u64,
    /// For a share of a counter, the sum that it had reached.
    pub sum: Option<i64>,
}

#[derive(Debug, Default)]
pub(super) struct CausalContext {
    pub(super) replicas: Replicas,
    /// What full syncs have delivered for single parts, beyond what `replicas` records as seen.
    ahead: Ahead,
    /// The writes that were seen, but are neither held nor removed.
    pub(super) missing: Missing,
    /// The operations that had been seen when writes were found to be missing, here or by the peers that reported them. A
    /// replica that has seen as much can tell which of those writes remain.
    missing_since: Vector,
    gone: OrdMap<Dot, Gone>,
    /// For the hash of each removed key, the numbers up to which its writes are removed. Some of them may still arrive.
    removed: OrdMap<u64, Arc<Vector>>,
    /// Whether the replica evicts entries, in which case missing writes are not fetched again.
    is_bounded: bool,
}

impl CausalContext {
    pub(super) const fn ahead(&self) -> &Ahead {
        &self.ahead
    }

    pub(super) const fn missing_since(&self) -> &Vector {
        &self.missing_since
    }

    pub(super) const fn is_bounded(&self) -> bool {
        self.is_bounded
    }

    /// Records that the replica has a size limit or an idle limit.
    pub(super) const fn set_bounded(&mut self) {
        self.is_bounded = true;
    }

    /// Whether entries may be missing here that nobody has removed.
    pub(super) fn is_partial(&self) -> bool {
        self.is_bounded || !self.missing.is_empty()
    }

    /// Whether a write was seen here.
    pub(super) fn has(&self, hash: u64, dot: Dot) -> bool {
        dot.number <= self.replicas.seen(dot.replica) || self.ahead.has(hash, dot)
    }

    /// Whether to accept a write from a peer. `is_certain` means that the sender has seen all removals that were seen
    /// here, so that it can tell missing writes from removed ones.
    pub(super) fn takes(&self, hash: u64, dot: Dot, is_share: bool, is_certain: bool) -> bool {
        let is_missing =
            self.missing.is_exact(hash, dot) || is_certain && self.missing.has(hash, dot);
        let is_news = !self.has(hash, dot) || !self.is_bounded && is_missing;
        // The removal of a key does not cover the shares of a counter, which are removed one by one.
        let is_removed = |seen: &Arc<Vector>| dot.number <= seen.get(dot.replica);
        is_news
            && self.gone.get(&dot).is_none_or(|gone| gone.sum.is_some())
            && (is_share || !self.removed.get(&hash).is_some_and(is_removed))
    }

    /// Records the removal of a write, whether or not it is held here.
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

    /// Records that all writes of a key up to these numbers were removed.
    pub(super) fn on_key_removed(&mut self, hash: u64, seen: &Arc<Vector>) {
        self.missing.remove_key(hash, seen);
        let is_known =
            seen.iter().all(|(local_index, number)| self.replicas.seen(local_index) >= number);
        if is_known && (self.is_bounded || self.missing.unsure_of(hash).is_none()) {
            return;
        }
        if self.removed.len() >= MISSING_GONE_MAX {
            self.missing_since.raise_all(self.seen().iter());
            self.removed.clear();
        }
        self.note_removed(hash, seen);
    }

    /// The numbers up to which the keys with a hash may have missing writes that are not tracked individually.
    pub(super) fn unsure_of(&self, hash: u64) -> Option<Arc<Vector>> {
        let unsure = self.missing.unsure_of(hash)?;
        let part = part_of(hash);
        // A full sync in progress has announced more than it has delivered, so cap the numbers at what was seen.
        let seen =
            |local_index| self.replicas.seen(local_index).max(self.ahead.get(part, local_index));
        if unsure.iter().all(|(local_index, number)| number <= seen(local_index)) {
            return Some(unsure);
        }
        let mut known = Vector::default();
        known.raise_all(
            unsure.iter().map(|(local_index, number)| (local_index, number.min(seen(local_index)))),
        );
        Some(Arc::new(known))
    }

    fn note_removed(&mut self, hash: u64, seen: &Arc<Vector>) {
        raise_shared(self.removed.entry(hash).or_insert_with(|| Arc::clone(seen)), seen);
    }

    /// The removed keys, and the numbers up to which their writes are removed.
    pub(super) fn removed(&self) -> impl Iterator<Item = (u64, Arc<Vector>)> {
        self.removed.iter().map(|(hash, seen)| (*hash, Arc::clone(seen)))
    }

    /// Forgets the removed keys of which no removed write can still arrive.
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
        seen.raise_all(
            self.replicas.iter().map(|(local_index, replica)| (local_index, replica.seen)),
        );
        seen
    }

    /// Forgets the removals of writes that were seen and are not missing.
    pub(super) fn forget_seen(&mut self) {
        let Self { replicas, missing, gone, .. } = self;
        let is_known = |dot: &Dot| dot.number <= replicas.seen(dot.replica);
        gone.retain(|dot, gone| !is_known(dot) || missing.has(gone.hash, *dot));
        self.forget_removed();
    }

    /// Like [`CausalContext::forget_seen`], for the writes of one replica.
    pub(super) fn forget_gone(&mut self, local_index: u32) {
        let first = Dot { replica: local_index, number: 0 };
        let last = Dot { number: self.replicas.seen(local_index), ..first };
        let over = self.gone.range(first..=last);
        let over = over.filter(|(dot, gone)| !self.missing.has(gone.hash, **dot));
        for dot in over.map(|(dot, _)| *dot).collect::<Vec<_>>() {
            self.gone.remove(&dot);
        }
        self.forget_removed();
    }

    /// Applies to a share of a counter the removals that arrived before it.
    pub(super) fn remove_from(&self, hash: u64, dot: Dot, share: &mut Share) {
        // This includes removals of later additions by its replica, which have yet to arrive.
        let first = Dot { number: share.begun, ..dot };
        let last = Dot { number: u64::MAX, ..dot };
        for (at, gone) in self.gone.range(first..=last).filter(|(_, gone)| gone.hash == hash) {
            let own = (*at == dot).then_some(share.added);
            if let Some(sum) = gone.sum.or(own) {
                share.remove(at.number, sum);
            }
        }
    }

    /// Records that writes may be missing, as reported by a replica that has seen `seen`. Only a replica that has seen as
    /// much, and everything that was seen here, can tell which of them remain. Returns whether any write is missing.
    pub(super) fn on_missing(&mut self, seen: &Vector) -> bool {
        if self.missing.is_empty() {
            return false;
        }
        let own = self.seen();
        self.missing_since.raise_all(own.iter().chain(seen.iter()));
        true
    }

    /// Records that a full sync has delivered a part, from a sender that had seen `seen` and `ahead`.
    pub(super) fn on_copied(&mut self, part: usize, seen: &Arc<Vector>, ahead: &Ahead) {
        self.ahead.raise(part, seen);
        self.ahead.raise_by(part, ahead.of(part));
    }

    /// Marks as seen the operations that full syncs have covered for all parts, except those of the replica `me`. Returns
    /// whether there were any.
    pub(super) fn raise_seen(&mut self, now: Duration, me: u32) -> bool {
        let Self { replicas, ahead, .. } = self;
        let raised = ahead.of_all(|local_index| replicas.seen(local_index));
        for (local_index, number) in raised.iter().copied() {
            let Some(replica) = replicas.get_mut(local_index).filter(|_| local_index != me) else {
                continue;
            };
            replica.seen = number;
            replica.changed_at = now;
            replica.inflow.close_gap();
            replica.log.trim(number);
        }
        ahead.settle(|local_index| replicas.seen(local_index));
        self.forget_seen();
        !raised.is_empty()
    }

    /// Records that all missing writes were recovered.
    pub(super) fn on_whole(&mut self) {
        self.missing.clear();
        self.missing_since = Vector::default();
        self.forget_seen();
    }

    pub(super) fn gone(&self) -> impl Iterator<Item = (Dot, Gone)> {
        self.gone.iter().map(|(dot, gone)| (*dot, *gone))
    }

    /// Restores the saved removals, and what full syncs had delivered. The replicas must be restored first.
    pub(super) fn restore(
        &mut self,
        gone: Vec<(Dot, Gone)>,
        removed: Vec<(u64, Vector)>,
        ahead: Vec<(usize, Vector)>,
    ) {
        self.gone = gone.into_iter().collect();
        for (hash, seen) in removed {
            self.note_removed(hash, &Arc::new(seen));
        }
        self.missing_since = self.seen();
        for (part, seen) in ahead {
            self.ahead.raise(part, &Arc::new(seen));
        }
    }

    /// The indices of the replicas that this context refers to, possibly with duplicates.
    pub(super) fn named(&self) -> impl Iterator<Item = u32> {
        let removed = self.removed.values().flat_map(|seen| seen.iter());
        let gone = self.gone.keys().map(|dot| dot.replica);
        let is_news =
            |(local_index, number): &(u32, u64)| *number > self.replicas.seen(*local_index);
        let ahead = self.ahead.iter().flat_map(|(_, seen)| seen.iter()).filter(is_news);
        let numbers = removed.chain(ahead).map(|(local_index, _)| local_index);
        gone.chain(self.missing.named()).chain(numbers)
    }

    /// Forgets everything about a replica except its last number. None of its writes may be held or named by an
    /// operation.
    pub(super) fn forget(&mut self, local_index: u32) {
        self.replicas.forget(local_index);
        self.ahead.clear(local_index);
        self.missing.forget(local_index);
        self.missing_since.clear(local_index);
    }
}
