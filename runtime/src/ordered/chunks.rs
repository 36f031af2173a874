//! The storage of a map: a sorted list of sorted chunks, so that a change moves only the entries of one chunk.

#![expect(clippy::indexing_slicing, reason = "a `Place` comes from a search in the same map")]

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::mem::{self, ManuallyDrop};
use std::ops::{Bound, RangeFrom};

use super::iter::{IterMut, Range};

/// A chunk with this many entries is split before it takes another.
pub(super) const CHUNK_LEN_MAX: usize = 64;

/// Two neighbours are merged once they have only this many entries together, so that a map that shrinks frees its memory.
const MERGED_LEN_MAX: usize = CHUNK_LEN_MAX / 2;

pub(super) type Chunk<K, V> = Vec<(K, V)>;

/// The position of an entry, or the position after the last entry of a chunk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    chunk: usize,
    index: usize,
}

impl Place {
    pub(super) const FIRST: Self = Self { chunk: 0, index: 0 };
}

/// The entries that a removing walk has yet to visit.
pub(super) struct Cursor {
    next: Place,
    remaining: usize,
}

/// A sorted map. The module `ordered` says how it differs from `BTreeMap`.
pub struct OrdMap<K, V> {
    /// A chunk is empty only if it is the only one. `ManuallyDrop` keeps the entries out of the owner's drop glue, which
    /// rustc copies into each codegen unit.
    pub(super) chunks: ManuallyDrop<Vec<Chunk<K, V>>>,
    pub(super) len: usize,
}

impl<K, V> Drop for OrdMap<K, V> {
    #[inline(never)]
    fn drop(&mut self) {
        drop(mem::take(&mut *self.chunks));
    }
}

impl<K, V> OrdMap<K, V> {
    pub(super) fn at(&self, place: Place) -> &(K, V) {
        &self.chunks.as_slice()[place.chunk].as_slice()[place.index]
    }

    pub(super) fn at_mut(&mut self, place: Place) -> &mut (K, V) {
        &mut self.chunks.as_mut_slice()[place.chunk].as_mut_slice()[place.index]
    }

    /// Returns the place of the last entry.
    pub(super) fn last_place(&self) -> Option<Place> {
        let end = self.end();
        Some(Place { index: end.index.checked_sub(1)?, ..end })
    }

    fn end(&self) -> Place {
        match self.chunks.as_slice() {
            [before @ .., last] => Place { chunk: before.len(), index: last.len() },
            [] => Place::FIRST,
        }
    }

    /// Returns the place of a key, or fails with the place where the key belongs.
    #[inline(never)]
    pub(super) fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Place, Place>
    where
        K: Borrow<Q>,
    {
        let chunks = self.chunks.as_slice();
        let [before @ .., last] = chunks else { return Err(Place::FIRST) };
        // An empty chunk is the only one, so the map is empty.
        let [earlier @ .., (greatest, _)] = last.as_slice() else { return Err(Place::FIRST) };

        // Pids and most other keys ascend, and the newest entry is the one that is used most.
        match key.cmp(greatest.borrow()) {
            Ordering::Less => {}
            Ordering::Equal => return Ok(Place { chunk: before.len(), index: earlier.len() }),
            Ordering::Greater => return Err(Place { chunk: before.len(), index: last.len() }),
        }

        // Find the last chunk that does not begin after the key.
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
        let (mut index, mut end) = (0, entries.len());
        while index < end {
            let middle = (index + end) / 2;
            match key.cmp(entries[middle].0.borrow()) {
                Ordering::Less => end = middle,
                Ordering::Equal => return Ok(Place { chunk, index: middle }),
                Ordering::Greater => index = middle + 1,
            }
        }
        Err(Place { chunk, index })
    }

    /// Inserts an entry, and returns its place, which differs from the given one if a split has moved it.
    #[inline(never)]
    pub(super) fn insert_at(&mut self, mut place: Place, entry: (K, V)) -> Place {
        let chunks = &mut *self.chunks;
        if chunks.is_empty() {
            chunks.insert(0, Vec::new());
        }

        let entries = &mut chunks.as_mut_slice()[place.chunk];
        if entries.len() == CHUNK_LEN_MAX {
            // Ascending keys should leave full chunks behind.
            let is_appended = place.index == CHUNK_LEN_MAX;
            let kept = if is_appended { CHUNK_LEN_MAX - 1 } else { CHUNK_LEN_MAX / 2 };
            let upper = entries.split_off(kept);
            chunks.insert(place.chunk + 1, upper);
            if place.index > kept {
                place = Place { chunk: place.chunk + 1, index: place.index - kept };
            }
        }

        chunks.as_mut_slice()[place.chunk].insert(place.index, entry);
        self.len += 1;
        place
    }

    pub(super) fn remove_at(&mut self, mut place: Place) -> (K, V) {
        self.remove_and_follow(&mut place)
    }

    /// Removes an entry, and updates the place so that it still lies before the following entry.
    #[inline(never)]
    fn remove_and_follow(&mut self, place: &mut Place) -> (K, V) {
        let chunks = self.chunks.as_mut_slice();
        let Place { chunk, index } = *place;
        let entry = chunks[chunk].remove(index);
        self.len -= 1;

        let len = chunks[chunk].len();
        if chunk > 0 && should_merge(len, chunks[chunk - 1].len()) {
            *place = Place { chunk: chunk - 1, index: chunks[chunk - 1].len() + index };
            self.merge_with_next(chunk - 1);
        } else if chunk + 1 < chunks.len() && should_merge(len, chunks[chunk + 1].len()) {
            self.merge_with_next(chunk);
        }
        entry
    }

    #[inline(never)]
    fn merge_with_next(&mut self, chunk: usize) {
        let mut next = self.chunks.remove(chunk + 1);
        self.chunks.as_mut_slice()[chunk].append(&mut next);
    }

    #[inline(never)]
    pub(super) fn remove_all(&mut self, is_wanted: &mut dyn FnMut(&K, &mut V) -> bool) {
        let mut cursor = Cursor { next: Place::FIRST, remaining: self.len };
        while self.remove_next(&mut cursor, is_wanted).is_some() {}
    }

    /// Advances the cursor to the next wanted entry, and removes that entry.
    #[inline(never)]
    pub(super) fn remove_next(
        &mut self,
        Cursor { next, remaining }: &mut Cursor,
        is_wanted: &mut dyn FnMut(&K, &mut V) -> bool,
    ) -> Option<(K, V)> {
        while *remaining > 0 {
            *remaining -= 1;
            if next.index == self.chunks.as_slice()[next.chunk].len() {
                *next = Place { chunk: next.chunk + 1, index: 0 };
            }

            let (key, value) = self.at_mut(*next);
            if is_wanted(key, value) {
                return Some(self.remove_and_follow(next));
            }
            next.index += 1;
        }
        None
    }

    #[inline(never)]
    pub(super) fn between(&self, places: std::ops::Range<Place>) -> Range<'_, K, V> {
        let std::ops::Range { start, end } = places;
        if start >= end {
            return Range::EMPTY;
        }

        let chunks = self.chunks.as_slice();
        let first = chunks[start.chunk].as_slice();
        if start.chunk == end.chunk {
            return Range { front: &first[start.index..end.index], chunks: &[], back: &[] };
        }
        Range {
            front: &first[start.index..],
            chunks: &chunks[start.chunk + 1..end.chunk],
            back: &chunks[end.chunk].as_slice()[..end.index],
        }
    }
}

impl<K: Ord, V> OrdMap<K, V> {
    pub fn range_mut(&mut self, range: RangeFrom<K>) -> IterMut<'_, K, V> {
        let start = before(self.find(&range.start));
        match &mut self.chunks.as_mut_slice()[start.chunk..] {
            [first, rest @ ..] => {
                IterMut { front: first[start.index..].iter_mut(), chunks: rest.iter_mut() }
            }
            [] => IterMut { front: [].iter_mut(), chunks: [].iter_mut() },
        }
    }

    #[inline(never)]
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        let start = before(self.find(key));
        let Some(entries) = self.chunks.get_mut(start.chunk) else { return Self::new() };
        let first = entries.split_off(start.index);
        let mut chunks = self.chunks.split_off(start.chunk + 1);

        // Neither map may keep an empty chunk.
        if start.index == 0 {
            self.chunks.pop();
        }
        if !first.is_empty() {
            chunks.insert(0, first);
        }

        let len = total_len(&chunks);
        self.len -= len;
        Self { chunks: ManuallyDrop::new(chunks), len }
    }

    #[inline(never)]
    pub(super) fn cursor(&self, start: Bound<&K>, end: Bound<&K>) -> Cursor {
        let places = self.places(start, end);
        let next = places.start;
        let Range { front, chunks, back } = self.between(places);
        Cursor { next, remaining: front.len() + total_len(chunks) + back.len() }
    }

    #[inline(never)]
    pub(super) fn places<Q: Ord + ?Sized>(
        &self,
        start: Bound<&Q>,
        end: Bound<&Q>,
    ) -> std::ops::Range<Place>
    where
        K: Borrow<Q>,
    {
        let start = match start {
            Bound::Included(key) => before(self.find(key)),
            Bound::Excluded(key) => after(self.find(key)),
            Bound::Unbounded => Place::FIRST,
        };
        let end = match end {
            Bound::Included(key) => after(self.find(key)),
            Bound::Excluded(key) => before(self.find(key)),
            Bound::Unbounded => self.end(),
        };
        start..end
    }
}

/// Returns the place before the key that was searched for.
#[inline]
const fn before(found: Result<Place, Place>) -> Place {
    let (Ok(place) | Err(place)) = found;
    place
}

/// Returns the place after the key that was searched for.
#[inline]
const fn after(found: Result<Place, Place>) -> Place {
    match found {
        Ok(place) => Place { index: place.index + 1, ..place },
        Err(place) => place,
    }
}

#[inline]
const fn should_merge(len: usize, neighbour_len: usize) -> bool {
    len == 0 || len + neighbour_len <= MERGED_LEN_MAX
}

fn total_len<K, V>(chunks: &[Chunk<K, V>]) -> usize {
    let mut len = 0;
    for entries in chunks {
        len += entries.len();
    }
    len
}
