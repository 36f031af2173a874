//! The bytes of one node's facts.

use std::collections::BTreeMap;

use postcard::ser_flavors::Size;
use serde::Serialize;

/// Facts up to this size, key and value as they are sent, are bounded by their number alone. Bytes. So usual ones
/// take no memory here, and a node that is full of large ones still publishes how long its claims to names have stood.
const SMALL_BYTES_MAX: usize = 128;

/// The sizes of the facts that are not small.
#[derive(Debug)]
pub(super) struct Weights<K> {
    large: BTreeMap<K, usize>,
    bytes: usize,
}

impl<K> Default for Weights<K> {
    fn default() -> Self {
        Self { large: BTreeMap::new(), bytes: 0 }
    }
}

impl<K: Ord + Clone + Serialize> Weights<K> {
    /// Notes the size of a fact; `false`, and nothing has changed, if all would be more than `bytes_max`.
    pub(super) fn set(&mut self, key: &K, value: &impl Serialize, bytes_max: usize) -> bool {
        let bytes = postcard::serialize_with_flavor(&(key, value), Size::default()).unwrap_or(0);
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
