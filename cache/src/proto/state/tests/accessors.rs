//! The methods through which tests and simulations inspect a replica.

use std::ops::RangeInclusive;

use starlings_runtime::internal::ordered::OrdMap;

use crate::proto::ReplicaId;
use crate::proto::entry::{Dot, Entry};
use crate::proto::interface::Sizes;
use crate::proto::state::State;
use crate::proto::table::hash;

impl State {
    pub(crate) fn set_sizes(&mut self, sizes: Sizes) {
        self.store.set_sizes(sizes);
    }

    /// The connected replicas that are making their first copy.
    pub(crate) fn copying(&self) -> Vec<ReplicaId> {
        self.progress().copying()
    }

    /// The replicas that have all operations of this one up to a number, and all that it had when they met.
    pub(crate) fn confirmed_by(&self, number: u64) -> Vec<ReplicaId> {
        self.progress().confirmed_by(number)
    }

    /// The writes of a key: the visible one, and those that lost against it.
    pub(crate) fn writes_of(&self, key: &[u8]) -> Vec<Entry> {
        self.store.content().writes_of(hash(key), key)
    }

    /// Returns all held writes and the operations that were seen, on which replicas agree once they have converged.
    pub(crate) fn agreed(&self) -> (OrdMap<(ReplicaId, u64), Entry>, OrdMap<ReplicaId, u64>) {
        self.store.agreed()
    }

    /// The replica that made a write, and its number there.
    pub(crate) fn name_of(&self, dot: Dot) -> Option<(ReplicaId, u64)> {
        Some((self.store.replicas().get(dot.replica)?.id.clone(), dot.number))
    }

    /// Whether entries may be missing here that nobody has removed.
    pub(crate) fn is_partial(&self) -> bool {
        self.store.context().is_partial()
    }

    /// Returns the ranges of operation numbers in which a key may have missing writes. A write in these ranges that is
    /// not held is either missing or removed.
    pub(crate) fn missing_of(&self, key: &[u8]) -> Vec<(ReplicaId, RangeInclusive<u64>)> {
        self.store.missing_of(key)
    }

    /// The number up to which a replica's operations have been applied here. For a retired replica, its last number.
    pub(crate) fn seen_of(&self, id: &ReplicaId) -> u64 {
        self.store.replicas().seen_of(id)
    }
}
