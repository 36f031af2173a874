use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use xxhash_rust::xxh3::xxh3_64;

use super::chunks::CHUNK_LEN_MAX;
use super::{OrdMap, OrdSet};
use crate::codec::fingerprint::method_key;

const STEPS: u64 = if cfg!(starlings_long) { 500_000 } else { 12_000 };

struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 += 1;
        xxh3_64(&self.0.to_le_bytes()) % end
    }

    fn bound(&mut self, key: u64) -> Bound<u64> {
        match self.below(9) {
            0 => Bound::Unbounded,
            1..5 => Bound::Included(key),
            _ => Bound::Excluded(key),
        }
    }
}

/// Evaluates an expression for both collections, and compares the results.
macro_rules! assert_same {
    ($pair:ident, |$name:ident| $operation:expr) => {{
        let $name = &mut $pair.0;
        let actual = $operation;
        let $name = &mut $pair.1;
        assert_eq!(actual, $operation);
    }};
}

/// Takes items from both ends in turn.
fn from_both_ends<T>(mut items: impl DoubleEndedIterator<Item = T>) -> Vec<T> {
    let mut taken = Vec::new();
    while let Some(item) = items.next() {
        taken.push(item);
        taken.extend(items.next_back());
    }
    taken
}

#[test]
fn random_operations_agree_with_the_standard_map() {
    for keys in [4, 150, 2000] {
        let mut random = Random(keys << 32);
        let mut maps = (OrdMap::new(), BTreeMap::new());
        for step in 0..STEPS {
            let key = random.below(keys);
            let end = key + 1 + random.below(300);
            let range = (random.bound(key), random.bound(end));
            let is_growing = step / 2000 % 2 == 0;

            match random.below(200) {
                0 => assert_same!(maps, |map| from_both_ends(map.range(range))),
                1 => assert_same!(maps, |map| from_both_ends(map.iter())),
                2 => assert_same!(maps, |map| Vec::from_iter(map.range_mut(key..))),
                3 => assert_same!(maps, |map| Vec::from_iter(map.clone())),
                4 => assert_same!(maps, |map| {
                    let upper = map.split_off(&key);
                    let lengths = [map.len(), upper.len()];
                    map.extend(upper);
                    lengths
                }),
                5 => assert_same!(maps, |map| {
                    Vec::from_iter(map.extract_if(range, |key, _| key % 7 > 0).take(150))
                }),
                6 => assert_same!(maps, |map| {
                    map.retain(|key, _| (key + step) % 9 > 0);
                    Vec::from_iter(map.values_mut())
                }),
                7..15 => assert_same!(maps, |map| map.pop_first()),
                15..23 => assert_same!(maps, |map| map.pop_last()),
                23..40 => assert_same!(maps, |map| *map.entry(key).or_insert(step)),
                _ if is_growing => assert_same!(maps, |map| map.insert(key, step)),
                _ => assert_same!(maps, |map| map.remove(&key)),
            }

            assert_same!(maps, |map| (map.len(), map.get(&end)));
            assert_same!(maps, |map| [map.first_key_value(), map.last_key_value()]);
        }
    }
}

/// Sequence: requests get ascending numbers and end in order, except for a few that stay. Each of those must not keep a chunk.
#[test]
fn a_map_that_is_thinned_out_from_either_end_frees_its_chunks() {
    let keys = 0..100 * CHUNK_LEN_MAX;
    for order in [Vec::from_iter(keys.clone()), Vec::from_iter(keys.clone().rev())] {
        let mut map: OrdMap<_, _> = keys.clone().map(|key| (key, ())).collect();
        for key in order.iter().filter(|key| *key % CHUNK_LEN_MAX > 0) {
            map.remove(key);
        }

        assert_eq!(map.len(), 100);
        assert!(map.chunks.len() <= 7, "{} chunks", map.chunks.len());
    }
}

#[test]
fn sets_agree_with_the_standard_set() {
    let mut sets = (OrdSet::from_iter(0..300), BTreeSet::from_iter(0..300));
    assert_same!(sets, |set| [set.insert(7), set.remove(&7), set.remove(&7), set.contains(&8)]);
    assert_same!(sets, |set| Vec::from_iter(set.extract_if(50..=200, |key| key % 3 > 0)));
    assert_same!(sets, |set| from_both_ends(set.range(40..250)));
    assert_same!(sets, |set| Vec::from_iter(set.difference(&(5..280).collect()).copied()));
    assert_same!(sets, |set| Vec::from_iter(set.intersection(&(5..60).collect()).copied()));
    assert_same!(sets, |set| [5, 300].map(|end| set.is_subset(&(0..end).collect())));
    assert_same!(sets, |set| format!("{set:?}"));
}

#[test]
fn bytes_and_schemas_are_those_of_the_standard_trees() {
    type Ours = OrdMap<String, OrdSet<u32>>;
    type Standard = BTreeMap<String, BTreeSet<u32>>;
    let ours: Ours = (0..100).map(|len| (len.to_string(), (0..len).collect())).collect();
    let standard: Standard = (0..100).map(|len| (len.to_string(), (0..len).collect())).collect();

    let bytes = postcard::to_vec(&standard).unwrap();
    assert_eq!(postcard::to_vec(&ours).unwrap(), bytes);
    assert_eq!(rmp_serde::to_vec(&ours).unwrap(), rmp_serde::to_vec(&standard).unwrap());
    assert_eq!(postcard::from_bytes(&bytes), Ok(ours));
    assert_eq!(method_key::<Ours, ()>("a", "b"), method_key::<Standard, ()>("a", "b"));
}
