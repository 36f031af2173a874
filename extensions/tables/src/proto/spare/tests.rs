use std::collections::BTreeMap;

use super::*;
use crate::proto::Random;
use crate::proto::store::{Snapshot, Store};
use crate::proto::wire::{Change, Write};

type Model = BTreeMap<Vec<u8>, Row>;

fn row(version: u64, key: &[u8], value_bytes: usize) -> Option<Row> {
    Row::new(version, key, (0, &vec![0; value_bytes]), None)
}

/// Goal: whichever snapshots readers keep, none changes, and the differences between any two are exact.
#[test]
fn snapshots_and_their_differences_are_those_of_a_single_tree() {
    for (seed, keys) in [(1, 30), (2, 2000)] {
        let mut random = Random(seed);
        let mut tree = Tree::default();
        let mut spare = Spare { tree: tree.clone(), missed: Vec::new() };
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

/// A table whose latest tree a reader shares, as after a commit.
struct Published {
    name: Arc<str>,
    tree: Tree<Row>,
    view: Tree<Row>,
}

impl Published {
    fn new(name: &str, spares: &mut Spares, rows: u64, value_bytes: usize) -> Self {
        let mut table = Self { name: name.into(), tree: Tree::default(), view: Tree::default() };
        for number in 0..rows {
            table.set(spares, number, row(1, &number.to_be_bytes(), value_bytes));
            table.view = table.tree.clone();
        }
        table
    }

    fn set(&mut self, spares: &mut Spares, number: u64, row: Option<Row>) {
        spares.set(&self.name, &mut self.tree, &number.to_be_bytes(), row);
    }
}

#[test]
fn a_write_changes_the_spare_tree_in_place_and_leaves_the_published_one_alone() {
    let mut spares = Spares::default();
    let mut table = Published::new("t", &mut spares, 1000, 0);
    let key = 5_u64.to_be_bytes();
    let address = |tree: &Tree<Row>| std::ptr::from_ref(tree.get(&key).unwrap());
    let in_spare = address(&spares.by_table.get("t").unwrap().tree);
    table.set(&mut spares, 5, row(2, &key, 0));
    assert_eq!(address(&table.tree), in_spare);
    assert_eq!(table.view.get(&key).unwrap().version(), 1);
}

#[test]
fn the_spare_trees_of_all_tables_together_keep_few_removed_rows() {
    let mut spares = Spares::default();
    for name in 0..50 {
        let mut table = Published::new(&name.to_string(), &mut spares, 10, 10 << 10);
        for number in 0..10 {
            table.set(&mut spares, number, None);
        }
    }
    let stale = spares.by_table.values().flat_map(|spare| spare.tree.from(&[]));
    let bytes: usize = stale.map(|row| row.bytes().len()).sum();
    assert!(bytes <= LAG_BYTES_MAX, "{bytes}");
}

#[test]
fn a_spare_tree_catches_up_even_if_no_reader_shares_the_table() {
    let mut spares = Spares::default();
    let mut table = Published::new("t", &mut spares, 0, 0);
    let missed_max = LAG_BYTES_MAX / size_of::<Missed>();
    for number in 0..2 * missed_max as u64 {
        table.set(&mut spares, number, row(1, &number.to_be_bytes(), 0));
    }
    assert!(spares.by_table.get("t").unwrap().missed.len() <= missed_max);
}

#[test]
fn only_a_large_spare_tree_is_left_to_another_thread() {
    for (rows, is_left) in [(10, false), (RETIRED_ROWS_MIN as u64 + 1, true)] {
        let mut spares = Spares::default();
        Published::new("t", &mut spares, rows, 0);
        spares.retire("t");
        assert_eq!(spares.take_retired().is_some(), is_left);
        assert!(spares.by_table.is_empty() && spares.take_retired().is_none());
    }
}

#[test]
fn a_store_that_installs_a_snapshot_forgets_its_spare_trees() {
    let put = |store: &mut Store, key: &[u8]| {
        let _view = store.rows().clone();
        let write = Write { table: "t", key, value: Some(&[]), form: 0, is_owned: false };
        store.apply_change(1, Change { writes: vec![write], ..Change::default() });
    };
    let mut store = Store::default();
    put(&mut store, b"old");
    store.replace(Snapshot::default());
    put(&mut store, b"a");
    put(&mut store, b"b");
    let rows = store.rows().table("t").unwrap().rows.from(&[]);
    assert!(rows.map(|row| row.key().to_vec()).eq([b"a", b"b"]));
}
