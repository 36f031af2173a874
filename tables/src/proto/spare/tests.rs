use std::collections::BTreeMap;

use super::*;
use crate::proto::Random;

type Model = BTreeMap<Vec<u8>, Row>;

fn row(version: u64, key: &[u8], value_bytes: usize) -> Option<Row> {
    Row::new(version, key, (0, &vec![0; value_bytes]), None)
}

/// A tree with a spare, which a reader shares as it would after a commit.
fn published(rows: u64, value_bytes: usize) -> (Tree<Row>, Spare, Tree<Row>) {
    let mut tree = Tree::default();
    let mut spare = Spare::of(&tree);
    let mut view = tree.clone();
    for number in 0..rows {
        let key = number.to_be_bytes();
        spare.set(&mut tree, &key, row(1, &key, value_bytes));
        view = tree.clone();
    }
    (tree, spare, view)
}

/// Goal: whichever snapshots readers keep, none changes, and the differences between any two are exact.
#[test]
fn snapshots_and_their_differences_are_those_of_a_single_tree() {
    for (seed, keys) in [(1, 30), (2, 2000)] {
        let mut random = Random(seed);
        let mut tree = Tree::default();
        let mut spare = Spare::of(&tree);
        let mut model = Model::new();
        let mut view = None;
        let mut kept = vec![(tree.clone(), model.clone()); 3];
        for step in 0..12_000 {
            let key = (random.next() % keys).to_be_bytes();
            let puts_in_8 = if step % 6000 < 2500 { 7 } else { 0 };
            let row = row(step, &key, 0).filter(|_| random.next() % 8 < puts_in_8);
            let before = match row.clone() {
                Some(row) => model.insert(key.to_vec(), row),
                None => model.remove(&key[..]),
            };
            assert_eq!(spare.set(&mut tree, &key, row), before);
            if random.next().is_multiple_of(2) {
                view = Some(tree.clone());
            }
            if random.next().is_multiple_of(100) {
                let (snapshot, rows) = kept.get_mut((step % 3) as usize).unwrap();
                assert!(snapshot.from(&[]).eq(rows.values().cloned()));
                tree.changes_since(snapshot, |old, new| {
                    assert_eq!(rows.remove(old.or(new).unwrap().key()).as_ref(), old);
                    rows.extend(new.map(|row| (row.key().to_vec(), row.clone())));
                });
                assert_eq!(*rows, model);
                *snapshot = tree.clone();
            }
        }
        drop(view);
    }
}

#[test]
fn a_write_changes_the_spare_tree_in_place_and_leaves_the_published_one_alone() {
    let (mut tree, mut spare, view) = published(1000, 0);
    let far_key = 5_u64.to_be_bytes();
    let place = |tree: &Tree<Row>| std::ptr::from_ref(tree.get(&far_key).unwrap());
    let in_spare = place(&spare.tree);
    spare.set(&mut tree, &far_key, row(2, &far_key, 0));
    assert_eq!(place(&tree), in_spare);
    assert_eq!(view.get(&far_key).unwrap().version(), 1);
}

#[test]
fn a_spare_tree_keeps_few_removed_rows_and_misses_few_writes() {
    let (mut tree, mut spare, _view) = published(100, 100 << 10);
    for number in 0..100_u64 {
        spare.set(&mut tree, &number.to_be_bytes(), None);
    }
    let stale: usize = spare.tree.from(&[]).map(|row| row.bytes().len()).sum();
    assert!(stale <= STALE_BYTES_MAX, "{stale}");
    for number in 0..=MISSED_MAX {
        spare.set(&mut tree, &number.to_be_bytes(), row(2, &number.to_be_bytes(), 0));
    }
    assert!(spare.missed.len() < MISSED_MAX);
}
