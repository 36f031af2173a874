//! Tracks the total size of one node's facts.

use serde::Serialize;
use starlings_runtime::internal::ordered::OrdMap;

/// Facts whose encoded key and value have at most this many bytes are limited only by their number. Typical facts
/// therefore take no memory here, and a node that has reached its limit with large facts can still publish the age of its
/// claims to names.
const SMALL_BYTES_MAX: usize = 128;

/// The sizes of the facts that are not small.
#[derive(Debug)]
pub(super) struct Weights<K> {
    large: OrdMap<K, usize>,
    bytes: usize,
}

impl<K> Default for Weights<K> {
    fn default() -> Self {
        Self { large: OrdMap::new(), bytes: 0 }
    }
}

impl<K: Ord + Clone + Serialize> Weights<K> {
    /// Records the size of a fact. Returns `false`, and changes nothing, if the total would exceed `bytes_max`.
    pub(super) fn set(&mut self, key: &K, value: &impl Serialize, bytes_max: usize) -> bool {
        let bytes = postcard::serialized_size(&(key, value)).unwrap_or(0);
        if bytes <= SMALL_BYTES_MAX {
            self.remove(key);
            return true;
        }
        let all = self.bytes - self.large.get(key).unwrap_or(&0) + bytes;
        if all <= bytes_max {
            self.large.insert(key.clone(), bytes);
            self.bytes = all;
        }
        all <= bytes_max
    }

    pub(super) fn remove(&mut self, key: &K) {
        self.bytes -= self.large.remove(key).unwrap_or(0);
    }
}
