//! Values that the program is loading, to put them where there is nothing.
//!
//! A loaded value may be older than a write or a removal that comes meanwhile, here or on another node. So it is not put if
//! one came while it was loaded, whatever has become of that write. Once it is put, it goes with every removal that did not
//! know of it, until all replicas have it.

use std::collections::BTreeMap;

use super::clock::Stamp;
use super::entry::Dot;
use super::seen::Vector;
use super::table::hashes_of;

/// Loaded values that are remembered, as other replicas may not have them yet. Count; the oldest are taken for current
/// beyond it. 64 Ki.
const LOADED_MAX: usize = 1 << 16;

/// A load under way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Load {
    /// Of the key.
    hash: u64,
    number: u64,
}

#[derive(Debug, Default)]
pub(super) struct Loads {
    begun: u64,
    /// When each began: what is written later is newer. Those that are outdated are not among them.
    loading: BTreeMap<Load, Stamp>,
    /// The latest loaded write of each hash, until all replicas have it.
    loaded: BTreeMap<u64, Dot>,
    /// The hashes by the numbers of these writes.
    hashes: BTreeMap<u64, u64>,
    /// See [`Loads::settle`].
    settling: Option<(u64, Vector)>,
}

impl Loads {
    pub(super) fn begin(&mut self, hash: u64, stamp: Stamp) -> Load {
        self.begun += 1;
        let load = Load { hash, number: self.begun };
        self.loading.insert(load, stamp);
        load
    }

    pub(super) fn is_outdated(&self, load: Load) -> bool {
        !self.loading.contains_key(&load)
    }

    /// Ends a load. Gives the stamp for its value, if that is not outdated.
    pub(super) fn end(&mut self, load: Load) -> Option<Stamp> {
        self.loading.remove(&load)
    }

    /// A key with this hash was written or removed.
    pub(super) fn on_written(&mut self, hash: u64) {
        if !self.loading.is_empty() {
            self.outdate(hash, hash);
        }
    }

    /// A copy has told what there is of a part of the hashes, and of what was replaced or dropped it tells little.
    pub(super) fn on_copied(&mut self, part: usize) {
        let (first, last) = hashes_of(part);
        self.outdate(first, last);
    }

    /// Outdates the loads of the keys with hashes from `first` to `last`.
    fn outdate(&mut self, first: u64, last: u64) {
        let all = Load { hash: first, number: 0 }..=Load { hash: last, number: u64::MAX };
        self.loading.extract_if(all, |_, _| true).for_each(drop);
    }

    pub(super) fn on_loaded(&mut self, hash: u64, dot: Dot) {
        self.hashes.insert(dot.number, hash);
        if let Some(before) = self.loaded.insert(hash, dot) {
            self.hashes.remove(&before.number);
        }
        if self.hashes.len() > LOADED_MAX
            && let Some((_, oldest)) = self.hashes.pop_first()
        {
            self.loaded.remove(&oldest);
        }
    }

    /// A key with this hash was removed. Gives the write that has to go, if it was loaded and the removal did not know it.
    pub(super) fn on_removed(&mut self, hash: u64, gone: Dot) -> Option<Dot> {
        self.on_written(hash);
        let loaded = self.loaded.remove(&hash)?;
        self.hashes.remove(&loaded.number);
        (loaded != gone).then_some(loaded)
    }

    /// Operations were missed, and removals may have been among them. Gives what was loaded, and has to go.
    pub(super) fn on_missed(&mut self) -> Vec<(u64, Dot)> {
        self.loading.clear();
        self.hashes.clear();
        std::mem::take(&mut self.loaded).into_iter().collect()
    }

    /// All replicas have the operations of this one up to a number. They had made so many of their own by then.
    pub(super) fn settle(&mut self, floor: u64, made: Vector) {
        self.settling = Some((floor, made));
    }

    pub(super) const fn is_settling(&self) -> bool {
        self.settling.is_some()
    }

    /// Forgets what was loaded up to that number, if these operations have arrived.
    pub(super) fn has_settled(&mut self, seen: &Vector) -> bool {
        let Some((floor, _)) = self.settling.take_if(|(_, made)| seen.covers(made)) else {
            return false;
        };
        while let Some(first) = self.hashes.first_entry().filter(|first| *first.key() <= floor) {
            self.loaded.remove(&first.remove());
        }
        true
    }

    pub(super) fn is_empty(&self) -> bool {
        self.loading.is_empty() && self.loaded.is_empty()
    }
}
