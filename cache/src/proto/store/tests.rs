//! The methods through which tests and simulations inspect a store.

use std::ops::RangeInclusive;

use starlings_runtime::internal::ordered::OrdMap;

use super::Store;
use crate::proto::ReplicaId;
use crate::proto::entry::{Dot, Entry};
use crate::proto::interface::Sizes;
use crate::proto::table::{PARTS, hash};

impl Store {
    pub(in crate::proto) const fn set_sizes(&mut self, sizes: Sizes) {
        self.sizes = sizes;
        self.context.missing.set_max(sizes.missing_max);
    }

    /// Returns all held writes and the operations that were seen, on which replicas agree once they have converged.
    pub(in crate::proto) fn agreed(
        &self,
    ) -> (OrdMap<(ReplicaId, u64), Entry>, OrdMap<ReplicaId, u64>) {
        let id =
            |local_index| self.context.replicas.get(local_index).map(|replica| replica.id.clone());
        let mut writes = OrdMap::new();
        for part in 0..PARTS {
            self.content.each_in(part, |_, entry| {
                let Dot { replica, number } = entry.dot();
                if let Some(id) = id(replica).filter(|_| entry.is_live()) {
                    writes.insert((id, number), entry.clone());
                }
            });
        }
        let seen = self.context.replicas.iter().filter(|(_, replica)| replica.seen > 0);
        (writes, seen.map(|(_, replica)| (replica.id.clone(), replica.seen)).collect())
    }

    /// Returns the ranges of operation numbers in which a key may have missing writes. A write in these ranges that is
    /// not held is either missing or removed.
    pub(in crate::proto) fn missing_of(&self, key: &[u8]) -> Vec<(ReplicaId, RangeInclusive<u64>)> {
        let hash = hash(key);
        let missing = &self.context.missing;
        let exact = missing.exact_of(hash).into_iter();
        let exact = exact.map(|dot| (dot.replica, dot.number..=dot.number));
        let until = self.context.unsure_of(hash).unwrap_or_default();
        let unsure = missing
            .unsure()
            .map(|(local_index, from, _)| (local_index, from + 1..=until.get(local_index)));
        let name = |local_index| Some(self.context.replicas.get(local_index)?.id.clone());
        exact
            .chain(unsure)
            .filter_map(|(local_index, range)| Some((name(local_index)?, range)))
            .collect()
    }
}
