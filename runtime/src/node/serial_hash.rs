//! The hash function of the table of actors, which keeps actors of about the same age close together in memory.
//!
//! Actors that start together often exit together. In a large table with a random hash, each start and each exit would miss the cache.

use std::hash::{BuildHasher, Hasher};

use foldhash::fast::RandomState;

/// The bits of a serial that select its place in a run of eight neighbouring buckets. The lower bits are hashed, so that threads
/// which spawn at the same time seldom meet in one shard.
const PLACE_BITS: u64 = 0b111 << PLACE_SHIFT;
const PLACE_SHIFT: u32 = 6;

/// The table compares the highest seven bits of two hashes before it compares their keys.
const TAG_SHIFT: u32 = u64::BITS - 7;

#[derive(Clone, Default)]
pub(super) struct SerialHash(RandomState);

pub(super) struct SerialHasher {
    run: <RandomState as BuildHasher>::Hasher,
    place: u64,
}

impl BuildHasher for SerialHash {
    type Hasher = SerialHasher;

    #[inline]
    fn build_hasher(&self) -> SerialHasher {
        SerialHasher { run: self.0.build_hasher(), place: 0 }
    }
}

impl Hasher for SerialHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.run.write(bytes);
    }

    #[inline]
    fn write_u64(&mut self, serial: u64) {
        self.run.write_u64(serial & !PLACE_BITS);
        self.place = (serial & PLACE_BITS) >> PLACE_SHIFT;
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.run.finish() ^ self.place ^ (self.place << TAG_SHIFT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ordered::OrdSet;

    #[test]
    fn the_serials_of_a_run_get_neighbouring_buckets_and_different_tags() {
        let hash = SerialHash::default();
        let run =
            Vec::from_iter((0..8_u64).map(|place| hash.hash_one(4097 + (place << PLACE_SHIFT))));
        let distinct = |part: fn(&u64) -> u64| run.iter().map(part).collect::<OrdSet<_>>().len();

        assert_eq!(distinct(|hash| (hash & 0xffff_ffff) / 8), 1);
        assert_eq!(distinct(|hash| hash % 8), 8);
        assert_eq!(distinct(|hash| hash >> TAG_SHIFT), 8);
    }
}
