//! A sorted set, which is a map without values.

use std::borrow::Borrow;
use std::fmt;
use std::ops::RangeBounds;

use super::OrdMap;
use super::iter::{IntoKeys, KeyRange, Keys};

/// A sorted set. The module `ordered` says how it differs from `BTreeSet`.
#[derive(Clone, PartialEq, Eq)]
pub struct OrdSet<K>(OrdMap<K, ()>);

impl<K> OrdSet<K> {
    pub const fn new() -> Self {
        Self(OrdMap::new())
    }

    pub const fn len(&self) -> usize {
        self.0.len
    }

    pub const fn is_empty(&self) -> bool {
        self.0.len == 0
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    pub fn iter(&self) -> Keys<'_, K, ()> {
        self.0.keys()
    }

    pub fn first(&self) -> Option<&K> {
        Some(self.0.first_key_value()?.0)
    }

    pub fn last(&self) -> Option<&K> {
        Some(self.0.last_key_value()?.0)
    }

    pub fn pop_first(&mut self) -> Option<K> {
        Some(self.0.pop_first()?.0)
    }

    pub fn pop_last(&mut self) -> Option<K> {
        Some(self.0.pop_last()?.0)
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K) -> bool) {
        self.0.remove_all(&mut |key, ()| !keep(key));
    }
}

impl<K: Ord> OrdSet<K> {
    pub fn contains<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.0.contains_key(key)
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&K>
    where
        K: Borrow<Q>,
    {
        Some(self.0.get_key_value(key)?.0)
    }

    pub fn insert(&mut self, key: K) -> bool {
        self.0.insert(key, ()).is_none()
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.0.remove(key).is_some()
    }

    pub fn take<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<K>
    where
        K: Borrow<Q>,
    {
        Some(self.0.remove_entry(key)?.0)
    }

    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> KeyRange<'_, K, ()>
    where
        K: Borrow<Q>,
    {
        KeyRange(self.0.range(range))
    }

    #[must_use]
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        Self(self.0.split_off(key))
    }

    pub fn extract_if(
        &mut self,
        range: impl RangeBounds<K>,
        mut wanted: impl FnMut(&K) -> bool,
    ) -> impl Iterator<Item = K> {
        let mut cursor = self.0.cursor(range.start_bound(), range.end_bound());
        std::iter::from_fn(move || {
            Some(self.0.remove_next(&mut cursor, &mut |key, ()| wanted(key))?.0)
        })
    }

    pub fn difference<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a K> {
        self.iter().filter(|key| !other.contains(*key))
    }

    pub fn intersection<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a K> {
        self.iter().filter(|key| other.contains(*key))
    }

    pub fn is_subset(&self, other: &Self) -> bool {
        self.difference(other).next().is_none()
    }
}

impl<K> IntoIterator for OrdSet<K> {
    type Item = K;
    type IntoIter = IntoKeys<K, ()>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_keys()
    }
}

impl<'a, K> IntoIterator for &'a OrdSet<K> {
    type Item = &'a K;
    type IntoIter = Keys<'a, K, ()>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K: Ord> Extend<K> for OrdSet<K> {
    fn extend<I: IntoIterator<Item = K>>(&mut self, keys: I) {
        for key in keys {
            self.insert(key);
        }
    }
}

impl<'a, K: Ord + Copy> Extend<&'a K> for OrdSet<K> {
    fn extend<I: IntoIterator<Item = &'a K>>(&mut self, keys: I) {
        self.extend(keys.into_iter().copied());
    }
}

impl<K: Ord> FromIterator<K> for OrdSet<K> {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> Self {
        let mut set = Self::new();
        set.extend(keys);
        set
    }
}

impl<K: Ord, const N: usize> From<[K; N]> for OrdSet<K> {
    fn from(keys: [K; N]) -> Self {
        Self::from_iter(keys)
    }
}

impl<K> Default for OrdSet<K> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug> fmt::Debug for OrdSet<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self).finish()
    }
}
