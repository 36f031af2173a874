//! Version vectors: the operation of each replica up to which something is known.

use std::sync::Arc;

use starlings_runtime::internal::ordered::OrdMap;

use super::entry::Dot;
use super::table::{PARTS, part_of};

/// A version vector: an operation number for each replica index.
#[derive(Debug, Clone, Default)]
pub(super) struct Vector(Vec<u64>);

impl Vector {
    pub(super) fn get(&self, local_index: u32) -> u64 {
        usize::try_from(local_index)
            .ok()
            .and_then(|local_index| self.0.get(local_index))
            .copied()
            .unwrap_or(0)
    }

    /// Raises one number, unless it is already as high. Returns whether it changed.
    pub(super) fn raise(&mut self, local_index: u32, number: u64) -> bool {
        if number <= self.get(local_index) {
            return false;
        }
        let Ok(local_index) = usize::try_from(local_index) else { return false };
        if self.0.len() <= local_index {
            self.0.resize(local_index + 1, 0);
        }
        self.0.get_mut(local_index).map(|slot| *slot = number).is_some()
    }

    /// Raises each number to at least its counterpart in `other`.
    pub(super) fn raise_all(&mut self, other: impl IntoIterator<Item = (u32, u64)>) {
        for (local_index, number) in other {
            self.raise(local_index, number);
        }
    }

    pub(super) fn clear(&mut self, local_index: u32) {
        if let Some(slot) =
            usize::try_from(local_index).ok().and_then(|local_index| self.0.get_mut(local_index))
        {
            *slot = 0;
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, u64)> {
        (0..).zip(self.0.iter().copied()).filter(|(_, number)| *number > 0)
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.covers(other) && other.covers(self)
    }

    /// Whether every number is at least its counterpart in `other`.
    pub(super) fn covers(&self, other: &Self) -> bool {
        other.iter().all(|(local_index, number)| self.get(local_index) >= number)
    }
}

/// Raises each number to at least its counterpart in `other`, and clones the shared vector only if it changes.
pub(super) fn raise_shared(numbers: &mut Arc<Vector>, other: &Arc<Vector>) {
    if !numbers.covers(other) {
        Arc::make_mut(numbers).raise_all(other.iter());
    }
}

fn is_seen(part: &Vector, seen: impl Fn(u32) -> u64) -> bool {
    part.iter().all(|(local_index, number)| number <= seen(local_index))
}

/// For each part of the hash space, the operations that full syncs have covered beyond those seen for all parts.
///
/// A full sync arrives part by part, and may be interrupted. The parts that have arrived still count, and the next sync,
/// from any peer, delivers the rest.
#[derive(Debug, Clone, Default)]
pub(super) struct Ahead(OrdMap<usize, Arc<Vector>>);

impl Ahead {
    /// Whether a write counts as seen in the part that its key is in.
    pub(super) fn has(&self, hash: u64, dot: Dot) -> bool {
        !self.0.is_empty() && self.get(part_of(hash), dot.replica) >= dot.number
    }

    /// The operation of a replica up to which full syncs have covered a part.
    pub(super) fn get(&self, part: usize, local_index: u32) -> u64 {
        self.0.get(&part).map_or(0, |seen| seen.get(local_index))
    }

    /// Whether `seen` covers the vectors of all parts.
    pub(super) fn is_over(&self, seen: impl Fn(u32) -> u64) -> bool {
        self.different().iter().all(|part| is_seen(part, &seen))
    }

    /// The operations that full syncs have covered for a part.
    pub(super) fn of(&self, part: usize) -> impl Iterator<Item = (u32, u64)> {
        self.0.get(&part).into_iter().flat_map(|seen| seen.iter())
    }

    /// Records that a whole part has arrived, up to these operations.
    pub(super) fn raise(&mut self, part: usize, seen: &Arc<Vector>) {
        raise_shared(self.0.entry(part).or_insert_with(|| Arc::clone(seen)), seen);
    }

    /// Like [`Ahead::raise`], with individual numbers.
    pub(super) fn raise_by(&mut self, part: usize, seen: impl Iterator<Item = (u32, u64)>) {
        let mut seen = seen.peekable();
        if seen.peek().is_some() {
            Arc::make_mut(self.0.entry(part).or_default()).raise_all(seen);
        }
    }

    /// The operations up to which all parts have arrived, where that is beyond `seen`.
    pub(super) fn of_all(&self, seen: impl Fn(u32) -> u64) -> Vec<(u32, u64)> {
        let Some(first) = self.0.get(&0).filter(|_| self.0.len() == PARTS) else {
            return Vec::new();
        };
        let different = self.different();
        let least =
            |local_index| different.iter().map(|part| part.get(local_index)).min().unwrap_or(0);
        let least = first.iter().map(|(local_index, _)| (local_index, least(local_index)));
        least.filter(|(local_index, number)| *number > seen(*local_index)).collect()
    }

    /// The vectors of the parts, without consecutive duplicates. After a full sync, most parts share one.
    fn different(&self) -> Vec<Arc<Vector>> {
        let mut different: Vec<_> = self.0.values().cloned().collect();
        different.dedup_by(|one, other| Arc::ptr_eq(one, other));
        different
    }

    /// Forgets the vectors that `seen` covers.
    pub(super) fn settle(&mut self, seen: impl Fn(u32) -> u64) {
        let mut over = self.different();
        over.retain(|part| is_seen(part, &seen));
        self.0.retain(|_, part| !over.iter().any(|over| Arc::ptr_eq(over, part)));
    }

    pub(super) fn clear(&mut self, local_index: u32) {
        for part in self.0.values_mut().filter(|part| part.get(local_index) > 0) {
            Arc::make_mut(part).clear(local_index);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &Vector)> {
        self.0.iter().map(|(part, seen)| (*part, &**seen))
    }
}
