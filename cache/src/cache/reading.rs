//! Lookups and scans of the local replica. They read the table directly, without locking the state machine.

use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::{Cache, CacheEntry, CacheError};
use crate::proto::entry::Entry;
use crate::proto::state::key_behind;

/// # Reading
impl Cache {
    /// Returns the value of a key from the local replica.
    ///
    /// Read a value as the type that it was written with. An integer type of another size also works if it has the same
    /// signedness. By default, a struct's fields are matched by name, so give a renamed field a `#[serde(alias)]`. Without it,
    /// the field counts as missing: an `Option` is read as `None`, and a field without a default fails.
    ///
    /// # Errors
    /// `BadValue` if the stored value is not a `T`.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("../examples/cache/get.md"))]
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, CacheError> {
        let Some(entry) = self.entry(key.as_bytes()) else { return Ok(None) };
        Ok(Some(entry.read()?))
    }

    /// Returns the entry of a key from the local replica, without copying its value.
    #[must_use]
    pub fn entry(&self, key: &[u8]) -> Option<CacheEntry> {
        self.find(key).map(CacheEntry)
    }

    /// Returns a copy of a key's value as bytes. [`Cache::entry`] reads them without copying.
    #[must_use]
    pub fn get_bytes(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        self.find(key).map(|entry| entry.value().into())
    }

    /// Whether a key has a value.
    #[must_use]
    pub fn contains(&self, key: &str) -> bool {
        self.find(key.as_bytes()).is_some()
    }

    /// Returns the current keys in sorted order. Keys that are not UTF-8 are omitted.
    #[must_use]
    pub fn keys(&self) -> Vec<String> {
        let mut keys = Vec::new();
        for entry in self.iter() {
            if let Ok(key) = std::str::from_utf8(entry.key()) {
                keys.push(key.to_owned());
            }
        }

        keys.sort_unstable();
        keys
    }

    /// Iterates over all entries, in no particular order. An entry that changes meanwhile may appear with its old or its
    /// new value.
    pub fn iter(&self) -> impl Iterator<Item = CacheEntry> {
        self.table.entries().filter(|entry| !self.is_expired(entry)).map(CacheEntry)
    }

    /// Returns the entries whose keys start with `prefix`, in key order.
    ///
    /// The first call on a cache sorts all keys, at about a million keys per second, and the cache maintains that order
    /// from then on. Others can use the cache meanwhile. An entry that changes during the call may appear with its old or
    /// its new value.
    #[must_use]
    pub fn prefix(&self, prefix: &[u8]) -> Vec<CacheEntry> {
        let behind = key_behind(prefix);
        let end = match behind.as_deref() {
            Some(key) => Bound::Excluded(key),
            None => Bound::Unbounded,
        };
        self.sorted(Bound::Included(prefix), end)
    }

    /// Returns the entries whose keys are within a range, in key order. The notes on [`Cache::prefix`] apply.
    #[must_use]
    pub fn range<'a>(&self, keys: impl RangeBounds<&'a [u8]>) -> Vec<CacheEntry> {
        self.sorted(keys.start_bound().cloned(), keys.end_bound().cloned())
    }

    /// Returns the number of entries in the local replica.
    ///
    /// Each element of a set and each field of a map is an entry. The number can exceed the length of [`Cache::keys`]: it
    /// includes keys that are not UTF-8, and entries that have just expired and are about to be dropped.
    #[must_use]
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Whether [`Cache::len`] is zero.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    pub(super) fn find(&self, key: &[u8]) -> Option<Entry> {
        let entry = self.table.get(key)?;
        if self.is_expired(&entry) {
            return None;
        }
        Some(entry)
    }

    fn sorted(&self, start: Bound<&[u8]>, end: Bound<&[u8]>) -> Vec<CacheEntry> {
        let entries = self.table.range((start, end));
        entries.into_iter().filter(|entry| !self.is_expired(entry)).map(CacheEntry).collect()
    }

    pub(super) fn is_expired(&self, entry: &Entry) -> bool {
        // An entry without an expiry does not pay for reading the clock.
        entry.end().is_some() && entry.is_over(self.driver.now())
    }
}

impl<'a> IntoIterator for &'a Cache {
    type Item = CacheEntry;
    type IntoIter = Box<dyn Iterator<Item = CacheEntry> + Send + 'a>;

    fn into_iter(self) -> Self::IntoIter {
        Box::new(self.iter())
    }
}
