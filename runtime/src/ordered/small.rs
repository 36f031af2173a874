//! A sorted map for tables that usually have one entry, such as the timers, the links and the watchers of an actor.

use super::OrdMap;

/// A sorted map that needs no allocation for one entry. It stores a new greatest key inline, so adding and removing the newest
/// of ascending keys is cheap at any size.
#[derive(Debug)]
pub(crate) struct SmallMap<K, V> {
    earlier: OrdMap<K, V>,
    /// Its key is greater than all keys in `earlier`.
    last: Option<(K, V)>,
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        Self { earlier: OrdMap::new(), last: None }
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.earlier.len() + usize::from(self.last.is_some())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.earlier.keys().chain(self.last.as_ref().map(|(key, _)| key))
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.earlier.values().chain(self.last.as_ref().map(|(_, value)| value))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.earlier.iter().chain(self.last.as_ref().map(|(key, value)| (key, value)))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.earlier.iter_mut().chain(self.last.as_mut().map(|(key, value)| (&*key, value)))
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        match &mut self.last {
            Some((last, value)) if last == key => Some(value),
            Some(_) | None => self.earlier.get_mut(key),
        }
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        match &self.last {
            Some((last, value)) if last == key => Some(value),
            Some(_) | None => self.earlier.get(key),
        }
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        if let Some((last, value)) = self.last.take() {
            self.earlier.insert(last, value);
        }

        if self.earlier.last_key_value().is_none_or(|(greatest, _)| *greatest < key) {
            self.last = Some((key, value));
        } else {
            self.earlier.insert(key, value);
        }
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        match self.last.take_if(|(last, _)| last == key) {
            Some((_, value)) => Some(value),
            None => self.earlier.remove(key),
        }
    }

    pub(crate) fn pop_last(&mut self) -> Option<(K, V)> {
        self.last.take().or_else(|| self.earlier.pop_last())
    }

    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.earlier.retain(&mut keep);
        self.last.take_if(|(key, value)| !keep(key, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::splitmix::splitmix64;

    #[test]
    fn a_small_map_behaves_like_a_sorted_map() {
        let (mut small, mut model, mut seed) = (SmallMap::default(), OrdMap::new(), 1);
        for step in 0..2000 {
            let key = splitmix64(&mut seed) % 5;
            match splitmix64(&mut seed) % 6 {
                0 => assert_eq!(small.remove(&key), model.remove(&key)),
                1 => assert_eq!(small.pop_last(), model.pop_last()),
                2 => {
                    small.retain(|other, _| *other != key);
                    model.remove(&key);
                }
                _ => {
                    small.insert(key, step);
                    model.insert(key, step);
                }
            }
            assert!(small.keys().eq(model.keys()));
            assert!(small.iter().eq(model.iter()) && small.iter_mut().eq(model.iter_mut()));
            assert_eq!(small.get_mut(&key), model.get_mut(&key));
            assert_eq!((small.len(), small.get(&key)), (model.len(), model.get(&key)));
        }
    }
}
