//! Secondary indexes of tables.

use std::time::Duration;

use starlings::prelude::*;
use starlings::tables::Index;
use starlings_fixtures::rows::committed_rows;
use starlings_fixtures::voters::numbers;
use starlings_fixtures::world::{fix_delay, three_voters};
use starlings_fixtures::{DEADLINE, alone_with_tables, assert_fails, simulate};
use tokio::time::sleep;

const MILLISECOND: Duration = Duration::from_millis(1);

async fn by_last_digit(node: &Node) -> Index<i64, u64, i64> {
    numbers(node).await.index("digit", |value| value % 10).unwrap()
}

// promise: table.index: Once an index is built, it agrees with its table in every snapshot. A node that has not
// declared the index cannot write to the table.
#[test]
#[ignore = "slow"]
fn an_index_that_is_built_under_writes_has_each_row_once() {
    simulate(async |world| {
        let [a, b, c] = three_voters(&world).await;
        let (table, there) = (numbers(&a).await, numbers(&c).await);
        a.transaction(|tx| (0..2000).try_for_each(|key| tx.put(&table, &key, &0))).await.unwrap();
        let [first, second, third] =
            [by_last_digit(&a).await, by_last_digit(&b).await, by_last_digit(&c).await];
        assert_fails!(first.get(&0), TableError::IndexNotBuilt(_));
        let write = async {
            for step in 0..300_i64 {
                let key = step.unsigned_abs() * 397 % 2100;
                match step % 5 {
                    0 => drop(there.remove(&key).await.unwrap()),
                    _ => there.put(&key, &step).await.unwrap(),
                }
            }
        };
        let (built, too, ()) = tokio::join!(first.build(), second.build(), write);
        built.and(too).unwrap();
        let mut rows = committed_rows(&c).await;
        rows.sort_by_key(|(key, value)| (value % 10, *key));
        assert_eq!(third.range(..).unwrap().map(Result::unwrap).collect::<Vec<_>>(), rows);
        assert_eq!(third.range(3..=3).unwrap().count(), 30);
        rows.retain(|(_, value)| value % 10 == 3);
        assert_eq!(third.get(&3).unwrap(), rows);
    });
}

// promise: table.index
#[test]
fn a_node_that_has_not_declared_an_index_writes_only_once_that_is_removed() {
    simulate(async |world| {
        let [a, b, _] = three_voters(&world).await;
        let (index, table) = (by_last_digit(&a).await, numbers(&b).await);
        table.put(&1, &11).await.unwrap();
        index.build().await.unwrap();
        assert_fails!(table.put(&2, &12).await, TableError::UndeclaredIndex(name) if name == "digit");
        assert_fails!(table.remove(&1).await, TableError::UndeclaredIndex(_));
        index.remove().await.unwrap();
        assert_fails!(index.get(&1), TableError::IndexNotBuilt(_));
        table.put(&1, &12).await.unwrap();
        index.build().await.unwrap();
        assert_eq!((index.get(&1).unwrap(), index.get(&2).unwrap()), (vec![], vec![(1, 12)]));
    });
}

// promise: table.index
#[test]
fn a_transaction_keeps_the_keys_of_an_index_unique() {
    simulate(async |world| {
        let nodes = three_voters(&world).await;
        by_last_digit(&nodes[0]).await.build().await.unwrap();
        let claim = async |key: u8| {
            let node = &nodes[usize::from(key)];
            let (index, table) = (by_last_digit(node).await, numbers(node).await);
            let claim = node.transaction(|tx| match tx.find(&index, &7)?[..] {
                [] => tx.put(&table, &key.into(), &7),
                _ => Err(Abort("taken").into()),
            });
            u8::from(claim.await.is_ok())
        };
        let (a, b, c) = tokio::join!(claim(0), claim(1), claim(2));
        assert_eq!((a + b + c, committed_rows(&nodes[0]).await.len()), (1, 1));
    });
}

/// Sequence: the removal of an index is interrupted, the table changes, and the index is built again.
#[test]
fn an_index_that_is_built_again_has_no_rows_of_a_removal_that_broke_off() {
    simulate(async |world| {
        let [a, ..] = three_voters(&world).await;
        let (table, index) = (numbers(&a).await, by_last_digit(&a).await);
        a.transaction(|tx| (0..2000).try_for_each(|key| tx.put(&table, &key, &0))).await.unwrap();
        index.build().await.unwrap();
        fix_delay(&world, 2 * MILLISECOND);
        let is_begun = async {
            while index.get(&1).is_ok() {
                sleep(MILLISECOND).await;
            }
        };
        tokio::select! {
            biased;
            _ = index.remove() => panic!("the removal finished before it could be interrupted"),
            () = is_begun => {}
        }
        table.put(&1999, &7).await.unwrap();
        index.build().await.unwrap();
        assert_eq!(index.get(&0).unwrap().len(), 1999);
    });
}

/// Method: one build is paused after a few batches, while another node removes the index and begins a new build without
/// finishing it.
#[test]
fn a_build_begins_again_if_its_index_was_removed_and_begun_meanwhile() {
    simulate(async |world| {
        async fn entries(node: &Node, count: u64) {
            let version = node.tables().voters().version + count;
            while node.tables().voters().version < version {
                sleep(MILLISECOND).await;
            }
        }
        let [leader, follower, _] = three_voters(&world).await;
        let tables = [numbers(&leader).await, numbers(&follower).await];
        leader
            .transaction(|tx| (0..1000).try_for_each(|key| tx.put(&tables[0], &key, &1)))
            .await
            .unwrap();
        tables[1].fresh().await.unwrap();
        let [other, index] = tables.map(|table| table.index("all", |value: &i64| *value).unwrap());
        fix_delay(&world, 2 * MILLISECOND);
        let mut build = Box::pin(index.build());
        tokio::select! { biased; _ = &mut build => panic!("finished too early"), () = entries(&follower, 4) => {} }
        other.remove().await.unwrap();
        tokio::select! { biased; _ = other.build() => panic!("finished too early"), () = entries(&leader, 1) => {} }
        numbers(&follower).await.fresh().await.unwrap();
        build.await.unwrap();
        assert_eq!(index.get(&1).unwrap().len(), 1000);
    });
}

#[tokio::test(start_paused = true)]
async fn a_row_whose_key_is_too_long_for_an_index_can_be_fixed() {
    let node = alone_with_tables().await;
    let texts = node.open_table::<u64, String>("texts").await.unwrap();
    texts.put(&1, &"x".repeat(2000)).await.unwrap();
    let index = texts.index("text", String::clone).unwrap();
    assert_fails!(index.build().await, TableError::TooLarge { .. });
    texts.put(&1, &"y".to_owned()).await.unwrap();
    index.build().await.unwrap();
    assert_eq!(index.get("y").unwrap(), [(1, "y".to_owned())]);
}

/// Sequence: the leader continuously appends rows and rewrites one row, all with the same index key.
#[test]
fn a_build_ends_whatever_is_written_meanwhile() {
    simulate(async |world| {
        let [leader, builder, _] = three_voters(&world).await;
        let (table, index) = (numbers(&leader).await, by_last_digit(&builder).await);
        by_last_digit(&leader).await;
        leader
            .transaction(|tx| (0..1000).try_for_each(|key| tx.put(&table, &key, &0)))
            .await
            .unwrap();
        let write = async {
            for key in 1000..u64::MAX {
                leader
                    .transaction(|tx| [500, key].iter().try_for_each(|key| tx.put(&table, key, &0)))
                    .await
                    .unwrap();
            }
        };
        tokio::select! {
            biased;
            built = tokio::time::timeout(DEADLINE, index.build()) => built.unwrap().unwrap(),
            () = write => panic!("the keys have run out"),
        }
        let rows = committed_rows(&builder).await;
        assert!(index.get(&0).unwrap().starts_with(&rows));
    });
}

/// Sequence: the leader rewrites the rows in key order, so each of the builder's batches contains a row that is about to
/// change.
#[test]
#[ignore = "very slow"]
fn a_build_outlasts_a_writer_that_is_ahead_of_it() {
    simulate(async |world| {
        const ROWS: u64 = 5000;
        let [leader, builder, _] = three_voters(&world).await;
        let (table, index) = (numbers(&leader).await, by_last_digit(&builder).await);
        by_last_digit(&leader).await;
        leader
            .transaction(|tx| (0..ROWS).try_for_each(|key| tx.put(&table, &key, &0)))
            .await
            .unwrap();
        let write = async {
            for key in 0..ROWS {
                table.put(&key, &1).await.unwrap();
            }
        };
        tokio::join!(index.build(), write).0.unwrap();
        let rows = committed_rows(&builder).await;
        assert_eq!((index.get(&1).unwrap(), index.get(&0).unwrap()), (rows, Vec::new()));
    });
}

#[tokio::test(start_paused = true)]
async fn the_declarations_of_tables_that_were_dropped_long_ago_are_forgotten() {
    let (node, captured) = (alone_with_tables().await, std::sync::Arc::new(10));
    let mut first = None;
    for game in 0..200 {
        let table = node.open_table::<u64, i64>(&format!("game{game}")).await.unwrap();
        let modulus = std::sync::Arc::clone(&captured);
        let index = table.index("digit", move |value| value % *modulus).unwrap();
        index.build().await.unwrap();
        assert!(node.tables().drop_table(table.name()).await.unwrap());
        first.get_or_insert((table, index));
    }
    assert!(std::sync::Arc::strong_count(&captured) < 70);
    let (table, index) = first.unwrap();
    index.build().await.unwrap();
    table.put(&1, &12).await.unwrap();
    assert_eq!(index.get(&2).unwrap(), [(1, 12)]);
}
