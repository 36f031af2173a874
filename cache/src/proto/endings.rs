//! Remembers which values were lately removed or replaced by one that has expired, so that a late renewal cannot bring them back.
//!
//! None of this is saved or copied: one replica that knows of an ending is enough to enforce it. The lists are needed only where a
//! renewal's [base](super::entry::Base) shows nothing: once that has expired, in a cache with a limited replica, and beside 0.2.0.

use std::collections::VecDeque;

use starlings_runtime::internal::ordered::OrdMap;

use super::clock::Stamp;
use super::entry::Entry;
use super::table::hash;

/// How many removals are remembered, in 1 MiB, and half as many expiries.
const MARKS_MAX: usize = 1 << 16;

#[derive(Debug, Default)]
pub(super) struct Endings {
    removed: Marks,
    /// When each expired value was put, under the hash of its key, and again under [`with_value`]. Expiries are kept apart, so
    /// that they do not displace removals.
    expired: Marks,
}

/// The greatest stamp for each of the latest hashes.
///
/// Only a lookup builds the index, so that a cache without renewals pays little for a removal.
#[derive(Debug, Default)]
struct Marks {
    oldest_first: VecDeque<(u64, Stamp)>,
    /// How many of the oldest marks are in `index`.
    indexed_len: usize,
    index: OrdMap<u64, Stamp>,
}

impl Endings {
    /// Records that the values of a key that were put up to `until` are removed.
    pub(super) fn on_removed(&mut self, hash: u64, until: Stamp) {
        self.removed.push(hash, until);
    }

    /// Records that the visible value of a key has expired.
    pub(super) fn on_expired(&mut self, hash: u64, entry: &Entry) {
        // A creation has replaced no value that this replica has not seen.
        if !entry.stamp().is_creation() {
            self.expired.push(hash, entry.put_at());
        }
        self.expired.push(with_value(hash, entry.value()), entry.put_at());
    }

    /// Whether the value of a write has expired here since it was put.
    pub(super) fn has_expired(&mut self, hash: u64, write: &Entry) -> bool {
        self.expired.greatest(with_value(hash, write.value())) >= Some(write.put_at())
    }

    /// When the latest value of a key that has expired here was put.
    pub(super) fn last_expired(&mut self, hash: u64) -> Option<Stamp> {
        self.expired.greatest(hash)
    }

    /// Whether a value that was put at `put_at` was removed, or was replaced by a different value that has since expired.
    pub(super) fn has_ended(&mut self, hash: u64, value: &[u8], put_at: Stamp) -> bool {
        if self.removed.greatest(hash) >= Some(put_at) {
            return true;
        }
        let expired = self.expired.greatest(hash);
        expired > Some(put_at) && self.expired.greatest(with_value(hash, value)) < expired
    }
}

fn with_value(key_hash: u64, value: &[u8]) -> u64 {
    key_hash ^ hash(value).rotate_left(1)
}

impl Marks {
    fn push(&mut self, hash: u64, stamp: Stamp) {
        if self.oldest_first.len() >= MARKS_MAX
            && let Some((hash, stamp)) = self.oldest_first.pop_front()
            && self.indexed_len > 0
        {
            self.indexed_len -= 1;
            if self.index.get(&hash) == Some(&stamp) {
                self.index.remove(&hash);
            }
        }
        self.oldest_first.push_back((hash, stamp));
    }

    fn greatest(&mut self, hash: u64) -> Option<Stamp> {
        for &(hash, stamp) in self.oldest_first.range(self.indexed_len..) {
            let greatest = self.index.entry(hash).or_default();
            *greatest = stamp.max(*greatest);
        }
        self.indexed_len = self.oldest_first.len();
        self.index.get(&hash).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_removals_are_remembered() {
        let mut endings = Endings::default();
        for hash in 0..MARKS_MAX as u64 {
            endings.on_removed(hash, Stamp(7));
        }
        assert!(endings.has_ended(0, b"", Stamp(7)) && !endings.has_ended(0, b"", Stamp(8)));

        endings.on_removed(u64::MAX, Stamp(7));
        assert!(!endings.has_ended(0, b"", Stamp(7)) && endings.has_ended(u64::MAX, b"", Stamp(7)));
        assert_eq!(endings.removed.index.len(), MARKS_MAX);
    }
}
