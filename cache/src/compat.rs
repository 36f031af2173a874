//! Earlier names and forms, which released programs still use.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Cache, CacheError, CacheMap, CacheSet, LoadError};

impl<T: Serialize + DeserializeOwned> CacheSet<T> {
    /// The earlier name of [`Self::insert_with_ttl`].
    #[doc(hidden)]
    #[deprecated = "renamed to `insert_with_ttl`"]
    pub fn insert_for(&self, element: &T, ttl: Duration) -> Result<bool, CacheError> {
        self.insert_with_ttl(element, ttl)
    }

    /// Removes every element that this node has seen. Does nothing if the cache is closed.
    #[doc(hidden)]
    #[deprecated = "use `try_clear`, which reports a closed cache"]
    pub fn clear(&self) {
        let _ = self.try_clear();
    }
}

impl<V: Serialize + DeserializeOwned> CacheMap<V> {
    /// The earlier name of [`Self::put_with_ttl`].
    #[doc(hidden)]
    #[deprecated = "renamed to `put_with_ttl`"]
    pub fn put_for(&self, field: &str, value: &V, ttl: Duration) -> Result<(), CacheError> {
        self.put_with_ttl(field, value, ttl)
    }

    /// Removes every field that this node has seen. Does nothing if the cache is closed.
    #[doc(hidden)]
    #[deprecated = "use `try_clear`, which reports a closed cache"]
    pub fn clear(&self) {
        let _ = self.try_clear();
    }
}

impl Cache {
    /// The earlier name of [`Self::increment`].
    #[doc(hidden)]
    #[deprecated = "renamed to `increment`"]
    pub fn count(&self, key: &str, change: i64) -> Result<i64, CacheError> {
        self.increment(key, change)
    }

    /// The earlier name of [`Self::increment_with_ttl`].
    #[doc(hidden)]
    #[deprecated = "renamed to `increment_with_ttl`"]
    pub fn count_for(&self, key: &str, change: i64, ttl: Duration) -> Result<i64, CacheError> {
        self.increment_with_ttl(key, change, ttl)
    }

    /// The earlier name of [`Self::get_or_load_with_ttl`].
    #[doc(hidden)]
    #[deprecated = "renamed to `get_or_load_with_ttl`"]
    pub async fn get_or_load_for<T, E>(
        &self,
        key: &str,
        ttl: Duration,
        load: impl Future<Output = Result<T, E>>,
    ) -> Result<T, LoadError<E>>
    where
        T: Serialize + DeserializeOwned,
        E: Send + Sync + 'static,
    {
        self.get_or_load_with_ttl(key, ttl, load).await
    }

    /// Returns the value of a key. On a miss, calls `load` and caches its result, with or without a time to live.
    ///
    /// # Errors
    /// Any [`LoadError`].
    #[doc(hidden)]
    #[deprecated = "use `get_or_load_with_ttl`, or `get_or_load` for an entry that does not expire"]
    pub async fn get_with<T, E>(
        &self,
        key: &str,
        ttl: Option<Duration>,
        load: impl Future<Output = Result<T, E>>,
    ) -> Result<T, LoadError<E>>
    where
        T: Serialize + DeserializeOwned,
        E: Send + Sync + 'static,
    {
        match ttl {
            Some(ttl) => self.get_or_load_with_ttl(key, ttl, load).await,
            None => self.get_or_load(key, load).await,
        }
    }

    /// Removes every entry that this node has seen. Does nothing if the cache is closed.
    #[doc(hidden)]
    #[deprecated = "use `try_clear`, which reports a closed cache"]
    pub fn clear(&self) {
        let _ = self.try_clear();
    }

    /// Sets a key. The entry expires after `ttl`, or never if `ttl` is `None`.
    ///
    /// # Errors
    /// The same as [`Cache::put`].
    #[doc(hidden)]
    #[deprecated = "use `put_with_ttl`, or `put` for an entry that does not expire"]
    pub fn put_for<T: Serialize + ?Sized>(
        &self,
        key: &str,
        value: &T,
        ttl: Option<Duration>,
    ) -> Result<(), CacheError> {
        match ttl {
            Some(ttl) => self.put_with_ttl(key, value, ttl),
            None => self.put(key, value),
        }
    }

    /// Makes an entry expire `ttl` from now, or never if `ttl` is `None`.
    ///
    /// # Errors
    /// `NotOpen`.
    #[doc(hidden)]
    #[deprecated = "use `set_ttl`, or `clear_ttl` to remove the expiry"]
    pub fn touch(&self, key: &str, ttl: Option<Duration>) -> Result<bool, CacheError> {
        match ttl {
            Some(ttl) => self.set_ttl(key, ttl),
            None => self.clear_ttl(key),
        }
    }

    /// The earlier name of [`Self::put_if_absent_with_ttl`].
    #[doc(hidden)]
    #[deprecated = "renamed to `put_if_absent_with_ttl`"]
    pub fn put_if_absent_for<T: Serialize + ?Sized>(
        &self,
        key: &str,
        value: &T,
        ttl: Duration,
    ) -> Result<bool, CacheError> {
        self.put_if_absent_with_ttl(key, value, ttl)
    }
}
