//! `clear` and `drop_table`.

use starlings::prelude::*;
use starlings_fixtures::rows::committed_rows;
use starlings_fixtures::voters::{LIST, numbers};
use starlings_fixtures::world::three_voters_with;
use starlings_fixtures::{alone_with_tables, assert_fails, simulate};

// promise: table.clear: `clear` and `drop_table` remove all rows of a table and of its indexes atomically. A
// transaction that has read any of those rows conflicts with the removal.
#[test]
fn a_cleared_table_and_its_index_stay_empty_after_a_restart_and_without_one_voter() {
    simulate(async |world| {
        let [a, b, c] =
            three_voters_with(&world, TablesConfig::voters(LIST).stored_in("tables")).await;
        let table = numbers(&b).await;
        let by_value = table.index("by_value", |value| *value).unwrap();
        by_value.build().await.unwrap();
        b.transaction(|tx| (0..50).try_for_each(|key| tx.put(&table, &key, &1))).await.unwrap();
        world.power_off(&c);
        table.clear().await.unwrap();
        table.put(&7, &1).await.unwrap();
        assert_eq!(by_value.get(&1).unwrap(), [(7, 1)]);
        world.power_off(&a);
        world.power_off(&b);
        for node in [a, c] {
            world.restart(&node).await.unwrap();
        }
        for node in world.nodes() {
            assert_eq!(committed_rows(&node).await, [(7, 1)]);
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_dropped_table_loses_its_key_type_and_its_indexes() {
    let node = alone_with_tables().await;
    let table = numbers(&node).await;
    table.index("by_value", |value| *value).unwrap().build().await.unwrap();
    table.put(&1, &1).await.unwrap();
    assert!(node.tables().drop_table("numbers").await.unwrap());
    assert!(!node.tables().drop_table("numbers").await.unwrap());
    assert_eq!(table.get(&1).unwrap(), None);
    let texts: Table<String, bool> = node.open_table("numbers").await.unwrap();
    texts.put("a", &true).await.unwrap();
    assert_fails!(node.tables().clear("starlings.locks").await, TableError::BadName);
}
