//! Prefix truncation: a node skips the bytes that its keys have in common, and compares the next eight as one number.

use std::cmp::Ordering;

use super::key_prefix;

/// The most bytes that a node skips. Keys that have more in common are compared in full.
const STEM_BYTES_MAX: usize = 31;

/// The bytes with which the keys of a node are expected to begin. Only the speed depends on whether they do.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Stem {
    len: u8,
    bytes: [u8; STEM_BYTES_MAX],
}

impl Stem {
    /// The stem of all keys from `first` to `last`.
    pub(super) fn between(first: &[u8], last: &[u8]) -> Self {
        let mut stem = Self::default();
        for ((byte, one), other) in stem.bytes.iter_mut().zip(first).zip(last) {
            if one != other {
                break;
            }
            *byte = *one;
            stem.len += 1;
        }
        stem
    }

    /// Abbreviates any key. Of two keys, the higher one never has the lower prefix.
    #[inline]
    pub(super) fn prefix_of(&self, key: &[u8]) -> u64 {
        if self.len == 0 { key_prefix(key) } else { self.prefix_after(key) }
    }

    fn prefix_after(&self, key: &[u8]) -> u64 {
        let stem = &self.bytes[..usize::from(self.len)];
        let (start, rest) = key.split_at(stem.len().min(key.len()));
        match start.cmp(stem) {
            Ordering::Less => 0,
            Ordering::Equal => key_prefix(rest),
            Ordering::Greater => u64::MAX,
        }
    }
}
