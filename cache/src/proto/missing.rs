//! The *missing* writes: those that a replica has seen but does not hold, although nobody has removed them.
//!
//! A size-limited replica evicts entries that others keep, and a replica that synced from it never had them. Neither may
//! assume that a write was removed just because it does not hold it. The second kind searches for a replica that has
//! everything.

use std::ops::RangeInclusive;
use std::sync::Arc;

use starlings_runtime::internal::ordered::{OrdMap, OrdSet};

use super::entry::Dot;
use super::seen::Vector;
use super::table::{PARTS, hashes_of, part_of};

/// The maximum number of missing writes that are tracked individually; 64 Ki take about 3 MB. Beyond it, they are folded
/// into *unsure* ranges, in which a write that is not held may be either missing or removed.
pub(super) const MISSING_MAX: usize = 1 << 16;

/// The maximum number of missing writes that a file records individually; 1 Ki take 20 KB.
const SAVED_MAX: usize = 1 << 10;

/// A range of operations: the replica index, the number before the first operation, and the last number.
pub(super) type Range = (u32, u64, u64);

#[derive(Debug, Clone)]
pub(super) struct Missing {
    /// The missing writes that are tracked individually, by the hash of their key.
    exact: OrdSet<(u64, Dot)>,
    exact_max: usize,
    /// For each replica, the range of numbers (exclusive start, inclusive end) in which a write that is not held may be
    /// either missing or removed.
    unsure: OrdMap<u32, (u64, u64)>,
    /// The ends of the unsure ranges, for operations that remove the writes in them.
    until: Arc<Vector>,
    /// The parts of the hash space that were recovered, and to which the unsure ranges do not apply.
    found: OrdSet<usize>,
}

impl Default for Missing {
    fn default() -> Self {
        let (exact, unsure, until, found) = Default::default();
        Self { exact, exact_max: MISSING_MAX, unsure, until, found }
    }
}

/// The writes whose keys have hashes from `first` to `last`.
pub(super) const fn all(first: u64, last: u64) -> RangeInclusive<(u64, Dot)> {
    let least = Dot { replica: 0, number: 0 };
    let most = Dot { replica: u32::MAX, number: u64::MAX };
    (first, least)..=(last, most)
}

impl Missing {
    /// For simulations.
    #[cfg(test)]
    pub(super) const fn set_max(&mut self, most: usize) {
        self.exact_max = most;
    }

    /// Records that nothing is missing.
    pub(super) fn clear(&mut self) {
        let exact_max = self.exact_max;
        *self = Self { exact_max, ..Self::default() };
    }

    /// Whether nothing is missing, so that every seen write that is not held was removed.
    pub(super) fn is_empty(&self) -> bool {
        self.exact.is_empty() && self.unsure.is_empty()
    }

    /// Whether all missing writes are tracked individually.
    pub(super) fn is_sure(&self) -> bool {
        self.unsure.is_empty()
    }

    /// Whether a write that is not held may be missing rather than removed.
    pub(super) fn has(&self, hash: u64, dot: Dot) -> bool {
        let is_unsure = |(from, to): &(u64, u64)| (from + 1..=*to).contains(&dot.number);
        self.exact.contains(&(hash, dot))
            || self.is_unsure(part_of(hash)) && self.unsure.get(&dot.replica).is_some_and(is_unsure)
    }

    /// Whether a write is individually tracked as missing.
    pub(super) fn is_exact(&self, hash: u64, dot: Dot) -> bool {
        self.exact.contains(&(hash, dot))
    }

    /// Records that a write which other replicas keep is not held here. Returns whether that is new.
    pub(super) fn add(&mut self, hash: u64, dot: Dot) -> bool {
        let is_news = self.exact.insert((hash, dot));
        if self.exact.len() > self.exact_max {
            for (_, dot) in std::mem::take(&mut self.exact) {
                self.add_unsure(dot.replica, dot.number - 1, dot.number);
            }
        }
        is_news
    }

    /// Records that a write may be either missing or removed.
    pub(super) fn doubt(&mut self, hash: u64, dot: Dot) {
        self.remove(hash, dot);
        self.add_unsure(dot.replica, dot.number - 1, dot.number);
    }

    /// Stops tracking a write that was removed or recovered.
    pub(super) fn remove(&mut self, hash: u64, dot: Dot) {
        self.exact.remove(&(hash, dot));
    }

    /// A key was removed, with all of its writes up to these numbers.
    pub(super) fn remove_key(&mut self, hash: u64, seen: &Vector) {
        let of_key = self.exact.range(all(hash, hash));
        let gone = of_key.filter(|(_, dot)| dot.number <= seen.get(dot.replica));
        for gone in gone.copied().collect::<Vec<_>>() {
            self.exact.remove(&gone);
        }
    }

    /// The individually tracked missing writes of the keys with a hash.
    pub(super) fn exact_of(&self, hash: u64) -> Vec<Dot> {
        self.exact.range(all(hash, hash)).map(|(_, dot)| *dot).collect()
    }

    /// The ends of the unsure ranges, if they apply to the keys with this hash.
    pub(super) fn unsure_of(&self, hash: u64) -> Option<Arc<Vector>> {
        self.is_unsure(part_of(hash)).then(|| Arc::clone(&self.until))
    }

    /// Whether the keys with a hash may have missing writes.
    pub(super) fn has_any_of(&self, hash: u64) -> bool {
        self.is_unsure(part_of(hash)) || self.exact.range(all(hash, hash)).next().is_some()
    }

    /// Whether the unsure ranges apply to a part.
    fn is_unsure(&self, part: usize) -> bool {
        !self.unsure.is_empty() && !self.found.contains(&part)
    }

    /// The individually tracked missing writes in a part, with the hashes of their keys.
    pub(super) fn exact_in(&self, part: usize) -> impl Iterator<Item = (u64, Dot)> {
        let (first, last) = hashes_of(part);
        self.exact.range(all(first, last)).copied()
    }

    /// Records that a replica's writes after `from` and up to `to` may be missing if they are not held. Returns whether
    /// that is new.
    pub(super) fn add_unsure(&mut self, replica: u32, from: u64, to: u64) -> bool {
        let range = self.unsure.get(&replica).copied();
        let both = range.map_or((from, to), |range| (range.0.min(from), range.1.max(to)));
        if from >= to || range == Some(both) && self.found.is_empty() {
            return false;
        }
        self.unsure.insert(replica, both);
        self.found.clear();
        if to > self.until.get(replica) {
            Arc::make_mut(&mut self.until).raise(replica, to);
        }
        true
    }

    /// Returns the form that is stored in a file. More than [`SAVED_MAX`] individual writes are folded into ranges,
    /// because every save writes them all.
    pub(super) fn saved(&self) -> (Vec<(u64, Dot)>, Vec<Range>) {
        if self.exact.len() <= SAVED_MAX {
            return (self.exact.iter().copied().collect(), self.unsure().collect());
        }
        let mut unsure = self.unsure.clone();
        for (_, Dot { replica, number }) in &self.exact {
            let (from, to) = unsure.entry(*replica).or_insert((number - 1, *number));
            *from = (*from).min(number - 1);
            *to = (*to).max(*number);
        }
        let unsure = unsure.into_iter().map(|(replica, (from, to))| (replica, from, to));
        (Vec::new(), unsure.collect())
    }

    /// The unsure range of each replica.
    pub(super) fn unsure(&self) -> impl Iterator<Item = (u32, u64, u64)> {
        self.unsure.iter().map(|(replica, (from, to))| (*replica, *from, *to))
    }

    /// Records that all writes of a part were recovered.
    pub(super) fn on_found(&mut self, part: usize) {
        for found in self.exact_in(part).collect::<Vec<_>>() {
            self.exact.remove(&found);
        }
        self.found.insert(part);
        if self.found.len() == PARTS {
            (self.unsure, self.until, self.found) = Default::default();
        }
    }

    /// Whether a part is excepted from [`Missing::unsure`].
    pub(super) fn is_found(&self, part: usize) -> bool {
        !self.is_sure() && self.found.contains(&part)
    }

    /// Whether a part may still have missing writes.
    pub(super) fn lacks(&self, part: usize) -> bool {
        self.exact_in(part).next().is_some() || self.is_unsure(part)
    }

    /// Forgets a replica index that is being freed.
    pub(super) fn forget(&mut self, local_index: u32) {
        if self.unsure.remove(&local_index).is_some() {
            Arc::make_mut(&mut self.until).clear(local_index);
        }
    }

    /// The indices of the replicas with missing writes, possibly with duplicates.
    pub(super) fn named(&self) -> impl Iterator<Item = u32> {
        self.exact.iter().map(|(_, dot)| dot.replica).chain(self.unsure.keys().copied())
    }
}
