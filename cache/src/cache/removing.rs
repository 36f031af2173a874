//! The methods that remove keys. A removal covers only the writes that this node has seen.

use serde::de::DeserializeOwned;

use super::{Cache, CacheEntry, CacheError};
use crate::proto::entry::Entry;

/// # Removing
impl Cache {
    /// Removes a key from the local replica immediately, and sends the removal to all other replicas.
    ///
    /// Only the writes that this node has seen are removed, so a concurrent put wins over the removal. Returns `false` if
    /// the key has no value, or the cache is closing or closed; [`Cache::try_remove`] distinguishes the two cases.
    pub fn remove(&self, key: &str) -> bool {
        self.remove_bytes(key.as_bytes())
    }

    /// Removes a key, and returns its value.
    ///
    /// For a counter, it removes only the amount that it returns, so other nodes can keep counting.
    ///
    /// # Errors
    /// `BadValue` if the stored value is not a `T`, and `NotOpen`. The key is not removed.
    pub fn take<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, CacheError> {
        while let Some(entry) = self.find(key.as_bytes()) {
            let value = CacheEntry(entry.clone()).read()?;
            if self.remove_entry(&entry)? {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    /// Removes an entry, if it is still the current entry of its key.
    pub(super) fn remove_entry(&self, entry: &Entry) -> Result<bool, CacheError> {
        self.apply(|state, _, outbox| state.remove_expected(entry, outbox))
    }

    /// Like [`Cache::remove`], for a key that is raw bytes.
    pub fn remove_bytes(&self, key: &[u8]) -> bool {
        self.try_remove_bytes(key).unwrap_or(false)
    }

    /// Like [`Cache::remove`], but fails if the cache is closed.
    ///
    /// # Errors
    /// `NotOpen`; nothing is changed.
    pub fn try_remove(&self, key: &str) -> Result<bool, CacheError> {
        self.try_remove_bytes(key.as_bytes())
    }

    /// Like [`Cache::try_remove`], for a key that is raw bytes.
    ///
    /// # Errors
    /// The same as [`Cache::try_remove`].
    pub fn try_remove_bytes(&self, key: &[u8]) -> Result<bool, CacheError> {
        self.apply(|state, now, outbox| {
            let removed = state.remove(key, outbox);
            removed.is_some_and(|entry| !entry.is_over(now.at))
        })
    }

    /// Removes every entry that this node has seen, on all replicas. The entries are removed one by one, not atomically.
    ///
    /// # Errors
    /// `NotOpen`. If the cache is closed during the call, only some of the entries are removed.
    pub fn try_clear(&self) -> Result<(), CacheError> {
        self.check_open()?;
        self.apply_all(self.table.entries().collect(), |state, _, batch, outbox| {
            for entry in batch {
                state.remove(entry.key(), outbox);
            }
            Ok(())
        })
    }
}
