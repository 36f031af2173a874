//! Replicated counters, to which several nodes can add at once.

use std::time::Duration;

use super::{Cache, CacheError};
use crate::proto::entry::Entry;

/// # Counters
impl Cache {
    /// Adds `change`, which may be negative, to a replicated counter, and returns its new value on this node.
    ///
    /// Concurrent additions from different nodes are all counted, even across a partition. [`Cache::get`] reads a counter
    /// as an `i64`, and [`Cache::put`] replaces it. If the total of all nodes exceeds the range of `i64`, it saturates.
    ///
    /// Reset a counter with [`Cache::remove`]. If two nodes `update` it to 0 at once, each subtracts the whole count.
    ///
    /// A counter keeps a part of about 200 bytes for each node that has added to it, and a new one after each restart of
    /// that node. Until the counter expires, it therefore grows and `take` gets slower; `increment` does not. For
    /// long-running counts, use a key per day or month, with a time to live.
    ///
    /// # Errors
    /// The errors of [`Cache::put`]. `BadValue` if the key holds a value that is not a counter. `Refused` if this node's
    /// own share of the counter would overflow an `i64`.
    #[doc(alias("counter", "incr", "decrement"))]
    pub fn increment(&self, key: &str, change: i64) -> Result<i64, CacheError> {
        self.add(key, change, None)
    }

    /// Like [`Cache::increment`], but a counter that this call creates expires after `ttl`. An existing counter keeps its
    /// remaining time to live. Use it for a rate limit:
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn f(cache: &starlings_cache::Cache, user: &str) -> Result<bool, starlings_cache::CacheError> {
    /// let requests = cache.increment_with_ttl(user, 1, Duration::from_secs(60))?;
    /// let is_allowed = requests <= 100;
    /// # Ok(is_allowed)
    /// # }
    /// ```
    ///
    /// The counter expires on all nodes together. The two sides of a partition may begin their periods at different times.
    /// When it heals, counts of the newer period can be merged into the older one, and expire with it.
    ///
    /// # Errors
    /// The same as [`Cache::increment`].
    pub fn increment_with_ttl(
        &self,
        key: &str,
        change: i64,
        ttl: Duration,
    ) -> Result<i64, CacheError> {
        self.add(key, change, Some(ttl))
    }

    fn add(&self, key: &str, change: i64, ttl: Option<Duration>) -> Result<i64, CacheError> {
        let key = key.as_bytes();
        let sum = self.apply(|state, now, outbox| state.count(now, key, change, ttl, outbox))??;
        sum.ok_or_else(|| {
            CacheError::BadValue("the key holds a value that is not a counter: remove the key first, or count under another key".to_owned())
        })
    }

    /// Sets a counter to `sum`. Returns `false` if the counter has changed since it was read.
    pub(super) fn count_to(&self, counter: &Entry, sum: i64) -> Result<bool, CacheError> {
        Ok(self.apply(|state, now, outbox| state.count_to(now, counter, sum, outbox))??)
    }
}

/// The error of reading or updating a counter as another type than `i64`.
pub(super) fn wrong_type(type_name: &str) -> CacheError {
    CacheError::BadValue(format!(
        "the key holds a counter, which must be read as `i64` instead of `{type_name}`"
    ))
}
