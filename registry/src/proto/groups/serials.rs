//! A sorted copy-on-write set of serials, which is cheap to clone and cheap to change while clones are being read.
//!
//! The serials are stored in chunks. A change copies the affected chunk and the list of chunks, but only if a clone
//! still shares them.

use std::sync::Arc;

/// Most serials in one chunk. A chunk of 512 is copied in 100 ns, and 100,000 serials take about 300 chunks.
const CHUNK_LEN: usize = 512;

#[derive(Debug, Clone, Default)]
pub(super) struct Serials {
    /// No chunk is empty, and each begins above the end of the previous one.
    chunks: Arc<Vec<Arc<Vec<u64>>>>,
    len: usize,
}

impl Serials {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Adds a serial. Returns `false` if it was already present.
    pub(super) fn insert(&mut self, serial: u64) -> bool {
        let index = self.chunk_index(serial);
        let chunks = Arc::make_mut(&mut self.chunks);
        let Some(chunk) = chunks.get_mut(index) else {
            chunks.push(Arc::new(vec![serial]));
            self.len += 1;
            return true;
        };
        let Err(at) = chunk.binary_search(&serial) else {
            return false;
        };
        self.len += 1;
        let chunk = Arc::make_mut(chunk);
        if chunk.len() < CHUNK_LEN {
            chunk.insert(at, serial);
        } else if at == chunk.len() {
            // New actors have the greatest serials, so start a new chunk and leave this one full.
            chunks.insert(index + 1, Arc::new(vec![serial]));
        } else {
            let mut upper = chunk.split_off(CHUNK_LEN / 2);
            match at.checked_sub(CHUNK_LEN / 2) {
                Some(at) => upper.insert(at, serial),
                None => chunk.insert(at, serial),
            }
            chunks.insert(index + 1, Arc::new(upper));
        }
        true
    }

    /// Removes a serial. Returns `false` if it was not present.
    pub(super) fn remove(&mut self, serial: u64) -> bool {
        let index = self.chunk_index(serial);
        let Some(at) = self.chunks.get(index).and_then(|chunk| chunk.binary_search(&serial).ok())
        else {
            return false;
        };
        let chunks = Arc::make_mut(&mut self.chunks);
        if let Some(chunk) = chunks.get_mut(index) {
            let chunk = Arc::make_mut(chunk);
            chunk.remove(at);
            if chunk.is_empty() {
                chunks.remove(index);
            }
        }
        self.len -= 1;
        true
    }

    pub(super) fn contains(&self, serial: u64) -> bool {
        let chunk = self.chunks.get(self.chunk_index(serial));
        chunk.is_some_and(|chunk| chunk.binary_search(&serial).is_ok())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = u64> {
        self.chunks.iter().flat_map(|chunk| chunk.iter()).copied()
    }

    /// Returns the serial at an index, in sorted order.
    pub(super) fn get(&self, mut index: usize) -> Option<u64> {
        for chunk in self.chunks.iter() {
            match chunk.get(index) {
                Some(serial) => return Some(*serial),
                None => index -= chunk.len(),
            }
        }
        None
    }

    /// Returns the index of the chunk that holds a serial or would hold it: the last that begins at or below it.
    fn chunk_index(&self, serial: u64) -> usize {
        let begins = |chunk: &Arc<Vec<u64>>| chunk.first().is_some_and(|first| *first <= serial);
        self.chunks.partition_point(begins).saturating_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Goal: `Serials` behaves as a sorted set, and changes do not affect existing clones.
    #[test]
    fn serials_are_a_sorted_set() {
        let mut serials = Serials::default();
        let mut model = BTreeSet::new();
        let mut number = 1_u64;
        let mut copies = Vec::new();
        for round in 0..20_000 {
            number = number
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            let serial = (number >> 33) % 5_000;
            if number >> 63 == 0 || round < 8_000 {
                assert_eq!(serials.insert(serial), model.insert(serial));
            } else {
                assert_eq!(serials.remove(serial), model.remove(&serial));
            }
            assert_eq!(
                (serials.len(), serials.contains(serial)),
                (model.len(), model.contains(&serial))
            );
            if round % 1_000 == 0 {
                copies.push((serials.clone(), model.clone()));
            }
        }
        copies.push((serials, model));
        for (serials, model) in copies {
            assert!(serials.iter().eq(model.iter().copied()));
            for index in [0, model.len() / 2, model.len()] {
                assert_eq!(serials.get(index), model.iter().copied().nth(index));
            }
        }
    }

    #[test]
    fn chunks_of_growing_serials_stay_full() {
        let mut serials = Serials::default();
        for serial in 0..10 * CHUNK_LEN as u64 {
            assert!(serials.insert(serial));
        }
        assert_eq!(serials.chunks.len(), 10);
    }
}
