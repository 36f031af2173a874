//! Sets and maps within a cache. Each element has a key of its own, so changes of different elements never conflict.
//!
//! The key is the name of the collection, a zero byte, and the element. A zero byte within the name is replaced by 0xFF,
//! which never occurs in UTF-8, so the keys of two collections cannot overlap.
//!
//! The entry of a set's element has no value, and its form (type tag) is that of the element. An element with the
//! form 0 is read unchecked.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::internal::services::{Form, decode_kept, encode_kept};

use super::{Cache, CacheEntry, CacheError};
use crate::proto::state::{Put, PutError};

/// Separates the name of a collection from an element.
const SEPARATOR: u8 = 0;

/// The start of all keys of a collection.
pub(super) fn prefix(name: &str) -> Vec<u8> {
    let name = name.bytes().map(|byte| if byte == SEPARATOR { u8::MAX } else { byte });
    name.chain([SEPARATOR]).collect()
}

/// Returns the name of the set or map to which an entry belongs.
pub(super) fn collection_of(entry: &CacheEntry) -> Option<String> {
    // Raw bytes are not a field of a map, although their key may contain a zero byte.
    if !entry.has_type() && !entry.bytes().is_empty() {
        return None;
    }

    let end = entry.key().iter().position(|byte| *byte == SEPARATOR)?;
    let name = entry.key().iter().take(end);
    String::from_utf8(name.map(|&byte| if byte == u8::MAX { SEPARATOR } else { byte }).collect())
        .ok()
}

/// A replicated set, stored in a cache under one name. [`Cache::set`] returns this handle, which is cheap to clone.
///
/// If one node adds an element while another removes it concurrently, the element stays (add wins).
///
/// An element is identified by its positional encoding on every node, so an enum in it may only gain
/// variants at the end. [`CacheSet::elements`] and [`CacheSet::contains`] check one variant of each element, and refuse
/// the element if that variant has moved. They do not check elements that were stored without a type tag. After any
/// other change of such an enum, `insert` and `remove` mistake one variant for another.
pub struct CacheSet<T> {
    cache: Cache,
    prefix: Vec<u8>,
    element: PhantomData<fn(T) -> T>,
}

/// A replicated map, stored in a cache under one name. [`Cache::map`] returns this handle, which is cheap to clone.
pub struct CacheMap<V> {
    cache: Cache,
    prefix: Vec<u8>,
    value: PhantomData<fn(V) -> V>,
}

/// # Sets and maps
impl Cache {
    /// Returns a handle to the replicated set with this name. A set that was never written to is empty.
    #[must_use]
    pub fn set<T: Serialize + DeserializeOwned>(&self, name: &str) -> CacheSet<T> {
        CacheSet { cache: self.clone(), prefix: prefix(name), element: PhantomData }
    }

    /// Returns a handle to the replicated map with this name. A map that was never written to is empty.
    #[must_use]
    pub fn map<V: Serialize + DeserializeOwned>(&self, name: &str) -> CacheMap<V> {
        CacheMap { cache: self.clone(), prefix: prefix(name), value: PhantomData }
    }

    fn remove_all(&self, prefix: &[u8]) -> Result<(), CacheError> {
        self.check_open()?;
        let entries = self.prefix(prefix);
        entries.iter().try_for_each(|entry| self.try_remove_bytes(entry.key()).map(drop))
    }
}

impl<T: Serialize + DeserializeOwned> CacheSet<T> {
    /// The key of an element, and the form of its encoding.
    fn key(&self, element: &T) -> Result<(Vec<u8>, Form), CacheError> {
        let (element, form) = encode_kept(element).map_err(CacheError::BadValue)?;
        Ok(([&self.prefix[..], &element].concat(), form))
    }

    fn element(&self, entry: &CacheEntry) -> Result<T, CacheError> {
        let bytes = entry.key().get(self.prefix.len()..).unwrap_or_default();
        decode_kept(bytes, entry.0.form()).map_err(CacheError::BadValue)
    }

    /// Adds an element. Returns `false` if it was already present.
    ///
    /// # Errors
    /// `BadValue` if the element does not serialize, and `Refused` if it is larger than about 4 KiB.
    pub fn insert(&self, element: &T) -> Result<bool, CacheError> {
        self.add(element, None)
    }

    /// Like [`CacheSet::insert`], but the element expires `ttl` from now, even if it was already present.
    ///
    /// # Errors
    /// The same as [`CacheSet::insert`].
    pub fn insert_with_ttl(&self, element: &T, ttl: Duration) -> Result<bool, CacheError> {
        self.add(element, Some(ttl))
    }

    fn add(&self, element: &T, ttl: Option<Duration>) -> Result<bool, CacheError> {
        let (key, form) = self.key(element)?;
        let put = Put { value: &[], form, ttl };
        // Write the element even if it is present, because another node may be removing it concurrently.
        let is_new = self.cache.apply(|state, now, outbox| {
            let current = state.table().get(&key);
            state.put(now, &key, &put, outbox)?;
            Ok::<_, PutError>(current.is_none_or(|current| current.is_over(now.at)))
        });
        Ok(is_new??)
    }

    /// Removes an element. Returns `false` if it was not present.
    ///
    /// # Errors
    /// `BadValue` if it does not serialize, and `NotOpen`.
    pub fn remove(&self, element: &T) -> Result<bool, CacheError> {
        self.cache.try_remove_bytes(&self.key(element)?.0)
    }

    /// Whether the set contains an element.
    ///
    /// # Errors
    /// `BadValue` if it does not serialize, or if its bytes were inserted as another type or variant.
    pub fn contains(&self, element: &T) -> Result<bool, CacheError> {
        let (key, form) = self.key(element)?;
        let Some(entry) = self.cache.entry(&key) else { return Ok(false) };
        if entry.has_type() && entry.0.form() != form {
            self.element(&entry)?;
        }
        Ok(true)
    }

    /// Returns the elements, sorted by their encoded bytes.
    ///
    /// # Errors
    /// `BadValue` if an element is not a `T`.
    pub fn elements(&self) -> Result<Vec<T>, CacheError> {
        self.cache.prefix(&self.prefix).iter().map(|entry| self.element(entry)).collect()
    }

    /// Removes every element that this node has seen.
    ///
    /// # Errors
    /// The same as [`Cache::try_clear`].
    pub fn try_clear(&self) -> Result<(), CacheError> {
        self.cache.remove_all(&self.prefix)
    }
}

impl<V: Serialize + DeserializeOwned> CacheMap<V> {
    fn key(&self, field: &str) -> Vec<u8> {
        [&self.prefix[..], field.as_bytes()].concat()
    }

    /// Sets a field.
    ///
    /// # Errors
    /// The same as [`Cache::put`].
    pub fn put(&self, field: &str, value: &V) -> Result<(), CacheError> {
        let (value, form) = self.cache.encode(value)?;
        self.cache.write(&self.key(field), &value, form, None)
    }

    /// Sets a field that expires after `ttl`.
    ///
    /// # Errors
    /// The same as [`Cache::put`].
    pub fn put_with_ttl(&self, field: &str, value: &V, ttl: Duration) -> Result<(), CacheError> {
        let (value, form) = self.cache.encode(value)?;
        self.cache.write(&self.key(field), &value, form, Some(ttl))
    }

    /// Sets a field, unless it holds this version or a higher one. Returns `false` if it does, and then writes nothing.
    ///
    /// Each field has its own version, and the rules of [`Cache::put_versioned`] apply to it.
    ///
    /// ```
    /// # fn f(cache: &starlings_cache::Cache) -> Result<(), starlings_cache::CacheError> {
    /// let scores = cache.map::<u32>("scores");
    /// assert!(scores.put_versioned("ada", 8, &120)?);
    /// assert!(!scores.put_versioned("ada", 7, &90)?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as [`Cache::put_versioned`].
    pub fn put_versioned(&self, field: &str, version: u64, value: &V) -> Result<bool, CacheError> {
        let (value, form) = self.cache.encode(value)?;
        let put = Put { value: &value, form, ttl: None };
        self.cache.write_versioned(&self.key(field), version, &put)
    }

    /// Like [`CacheMap::put_versioned`], but the field expires after `ttl`, as with [`Cache::put_versioned_with_ttl`].
    ///
    /// # Errors
    /// The same as [`Cache::put_versioned`].
    pub fn put_versioned_with_ttl(
        &self,
        field: &str,
        version: u64,
        value: &V,
        ttl: Duration,
    ) -> Result<bool, CacheError> {
        let (value, form) = self.cache.encode(value)?;
        let put = Put { value: &value, form, ttl: Some(ttl) };
        self.cache.write_versioned(&self.key(field), version, &put)
    }

    /// The value of a field.
    ///
    /// # Errors
    /// `BadValue` if it is not a `V`.
    pub fn get(&self, field: &str) -> Result<Option<V>, CacheError> {
        self.cache.entry(&self.key(field)).map(|entry| entry.read()).transpose()
    }

    /// Removes a field. Returns `false` if it had no value, or if the cache is closed.
    pub fn remove(&self, field: &str) -> bool {
        self.cache.remove_bytes(&self.key(field))
    }

    /// Like [`CacheMap::remove`], but fails if the cache is closed.
    ///
    /// # Errors
    /// The same as [`Cache::try_remove`].
    pub fn try_remove(&self, field: &str) -> Result<bool, CacheError> {
        self.cache.try_remove_bytes(&self.key(field))
    }

    /// Returns the fields with their values, sorted by name. Fields whose names are not UTF-8 are omitted.
    ///
    /// # Errors
    /// `BadValue` if a value is not a `V`.
    pub fn fields(&self) -> Result<Vec<(String, V)>, CacheError> {
        let entries = self.cache.prefix(&self.prefix);
        let field = |entry: &CacheEntry| {
            let name = entry.key().get(self.prefix.len()..).unwrap_or_default();
            let name = std::str::from_utf8(name).ok()?.to_owned();
            Some(entry.read().map(|value| (name, value)))
        };
        entries.iter().filter_map(field).collect()
    }

    /// Removes every field that this node has seen.
    ///
    /// # Errors
    /// The same as [`Cache::try_clear`].
    pub fn try_clear(&self) -> Result<(), CacheError> {
        self.cache.remove_all(&self.prefix)
    }
}

impl<T> Clone for CacheSet<T> {
    fn clone(&self) -> Self {
        let cache = self.cache.clone();
        let prefix = self.prefix.clone();
        Self { cache, prefix, element: PhantomData }
    }
}

impl<V> Clone for CacheMap<V> {
    fn clone(&self) -> Self {
        let cache = self.cache.clone();
        let prefix = self.prefix.clone();
        Self { cache, prefix, value: PhantomData }
    }
}

impl<T> fmt::Debug for CacheSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CacheSet").field(&String::from_utf8_lossy(&self.prefix)).finish()
    }
}

impl<V> fmt::Debug for CacheMap<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CacheMap").field(&String::from_utf8_lossy(&self.prefix)).finish()
    }
}
