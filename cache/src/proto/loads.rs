//! Tracks the values that the program is loading for keys that have no value.
//!
//! A loaded value may be older than a write or a removal that happens during the load, here or on another node. The value
//! is therefore not stored if one arrived during the load, whatever has become of that write. Once stored, and until all
//! replicas have it, the value is removed by any concurrent removal of its key.

use starlings_runtime::internal::ordered::OrdMap;

use super::clock::Stamp;
use super::entry::Dot;
use super::seen::Vector;
use super::table::hashes_of;

/// The maximum number of loaded values that are tracked because other replicas may not have them yet. Beyond it, the
/// oldest are assumed to be up to date.
const LOADED_MAX: usize = 1 << 16;

/// A load under way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Load {
    /// The hash of the key.
    hash: u64,
    number: u64,
}

/// The write that stored a loaded value.
#[derive(Debug, Clone, Copy)]
pub(super) struct Loaded {
    pub(super) dot: Dot,
    pub(super) stamp: Stamp,
}

#[derive(Debug, Default)]
pub(super) struct Loads {
    begun: u64,
    /// The stamp at which each load began, so that any later write is newer. Outdated loads are removed from this map.
    loading: OrdMap<Load, Stamp>,
    /// The latest loaded write of each hash, until all replicas have it.
    loaded: OrdMap<u64, Loaded>,
    /// The hashes by the numbers of these writes.
    hashes: OrdMap<u64, u64>,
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

    /// Ends a load. Returns the stamp for its value, or `None` if the load is outdated.
    pub(super) fn end(&mut self, load: Load) -> Option<Stamp> {
        self.loading.remove(&load)
    }

    /// A key with this hash was written or removed.
    pub(super) fn on_written(&mut self, hash: u64) {
        if !self.loading.is_empty() {
            self.outdate(hash, hash);
        }
    }

    /// Outdates the loads in a part that a full sync has delivered, since a sync says little about replaced or removed
    /// writes.
    pub(super) fn on_copied(&mut self, part: usize) {
        let (first, last) = hashes_of(part);
        self.outdate(first, last);
    }

    /// Outdates the loads of the keys with hashes from `first` to `last`.
    fn outdate(&mut self, first: u64, last: u64) {
        let all = Load { hash: first, number: 0 }..=Load { hash: last, number: u64::MAX };
        self.loading.extract_if(all, |_, _| true).for_each(drop);
    }

    pub(super) fn on_loaded(&mut self, hash: u64, loaded: Loaded) {
        self.hashes.insert(loaded.dot.number, hash);
        if let Some(before) = self.loaded.insert(hash, loaded) {
            self.hashes.remove(&before.dot.number);
        }
        if self.hashes.len() > LOADED_MAX
            && let Some((_, oldest)) = self.hashes.pop_first()
        {
            self.loaded.remove(&oldest);
        }
    }

    /// Handles the removal of a key with this hash. Returns the loaded write to remove too, if the removal was concurrent
    /// with it.
    pub(super) fn on_removed(&mut self, hash: u64, gone: Dot) -> Option<Loaded> {
        self.on_written(hash);
        let loaded = self.loaded.remove(&hash)?;
        self.hashes.remove(&loaded.dot.number);
        (loaded.dot != gone).then_some(loaded)
    }

    /// Handles missed operations, which may have included removals. Returns all loaded writes, which must be removed.
    pub(super) fn on_missed(&mut self) -> Vec<(u64, Loaded)> {
        self.loading.clear();
        self.hashes.clear();
        std::mem::take(&mut self.loaded).into_iter().collect()
    }

    /// Records that all replicas have this replica's operations up to `floor`, and had by then made the operations in
    /// `made`.
    pub(super) fn settle(&mut self, floor: u64, made: Vector) {
        self.settling = Some((floor, made));
    }

    pub(super) const fn is_settling(&self) -> bool {
        self.settling.is_some()
    }

    /// Once the operations passed to [`Loads::settle`] have arrived, stops tracking the loaded values up to its `floor`.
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
