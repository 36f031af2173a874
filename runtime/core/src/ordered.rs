//! A sorted map and a sorted set that are cheap to compile.
//!
//! They iterate and serialize like `BTreeMap` and `BTreeSet`. The entries are kept in a sorted list of sorted chunks, so
//! an insertion moves at most one chunk's entries. The functions that do the work are never inlined, which also lets a
//! crate reuse the instances of its dependencies.
#![expect(clippy::indexing_slicing, reason = "a `Place` comes from a search in the same map")]
#![expect(missing_debug_implementations, reason = "the methods are those of `BTreeMap`")]

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::marker::PhantomData;
use std::mem::{self, ManuallyDrop};
use std::ops::{Bound, Index, RangeBounds, RangeFrom};
use std::{fmt, slice, vec};

use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A chunk is split when it has this many entries.
const CHUNK_LEN_MAX: usize = 64;

type Chunk<K, V> = Vec<(K, V)>;

/// The index of a chunk, and an index in that chunk.
type Place = (usize, usize);

pub struct OrdMap<K, V> {
    /// A chunk is empty only if it is the only one. `ManuallyDrop` keeps the entries out of the owner's drop glue, which
    /// rustc copies into each codegen unit.
    chunks: ManuallyDrop<Vec<Chunk<K, V>>>,
    len: usize,
}

impl<K, V> Drop for OrdMap<K, V> {
    #[inline(never)]
    fn drop(&mut self) {
        drop(mem::take(&mut *self.chunks));
    }
}

impl<K, V> OrdMap<K, V> {
    pub const fn new() -> Self {
        Self { chunks: ManuallyDrop::new(Vec::new()), len: 0 }
    }

    pub const fn len(&self) -> usize {
        self.len
    }

    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn clear(&mut self) {
        *self = Self::new();
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter { range: Range { front: &[], chunks: &self.chunks, back: &[] }, len: self.len }
    }

    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        IterMut { front: [].iter_mut(), chunks: self.chunks.iter_mut() }
    }

    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys(self.iter())
    }

    pub fn values(&self) -> Values<'_, K, V> {
        Values(self.iter())
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }

    pub fn into_keys(self) -> IntoKeys<K, V> {
        IntoKeys(self.into_iter())
    }

    pub fn into_values(self) -> IntoValues<K, V> {
        IntoValues(self.into_iter())
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        let [chunk, ..] = self.chunks.as_slice() else { return None };
        let [(key, value), ..] = chunk.as_slice() else { return None };
        Some((key, value))
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        let [.., chunk] = self.chunks.as_slice() else { return None };
        let [.., (key, value)] = chunk.as_slice() else { return None };
        Some((key, value))
    }

    pub fn first_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        if self.len == 0 { None } else { Some(OccupiedEntry { map: self, place: (0, 0) }) }
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        if self.len == 0 { None } else { Some(self.remove_at((0, 0))) }
    }

    pub fn pop_last(&mut self) -> Option<(K, V)> {
        let (chunk, end) = self.end();
        if self.len == 0 { None } else { Some(self.remove_at((chunk, end - 1))) }
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.remove_all(&mut |key, value| !keep(key, value));
    }

    #[inline(never)]
    fn remove_all(&mut self, wanted: &mut dyn FnMut(&K, &mut V) -> bool) {
        let mut cursor = ((0, 0), self.len);
        while self.remove_next(&mut cursor, wanted).is_some() {}
    }

    /// Removes the next wanted entry among `left` entries. The place stays valid if its chunk is merged with the next.
    #[inline(never)]
    fn remove_next(
        &mut self,
        ((chunk, at), left): &mut (Place, usize),
        wanted: &mut dyn FnMut(&K, &mut V) -> bool,
    ) -> Option<(K, V)> {
        while *left > 0 {
            if *at == self.chunks.as_slice()[*chunk].len() {
                (*chunk, *at) = (*chunk + 1, 0);
            }
            *left -= 1;
            let (key, value) = self.at_mut((*chunk, *at));
            if wanted(key, value) {
                return Some(self.remove_at((*chunk, *at)));
            }
            *at += 1;
        }
        None
    }

    pub fn last_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        let (chunk, end) = self.end();
        if self.len == 0 {
            None
        } else {
            Some(OccupiedEntry { map: self, place: (chunk, end - 1) })
        }
    }

    fn end(&self) -> Place {
        match self.chunks.as_slice() {
            [before @ .., last] => (before.len(), last.len()),
            [] => (0, 0),
        }
    }

    fn at(&self, (chunk, at): Place) -> &(K, V) {
        &self.chunks.as_slice()[chunk].as_slice()[at]
    }

    fn at_mut(&mut self, (chunk, at): Place) -> &mut (K, V) {
        &mut self.chunks.as_mut_slice()[chunk].as_mut_slice()[at]
    }

    /// Returns the place of a key, or where it belongs.
    #[inline(never)]
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Place, Place>
    where
        K: Borrow<Q>,
    {
        if self.len == 0 {
            return Err((0, 0));
        }
        let chunks = self.chunks.as_slice();
        let (mut chunk, mut end) = (0, chunks.len());
        while end - chunk > 1 {
            let middle = (chunk + end) / 2;
            if key.cmp(chunks[middle].as_slice()[0].0.borrow()).is_lt() {
                end = middle;
            } else {
                chunk = middle;
            }
        }
        let entries = chunks[chunk].as_slice();
        let (mut at, mut end) = (0, entries.len());
        while at < end {
            let middle = (at + end) / 2;
            match key.cmp(entries[middle].0.borrow()) {
                Ordering::Less => end = middle,
                Ordering::Equal => return Ok((chunk, middle)),
                Ordering::Greater => at = middle + 1,
            }
        }
        Err((chunk, at))
    }

    #[inline(never)]
    fn insert_at(&mut self, (mut chunk, mut at): Place, entry: (K, V)) -> Place {
        let chunks = &mut *self.chunks;
        let added = match chunks.as_mut_slice().get_mut(chunk) {
            Some(entries) if entries.len() < CHUNK_LEN_MAX => None,
            Some(entries) => {
                // Ascending keys leave full chunks behind.
                let kept = if at == CHUNK_LEN_MAX { at - 1 } else { CHUNK_LEN_MAX / 2 };
                let index = chunk + 1;
                if at > kept {
                    (chunk, at) = (index, at - kept);
                }
                Some((index, entries.split_off(kept)))
            }
            None => Some((0, Vec::new())),
        };
        if let Some((index, entries)) = added {
            chunks.insert(index, entries);
        }
        self.len += 1;
        chunks.as_mut_slice()[chunk].insert(at, entry);
        (chunk, at)
    }

    #[inline(never)]
    fn remove_at(&mut self, (chunk, at): Place) -> (K, V) {
        let chunks = &mut *self.chunks;
        let entry = chunks.as_mut_slice()[chunk].remove(at);
        self.len -= 1;
        let spent = match &mut chunks.as_mut_slice()[chunk..] {
            [entries, _, ..] if entries.is_empty() => chunk,
            [entries] if entries.is_empty() && chunk > 0 => chunk,
            [entries, next, ..] if entries.len() + next.len() <= CHUNK_LEN_MAX / 2 => {
                entries.append(next);
                chunk + 1
            }
            _ => return entry,
        };
        chunks.remove(spent);
        entry
    }

    #[inline(never)]
    fn between(&self, start: Place, end: Place) -> Range<'_, K, V> {
        let chunks = self.chunks.as_slice();
        if start >= end {
            return Range { front: &[], chunks: &[], back: &[] };
        }
        let (first, last) = (chunks[start.0].as_slice(), chunks[end.0].as_slice());
        if start.0 == end.0 {
            return Range { front: &first[start.1..end.1], chunks: &[], back: &[] };
        }
        Range {
            front: &first[start.1..],
            chunks: &chunks[start.0 + 1..end.0],
            back: &last[..end.1],
        }
    }
}

impl<K: Ord, V> OrdMap<K, V> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        match self.get_key_value(key) {
            Some((_, value)) => Some(value),
            None => None,
        }
    }

    #[inline(never)]
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let Ok(place) = self.find(key) else { return None };
        let (key, value) = self.at(place);
        Some((key, value))
    }

    #[inline(never)]
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let Ok(place) = self.find(key) else { return None };
        Some(&mut self.at_mut(place).1)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        matches!(self.find(key), Ok(_))
    }

    #[inline(never)]
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok(place) => Some(mem::replace(&mut self.at_mut(place).1, value)),
            Err(place) => {
                self.insert_at(place, (key, value));
                None
            }
        }
    }

    #[inline(never)]
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let Ok(place) = self.find(key) else { return None };
        Some(self.remove_at(place).1)
    }

    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let Ok(place) = self.find(key) else { return None };
        Some(self.remove_at(place))
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        match self.find(&key) {
            Ok(place) => Entry::Occupied(OccupiedEntry { map: self, place }),
            Err(place) => Entry::Vacant(VacantEntry { map: self, place, key }),
        }
    }

    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Range<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (start, end) = self.places(range.start_bound(), range.end_bound());
        self.between(start, end)
    }

    pub fn range_mut(&mut self, range: RangeFrom<K>) -> IterMut<'_, K, V> {
        let (Ok((chunk, at)) | Err((chunk, at))) = self.find(&range.start);
        let mut chunks = self.chunks.as_mut_slice()[chunk..].iter_mut();
        let front = chunks.next().map(|entries| &mut entries[at..]).unwrap_or_default();
        IterMut { front: front.iter_mut(), chunks }
    }

    pub fn extract_if(
        &mut self,
        range: impl RangeBounds<K>,
        mut wanted: impl FnMut(&K, &mut V) -> bool,
    ) -> impl Iterator<Item = (K, V)> {
        let mut cursor = self.cursor(range.start_bound(), range.end_bound());
        std::iter::from_fn(move || self.remove_next(&mut cursor, &mut wanted))
    }

    #[inline(never)]
    fn cursor(&self, start: Bound<&K>, end: Bound<&K>) -> (Place, usize) {
        let (start, end) = self.places(start, end);
        let Range { front, chunks, back } = self.between(start, end);
        let mut len = front.len() + back.len();
        for entries in chunks {
            len += entries.len();
        }
        (start, len)
    }

    #[inline(never)]
    fn places<Q: Ord + ?Sized>(&self, start: Bound<&Q>, end: Bound<&Q>) -> (Place, Place)
    where
        K: Borrow<Q>,
    {
        let place = |key, skip| match self.find::<Q>(key) {
            Ok((chunk, at)) => (chunk, at + skip),
            Err(place) => place,
        };
        let start = match start {
            Bound::Included(key) => place(key, 0),
            Bound::Excluded(key) => place(key, 1),
            Bound::Unbounded => (0, 0),
        };
        let end = match end {
            Bound::Included(key) => place(key, 1),
            Bound::Excluded(key) => place(key, 0),
            Bound::Unbounded => self.end(),
        };
        (start, end)
    }

    #[inline(never)]
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        let (Ok((chunk, at)) | Err((chunk, at))) = self.find(key);
        let Some(entries) = self.chunks.get_mut(chunk) else { return Self::new() };
        let first = entries.split_off(at);
        let mut chunks = self.chunks.split_off(chunk + 1);
        if at == 0 {
            self.chunks.pop();
        }
        if !first.is_empty() {
            chunks.insert(0, first);
        }
        let mut len = 0;
        for entries in &chunks {
            len += entries.len();
        }
        self.len -= len;
        Self { chunks: ManuallyDrop::new(chunks), len }
    }

    pub fn append(&mut self, other: &mut Self) {
        self.extend(mem::take(other));
    }
}

pub enum Entry<'a, K, V> {
    Vacant(VacantEntry<'a, K, V>),
    Occupied(OccupiedEntry<'a, K, V>),
}

pub struct VacantEntry<'a, K, V> {
    map: &'a mut OrdMap<K, V>,
    place: Place,
    key: K,
}

pub struct OccupiedEntry<'a, K, V> {
    map: &'a mut OrdMap<K, V>,
    place: Place,
}

impl<'a, K, V> Entry<'a, K, V> {
    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    pub fn or_insert_with(self, make: impl FnOnce() -> V) -> &'a mut V {
        match self {
            Self::Vacant(entry) => entry.insert(make()),
            Self::Occupied(entry) => entry.into_mut(),
        }
    }

    pub fn or_insert_with_key(self, make: impl FnOnce(&K) -> V) -> &'a mut V {
        match self {
            Self::Vacant(entry) => {
                let value = make(&entry.key);
                entry.insert(value)
            }
            Self::Occupied(entry) => entry.into_mut(),
        }
    }

    #[inline(never)]
    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }

    pub fn and_modify(mut self, modify: impl FnOnce(&mut V)) -> Self {
        if let Self::Occupied(entry) = &mut self {
            modify(entry.get_mut());
        }
        self
    }
}

impl<'a, K, V> VacantEntry<'a, K, V> {
    pub fn key(&self) -> &K {
        &self.key
    }

    pub fn insert(self, value: V) -> &'a mut V {
        self.insert_entry(value).into_mut()
    }

    pub fn insert_entry(self, value: V) -> OccupiedEntry<'a, K, V> {
        let place = self.map.insert_at(self.place, (self.key, value));
        OccupiedEntry { map: self.map, place }
    }
}

impl<'a, K, V> OccupiedEntry<'a, K, V> {
    pub fn key(&self) -> &K {
        &self.map.at(self.place).0
    }

    pub fn get(&self) -> &V {
        &self.map.at(self.place).1
    }

    pub fn get_mut(&mut self) -> &mut V {
        &mut self.map.at_mut(self.place).1
    }

    pub fn into_mut(self) -> &'a mut V {
        &mut self.map.at_mut(self.place).1
    }

    pub fn insert(&mut self, value: V) -> V {
        mem::replace(self.get_mut(), value)
    }

    pub fn remove(self) -> V {
        self.remove_entry().1
    }

    pub fn remove_entry(self) -> (K, V) {
        self.map.remove_at(self.place)
    }
}

pub struct Range<'a, K, V> {
    front: &'a [(K, V)],
    chunks: &'a [Chunk<K, V>],
    back: &'a [(K, V)],
}

impl<'a, K, V> Iterator for Range<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        if let [] = self.front {
            self.front = if let [chunk, rest @ ..] = self.chunks {
                self.chunks = rest;
                chunk.as_slice()
            } else {
                mem::replace(&mut self.back, &[])
            };
        }
        let [(key, value), rest @ ..] = self.front else { return None };
        self.front = rest;
        Some((key, value))
    }
}

impl<K, V> DoubleEndedIterator for Range<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if let [] = self.back {
            self.back = if let [rest @ .., chunk] = self.chunks {
                self.chunks = rest;
                chunk.as_slice()
            } else {
                mem::replace(&mut self.front, &[])
            };
        }
        let [rest @ .., (key, value)] = self.back else { return None };
        self.back = rest;
        Some((key, value))
    }
}

impl<K, V> Clone for Range<'_, K, V> {
    fn clone(&self) -> Self {
        Self { ..*self }
    }
}

pub struct Iter<'a, K, V> {
    range: Range<'a, K, V>,
    len: usize,
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        self.len = self.len.saturating_sub(1);
        self.range.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

impl<K, V> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.len = self.len.saturating_sub(1);
        self.range.next_back()
    }
}

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self { range: self.range.clone(), len: self.len }
    }
}

pub struct IterMut<'a, K, V> {
    front: slice::IterMut<'a, (K, V)>,
    chunks: slice::IterMut<'a, Chunk<K, V>>,
}

impl<'a, K, V> Iterator for IterMut<'a, K, V> {
    type Item = (&'a K, &'a mut V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.front.next() {
                return Some((key, value));
            }
            self.front = self.chunks.next()?.iter_mut();
        }
    }
}

pub struct IntoIter<K, V> {
    front: vec::IntoIter<(K, V)>,
    chunks: vec::IntoIter<Chunk<K, V>>,
    len: usize,
}

impl<K, V> Iterator for IntoIter<K, V> {
    type Item = (K, V);

    #[inline(never)]
    fn next(&mut self) -> Option<(K, V)> {
        self.len = self.len.checked_sub(1)?;
        if self.front.len() == 0 {
            self.front = self.chunks.next()?.into_iter();
        }
        self.front.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

/// Defines an iterator over one half of each entry.
macro_rules! half {
    ($name:ident<$($life:lifetime)?>($inner:ident) -> $item:ty, $index:tt $(, $back:ident)?) => {
        pub struct $name<$($life,)? K, V>($inner<$($life,)? K, V>);

        impl<$($life,)? K, V> Iterator for $name<$($life,)? K, V> {
            type Item = $item;

            fn next(&mut self) -> Option<$item> {
                match self.0.next() {
                    Some(entry) => Some(entry.$index),
                    None => None,
                }
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                self.0.size_hint()
            }
        }

        $(impl<K, V> DoubleEndedIterator for $name<'_, K, V> {
            fn $back(&mut self) -> Option<Self::Item> {
                self.0.next_back().map(|entry| entry.$index)
            }
        }

        impl<K, V> Clone for $name<'_, K, V> {
            fn clone(&self) -> Self {
                Self(self.0.clone())
            }
        })?
    };
}

half!(Keys<'a>(Iter) -> &'a K, 0, next_back);
half!(Values<'a>(Iter) -> &'a V, 1, next_back);
half!(KeyRange<'a>(Range) -> &'a K, 0, next_back);
half!(IntoKeys<>(IntoIter) -> K, 0);
half!(IntoValues<>(IntoIter) -> V, 1);

impl<K, V> ExactSizeIterator for Keys<'_, K, V> {}
impl<K, V> ExactSizeIterator for Values<'_, K, V> {}

impl<K, V> IntoIterator for OrdMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    fn into_iter(mut self) -> IntoIter<K, V> {
        let chunks = mem::take(&mut *self.chunks).into_iter();
        IntoIter { front: vec::IntoIter::default(), chunks, len: self.len }
    }
}

impl<'a, K, V> IntoIterator for &'a OrdMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Iter<'a, K, V> {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut OrdMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> IterMut<'a, K, V> {
        self.iter_mut()
    }
}

impl<K: Ord, V> Extend<(K, V)> for OrdMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for OrdMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for OrdMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for OrdMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has no such key")
    }
}

impl<K, V> Default for OrdMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Clone, V: Clone> Clone for OrdMap<K, V> {
    #[inline(never)]
    fn clone(&self) -> Self {
        Self { chunks: self.chunks.clone(), len: self.len }
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for OrdMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        let mut others = other.iter();
        self.len == other.len && self.iter().all(|entry| Some(entry) == others.next())
    }
}

impl<K: Eq, V: Eq> Eq for OrdMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for OrdMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut map = f.debug_map();
        for (key, value) in self {
            map.entry(key, value);
        }
        map.finish()
    }
}

impl<K: Serialize, V: Serialize> Serialize for OrdMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self)
    }
}

struct Collect<T>(PhantomData<T>);

impl<'de, K: Ord + Deserialize<'de>, V: Deserialize<'de>> Visitor<'de> for Collect<OrdMap<K, V>> {
    type Value = OrdMap<K, V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let mut map = OrdMap::new();
        while let Some((key, value)) = entries.next_entry()? {
            map.insert(key, value);
        }
        Ok(map)
    }
}

impl<'de, K: Ord + Deserialize<'de>, V: Deserialize<'de>> Deserialize<'de> for OrdMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Collect::<Self>(PhantomData))
    }
}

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

    pub fn replace(&mut self, key: K) -> Option<K> {
        match self.0.find(&key) {
            Ok(place) => Some(mem::replace(&mut self.0.at_mut(place).0, key)),
            Err(place) => {
                self.0.insert_at(place, (key, ()));
                None
            }
        }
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

    pub fn append(&mut self, other: &mut Self) {
        self.0.append(&mut other.0);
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

    pub fn is_disjoint(&self, other: &Self) -> bool {
        self.intersection(other).next().is_none()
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

impl<K: Serialize> Serialize for OrdSet<K> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self)
    }
}

impl<'de, K: Ord + Deserialize<'de>> Visitor<'de> for Collect<OrdSet<K>> {
    type Value = OrdSet<K>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut keys: A) -> Result<Self::Value, A::Error> {
        let mut set = OrdSet::new();
        while let Some(key) = keys.next_element()? {
            set.insert(key);
        }
        Ok(set)
    }
}

impl<'de, K: Ord + Deserialize<'de>> Deserialize<'de> for OrdSet<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Collect::<Self>(PhantomData))
    }
}
