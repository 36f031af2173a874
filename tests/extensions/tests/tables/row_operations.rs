//! The operations that read and write one row in one step, and the range reads of transactions.

use starlings::prelude::*;
use starlings_fixtures::voters::numbers;
use starlings_fixtures::{alone_with_tables, assert_fails};

#[tokio::test(start_paused = true)]
async fn conditional_writes_change_only_the_row_that_they_expect() {
    let node = alone_with_tables().await;
    let table = numbers(&node).await;
    assert!(table.put_if_absent(&1, &10).await.unwrap());
    assert!(!table.put_if_absent(&1, &11).await.unwrap());
    let first = table.fetch_versioned(&1).await.unwrap().unwrap();
    assert_eq!(first.value, 10);
    assert!(table.compare_and_set(&1, first.version, &12).await.unwrap());
    assert!(!table.compare_and_set(&1, first.version, &13).await.unwrap());
    assert_eq!(table.take(&1).await.unwrap(), Some(12));
    assert_eq!(table.take(&1).await.unwrap(), None);
    assert!(!table.compare_and_set(&1, first.version, &14).await.unwrap());
    assert_eq!(table.update(&1, |old| old).await.unwrap(), None);
    assert_eq!(table.update(&1, |_| Some(5)).await.unwrap(), Some(5));
    assert_eq!(table.update(&1, |_| None).await.unwrap(), None);
    assert_eq!(table.fetch(&1).await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn add_keeps_indexes_and_both_encodings_and_refuses_other_types() {
    for builder in [Node::builder("a@h").positional_values(), Node::builder("a@h")] {
        let node = builder.tables(TablesConfig::alone().in_memory()).start().await.unwrap();
        let table = numbers(&node).await;
        for (amount, sum) in [(5, 5), (-300, -295), (1 << 40, (1 << 40) - 295)] {
            assert_eq!(table.add(&1, amount).await.unwrap(), sum);
            assert_eq!(table.get(&1).unwrap(), Some(sum));
        }
        let by_sum = table.index("by_sum", |sum| *sum).unwrap();
        by_sum.build().await.unwrap();
        assert_eq!(table.add(&2, 7).await.unwrap(), 7);
        assert_eq!(by_sum.fresh().await.unwrap().get(&7).unwrap(), [(2, 7)]);

        node.open_table::<u64, String>("texts")
            .await
            .unwrap()
            .put(&1, &"a".to_owned())
            .await
            .unwrap();
        assert_fails!(
            node.open_table::<u64, i64>("texts").await.unwrap().add(&1, 1).await,
            TableError::BadValue(_)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_reads_prefixes_ends_and_index_ranges_with_its_own_writes() {
    let node = alone_with_tables().await;
    let table: Table<(u64, String), i64> = node.open_table("scores").await.unwrap();
    let by_score = table.index("by_score", |score| *score).unwrap();
    by_score.build().await.unwrap();
    let key = |game: u64, name: &str| (game, name.to_owned());
    table.put(&key(1, "a"), &30).await.unwrap();
    table.put(&key(2, "a"), &10).await.unwrap();
    let scores = |rows: Vec<(_, i64)>| rows.into_iter().map(|row| row.1).collect::<Vec<_>>();
    let reading = node.transaction(|tx| {
        tx.put(&table, &key(1, "b"), &20)?;
        assert_eq!(scores(tx.prefix(&table, &1_u64)?), [30, 20]);
        assert_eq!(scores(tx.last(&table, .., 2)?), [10, 20]);
        assert_eq!(scores(tx.find_range(&by_score, 15..)?), [20, 30]);
        assert_fails!(tx.prefix(&table, &1), TableError::WrongKey { .. });
        Ok(())
    });
    reading.await.unwrap();
}

#[derive(Debug)]
enum OrderError {
    SoldOut,
    Tables(TableError),
}

impl From<TableError> for OrderError {
    fn from(error: TableError) -> Self {
        Self::Tables(error)
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_fails_with_the_programs_own_error_and_writes_nothing() {
    let node = alone_with_tables().await;
    let table = numbers(&node).await;
    let tables = node.tables();
    let order = tables.try_transaction(|tx| {
        tx.put(&table, &1, &1)?;
        tx.get(&table, &2)?.ok_or(OrderError::SoldOut)
    });
    assert_fails!(order.await, OrderError::SoldOut);
    assert_eq!(table.get(&1).unwrap(), None);
    node.shutdown().await;
    let late = tables.try_transaction(|tx| Ok(tx.put(&table, &1, &1)?));
    assert_fails!(late.await, OrderError::Tables(TableError::Closed));
}
