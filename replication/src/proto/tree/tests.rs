use std::collections::BTreeMap;

use starlings_runtime::internal::services::splitmix64;

use super::*;

impl Item for (Vec<u8>, u64) {
    fn key(&self) -> &[u8] {
        &self.0
    }

    fn is_same(&self, other: &Self) -> bool {
        self == other
    }
}

/// Short keys, and long ones that begin alike, some for longer than a stem.
fn key(random: &mut u64, count: u64) -> Vec<u8> {
    let number = (splitmix64(random) % count).to_be_bytes();
    let skipped = number.iter().take_while(|byte| **byte == 0).count();
    let start = b"many keys begin with the very same bytes";
    [&start[..usize::from(number[7] % 6) * 8], &number[skipped..]].concat()
}

/// Goal: the tree behaves like a `BTreeMap` while it grows and shrinks, and its clones do not change.
#[test]
#[ignore = "very slow"]
fn tree_is_a_sorted_map_whose_clones_are_snapshots() {
    for (seed, count) in [(1, 20), (2, 500), (3, 20_000)] {
        let mut random = seed;
        let mut tree = Tree::default();
        let mut model = BTreeMap::new();
        let mut earlier = (tree.clone(), model.clone());
        for step in 0..8 * count {
            let key = key(&mut random, count);
            let puts_in_8 = if step < 3 * count { 7 } else { 0 };
            let (before, wanted) = match splitmix64(&mut random) % 8 < puts_in_8 {
                true => (tree.insert((key.clone(), step)), model.insert(key.clone(), step)),
                false => (tree.remove(&key), model.remove(&key)),
            };
            assert_eq!((before.map(|it| it.1), tree.len()), (wanted, model.len()));
            assert_eq!(tree.get(&key).map(|it| &it.1), model.get(&key));
            let pair = |(key, value): (&Vec<u8>, &u64)| (key.clone(), *value);
            assert!(tree.from(&key).take(3).eq(model.range(key.clone()..).take(3).map(pair)));
            assert!(tree.iter_from(&key).take(3).cloned().eq(tree.from(&key).take(3)));
            assert_eq!(
                tree.last_before(Some(&key)).cloned(),
                model.range(..key).next_back().map(pair)
            );
            if splitmix64(&mut random).is_multiple_of(1 + count / 20) {
                assert!(earlier.0.from(&[]).eq(earlier.1.iter().map(pair)));
                assert!(tree.iter_from(&[]).cloned().eq(model.iter().map(pair)));
                tree.changes_since(&earlier.0, |old, new| {
                    let key = old.or(new).unwrap().0.clone();
                    assert_ne!(old, new);
                    assert_eq!(earlier.1.remove(&key), old.map(|it| it.1));
                    earlier.1.extend(new.cloned());
                });
                assert_eq!(earlier.1, model, "the changes turn the old tree into the new one");
                earlier.0 = tree.clone();
            }
        }
        let height = u32::from(tree.root.height());
        assert!(height == 0 || tree.len() >= 2 * WIDTH_MIN.pow(height), "the tree has shrunk");
    }
}

#[test]
fn prefixes_keep_the_order_of_keys_under_any_stem() {
    let keys: [&[u8]; 8] = [b"", b"a", b"ab", b"ab\0", b"abc", b"abcdefghijkl", b"ac", &[255; 40]];
    for key in keys {
        let stem = Stem::between(key, key);
        assert!(keys.map(|key| stem.prefix_of(key)).is_sorted(), "{stem:?}");
    }
}

#[test]
fn keys_that_begin_alike_get_different_prefixes() {
    let mut tree = Tree::default();
    for number in 0..200 {
        tree.insert((format!("the wallet {number:03}").into_bytes(), 0));
    }
    let Content::Branch(root) = &tree.root.content else { panic!("the root is a leaf") };
    assert!(root.prefixes.is_sorted_by(|one, next| one < next));
}

/// An item that counts how often a comparison of trees has looked at it.
#[derive(Clone)]
struct Watched([u8; 8], Arc<AtomicU64>);

impl Item for Watched {
    fn key(&self) -> &[u8] {
        &self.0
    }

    fn is_same(&self, _: &Self) -> bool {
        self.1.fetch_add(1, Ordering::Relaxed);
        true
    }
}

#[test]
fn trees_with_the_same_changes_are_compared_without_opening_equal_nodes() {
    let comparisons = Arc::new(AtomicU64::new(0));
    let item = |number: u64| Watched(number.to_be_bytes(), Arc::clone(&comparisons));
    let mut one = Tree::default();
    let mut other = one.clone();
    for number in 0..5000 {
        let revisions = one.reserve_revisions();
        one.insert_with(item(number), revisions);
        other.insert_with(item(number), revisions);
    }
    one.remove(&7_u64.to_be_bytes());
    let mut changes = 0;
    one.changes_since(&other, |_, _| changes += 1);
    assert_eq!(changes, 1);
    assert!(comparisons.load(Ordering::Relaxed) <= 2 * WIDTH_MAX as u64);
}

#[test]
fn unrelated_trees_and_diverging_clones_differ_after_equally_many_changes() {
    let base = Tree::default();
    for mut other in [Tree::default(), base.clone()] {
        let mut one = base.clone();
        one.insert((vec![1], 1));
        other.insert((vec![1], 2));
        let mut changes = 0;
        one.changes_since(&other, |_, _| changes += 1);
        assert_eq!(changes, 1);
    }
}

#[test]
fn ascending_keys_fill_three_quarters_of_each_leaf() {
    let mut tree = Tree::default();
    for number in 0..200_u64 {
        tree.insert((number.to_be_bytes().to_vec(), 0));
    }
    assert!(tree.root.height() == 1 && tree.root.width() <= 200_usize.div_ceil(WIDTH_MAX * 3 / 4));
}
