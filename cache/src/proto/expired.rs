//! The stamps of expired writes that are ahead of this replica's clock. Other replicas may hold those writes a moment
//! longer, so a new write to the same key must be stamped above them.

use starlings_runtime::internal::ordered::{OrdMap, OrdSet};

use super::clock::{Clock, Stamp};

/// The maximum number of stamps that are remembered. Beyond it, a new write may lose against an expired one on a node
/// that drops the expired write a moment later.
const EXPIRED_MAX: usize = 1 << 12;

/// One stamp for each hash of a key.
#[derive(Debug, Default)]
pub(super) struct Expired {
    by_hash: OrdMap<u64, Stamp>,
    by_stamp: OrdSet<(Stamp, u64)>,
}

impl Expired {
    /// Notes the stamp of a write that has expired, and forgets those that the clock has passed.
    pub(super) fn note(&mut self, hash: u64, stamp: Stamp, clock: &Clock) {
        let is_over = |(stamp, _): &&(Stamp, u64)| clock.is_ahead_of(*stamp);
        while let Some(over) = self.by_stamp.first().filter(is_over).copied() {
            self.by_stamp.remove(&over);
            self.by_hash.remove(&over.1);
        }
        let before = self.get(hash);
        let has_room = before.is_some() || self.by_hash.len() < EXPIRED_MAX;
        if clock.is_ahead_of(stamp) || before >= Some(stamp) || !has_room {
            return;
        }
        self.by_hash.insert(hash, stamp);
        self.by_stamp.insert((stamp, hash));
        if let Some(before) = before {
            self.by_stamp.remove(&(before, hash));
        }
    }

    pub(super) fn get(&self, hash: u64) -> Option<Stamp> {
        self.by_hash.get(&hash).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_hash.is_empty()
    }
}
