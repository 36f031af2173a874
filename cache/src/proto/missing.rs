//! The writes that a replica has seen and lacks, though nobody has removed them.
//!
//! A replica with a bound drops entries that others keep, and one that got its copy from such a replica never had them.
//! Both may not take for gone what they do not hold. The latter looks for a replica that has everything.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::entry::Dot;
use super::seen::Vector;
use super::table::{PARTS, hashes_of, part_of};

/// Writes that are told apart from those that are gone. Count. 64 Ki: some 3 MB. Beyond it, of the writes so far it is
/// only known that those that are not held are missing or gone.
pub(super) const MISSING_MAX: usize = 1 << 16;

/// Writes that are told apart in a file. Count. 1 Ki: 20 KB.
const SAVED_MAX: usize = 1 << 10;

/// The place of a replica, the number before the first one, and the last number.
pub(super) type Range = (u32, u64, u64);

#[derive(Debug, Clone)]
pub(super) struct Missing {
    /// By the hash of their key.
    exact: BTreeSet<(u64, Dot)>,
    exact_max: usize,
    /// Of the writes of a replica behind the first number and up to the second, those that are not held are missing or
    /// gone.
    unsure: BTreeMap<u32, (u64, u64)>,
    /// The second numbers, for the operations that remove what is unsure.
    until: Arc<Vector>,
    /// The parts of the hashes of which that is not so any more.
    found: BTreeSet<usize>,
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
    pub(super) const fn set_max(&mut self, most: usize) {
        self.exact_max = most;
    }

    /// Nothing is missing any more.
    pub(super) fn clear(&mut self) {
        let exact_max = self.exact_max;
        *self = Self { exact_max, ..Self::default() };
    }

    /// Whether nothing is missing: what is not held is gone.
    pub(super) fn is_empty(&self) -> bool {
        self.exact.is_empty() && self.unsure.is_empty()
    }

    /// Whether all that is missing is told apart from what is gone.
    pub(super) fn is_sure(&self) -> bool {
        self.unsure.is_empty()
    }

    /// Whether a write that is not held may be missing, and is not known to be gone.
    pub(super) fn has(&self, hash: u64, dot: Dot) -> bool {
        let is_unsure = |(from, to): &(u64, u64)| (from + 1..=*to).contains(&dot.number);
        self.exact.contains(&(hash, dot))
            || self.is_unsure(part_of(hash)) && self.unsure.get(&dot.replica).is_some_and(is_unsure)
    }

    /// Whether a write is missing, and not gone as far as this replica knows.
    pub(super) fn is_exact(&self, hash: u64, dot: Dot) -> bool {
        self.exact.contains(&(hash, dot))
    }

    /// A write is dropped that others keep. Whether that is news.
    pub(super) fn add(&mut self, hash: u64, dot: Dot) -> bool {
        let is_news = self.exact.insert((hash, dot));
        if self.exact.len() > self.exact_max {
            for (_, dot) in std::mem::take(&mut self.exact) {
                self.add_unsure(dot.replica, dot.number - 1, dot.number);
            }
        }
        is_news
    }

    /// A write is missing or gone.
    pub(super) fn doubt(&mut self, hash: u64, dot: Dot) {
        self.remove(hash, dot);
        self.add_unsure(dot.replica, dot.number - 1, dot.number);
    }

    /// A write is gone, or held again.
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

    /// Those of the keys with a hash that are told apart.
    pub(super) fn exact_of(&self, hash: u64) -> Vec<Dot> {
        self.exact.range(all(hash, hash)).map(|(_, dot)| *dot).collect()
    }

    /// If more may be missing of the keys with a hash than is told apart: the numbers up to which that is so.
    pub(super) fn unsure_of(&self, hash: u64) -> Option<Arc<Vector>> {
        self.is_unsure(part_of(hash)).then(|| Arc::clone(&self.until))
    }

    /// Whether something may be missing of the keys with a hash.
    pub(super) fn has_any_of(&self, hash: u64) -> bool {
        self.is_unsure(part_of(hash)) || self.exact.range(all(hash, hash)).next().is_some()
    }

    /// Whether more may be missing of a part than is told apart.
    fn is_unsure(&self, part: usize) -> bool {
        !self.unsure.is_empty() && !self.found.contains(&part)
    }

    /// Those of a part that are told apart, and the hashes of their keys.
    pub(super) fn exact_in(&self, part: usize) -> impl Iterator<Item = (u64, Dot)> {
        let (first, last) = hashes_of(part);
        self.exact.range(all(first, last)).copied()
    }

    /// Of the writes of a replica behind `from` and up to `to`, those that are not held may be missing. Whether that is
    /// news.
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

    /// What a file keeps of it: no more than [`SAVED_MAX`] are told apart there, as each save writes them all.
    pub(super) fn saved(&self) -> (Vec<(u64, Dot)>, Vec<Range>) {
        if self.exact.len() <= SAVED_MAX {
            return (self.exact.iter().copied().collect(), self.unsure().collect());
        }
        let mut unsure = self.unsure.clone();
        for (_, Dot { replica, number }) in &self.exact {
            let (from, to) = unsure.entry(*replica).or_insert((number - 1, *number));
            (*from, *to) = ((*from).min(number - 1), (*to).max(*number));
        }
        let unsure = unsure.into_iter().map(|(replica, (from, to))| (replica, from, to));
        (Vec::new(), unsure.collect())
    }

    /// Of each replica, the writes that are missing or gone if they are not held.
    pub(super) fn unsure(&self) -> impl Iterator<Item = (u32, u64, u64)> {
        self.unsure.iter().map(|(replica, (from, to))| (*replica, *from, *to))
    }

    /// All writes of a part are held again.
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

    /// Whether a part still has to be looked for.
    pub(super) fn lacks(&self, part: usize) -> bool {
        self.exact_in(part).next().is_some() || self.is_unsure(part)
    }

    /// Nothing names this place any more.
    pub(super) fn forget(&mut self, place: u32) {
        if self.unsure.remove(&place).is_some() {
            Arc::make_mut(&mut self.until).clear(place);
        }
    }

    /// The places of the replicas of which writes are missing, some more than once.
    pub(super) fn named(&self) -> impl Iterator<Item = u32> {
        self.exact.iter().map(|(_, dot)| dot.replica).chain(self.unsure.keys().copied())
    }
}
