//! The iterators of maps and sets.

#![expect(missing_debug_implementations, reason = "these values are never stored or logged")]

use std::{mem, slice, vec};

use super::chunks::Chunk;

/// Yields the entries of `front`, then those of `chunks`, and then those of `back`.
pub struct Range<'a, K, V> {
    pub(super) front: &'a [(K, V)],
    pub(super) chunks: &'a [Chunk<K, V>],
    pub(super) back: &'a [(K, V)],
}

impl<K, V> Range<'_, K, V> {
    pub(super) const EMPTY: Self = Self { front: &[], chunks: &[], back: &[] };
}

impl<'a, K, V> Iterator for Range<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.front.is_empty() {
            self.front = if let [chunk, rest @ ..] = self.chunks {
                self.chunks = rest;
                chunk.as_slice()
            } else {
                mem::take(&mut self.back)
            };
        }
        let [(key, value), rest @ ..] = self.front else { return None };
        self.front = rest;
        Some((key, value))
    }
}

impl<K, V> DoubleEndedIterator for Range<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.back.is_empty() {
            self.back = if let [rest @ .., chunk] = self.chunks {
                self.chunks = rest;
                chunk.as_slice()
            } else {
                mem::take(&mut self.front)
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
    pub(super) range: Range<'a, K, V>,
    pub(super) len: usize,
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
    pub(super) front: slice::IterMut<'a, (K, V)>,
    pub(super) chunks: slice::IterMut<'a, Chunk<K, V>>,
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
    pub(super) front: vec::IntoIter<(K, V)>,
    pub(super) chunks: vec::IntoIter<Chunk<K, V>>,
    pub(super) len: usize,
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

/// Defines an iterator over the keys or the values. With `next_back`, it can also be reversed and cloned.
macro_rules! half {
    ($name:ident<$($life:lifetime)?>($inner:ident) -> $item:ty, $index:tt $(, $back:ident)?) => {
        pub struct $name<$($life,)? K, V>(pub(super) $inner<$($life,)? K, V>);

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
