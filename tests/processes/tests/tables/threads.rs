//! Races between real threads, and writes that block inside a transaction's closure.

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::tables::WRITES_MAX;
use starlings_fixtures::rows::add;
use starlings_fixtures::voters::{LIST, numbers};
use starlings_fixtures::{alone_with_tables, assert_fails, memory};
use tokio::task::JoinSet;

// promise: table.serial
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn threads_that_add_to_one_row_lose_nothing() {
    let (node, mut adders) = (alone_with_tables().await, JoinSet::new());
    let table = numbers(&node).await;
    for (node, table) in std::iter::repeat_n((node, table.clone()), 8) {
        adders.spawn(async move {
            for _ in 0..500 {
                // `Contended` writes nothing. Whether it occurs depends on the speed of the machine.
                while let Err(error) = add(&node, &table, 0).await {
                    assert!(matches!(error, TableError::Contended), "{error:?}");
                }
            }
        });
    }
    adders.join_all().await;
    assert_eq!(table.get(&0).unwrap(), Some(4000));
}

/// Method: use real threads, since a simulated world cannot find races between threads.
// promise: table.serial
#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_add_to_one_row_and_each_sum_is_given_once() {
    let (network, mut adders) = (MemoryNetwork::default(), JoinSet::new());
    let nodes = memory::three_voters(&network, |_| TablesConfig::voters(LIST).in_memory()).await;
    for node in [nodes.clone(), nodes].concat() {
        adders.spawn(async move {
            let (table, mut sums) = (numbers(&node).await, Vec::new());
            while sums.len() < 50 {
                match add(&node, &table, 0).await {
                    // The machine may be so busy that a turn takes 5 s.
                    Err(TableError::Contended) => {}
                    sum => sums.push(sum.unwrap()),
                }
            }
            sums
        });
    }
    let mut sums = adders.join_all().await.concat();
    sums.sort_unstable();
    assert_eq!(sums, (1..=300).collect::<Vec<_>>());
}

/// Method: in each run of the closure, a concurrent write changes the row that the closure has read.
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_never_settles_is_given_up() {
    let node = alone_with_tables().await;
    let table = numbers(&node).await;
    for from in [0, WRITES_MAX as u64] {
        let keys = from..from + WRITES_MAX as u64;
        node.transaction(|tx| keys.clone().try_for_each(|it| tx.put(&table, &it, &1)))
            .await
            .unwrap();
    }
    let runtime = tokio::runtime::Handle::current();
    let disturb = || tokio::task::block_in_place(|| runtime.block_on(table.put(&19_999, &1)));
    let mut runs = 0;
    let never = node.transaction(|tx| {
        runs += 1;
        tx.get(&table, &19_999)?;
        disturb().and_then(|()| tx.put(&table, &0, &0))
    });
    assert_fails!(never.await, TableError::Contended);
    assert!(std::mem::take(&mut runs) > 1);
    assert_eq!(table.get(&0).unwrap(), Some(1));

    // A read-only transaction succeeds despite concurrent writes.
    let reading = node.transaction(|tx| disturb().and_then(|()| tx.get(&table, &19_999)));
    assert_eq!(reading.await.unwrap(), Some(1));

    // This transaction reads too many rows for them to be compared individually, and the last row changes once.
    let everything = node.transaction(|tx| {
        runs += 1;
        let sum = tx.range(&table, ..)?.iter().map(|(_, value)| value).sum();
        if runs == 1 {
            disturb()?;
        }
        tx.put(&table, &0, &sum)
    });
    everything.await.unwrap();
    assert_eq!((runs, table.get(&0).unwrap()), (2, Some(20_000)));
}

/// Sequence: a transaction reads more rows than are compared one by one, and the table is then removed.
// promise: table.clear
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_has_read_a_whole_table_conflicts_with_its_removal() {
    let node = alone_with_tables().await;
    let table = numbers(&node).await;
    let sums: Table<u64, usize> = node.open_table("sums").await.unwrap();
    let runtime = tokio::runtime::Handle::current();
    for drops in [false, true] {
        let keys = 0..WRITES_MAX as u64;
        node.transaction(|tx| keys.clone().try_for_each(|key| tx.put(&table, &key, &1)))
            .await
            .unwrap();
        table.put(&u64::MAX, &1).await.unwrap();
        let tables = node.tables();
        let remove = async || {
            if drops { tables.drop_table("numbers").await } else { tables.clear("numbers").await }
        };
        let counting = node.transaction(|tx| {
            let count = tx.range(&table, ..)?.len();
            if count > 0 {
                tokio::task::block_in_place(|| runtime.block_on(remove()))?;
            }
            tx.put(&sums, &0, &count)
        });
        counting.await.unwrap();
        assert_eq!(sums.get(&0).unwrap(), Some(0));
    }
}

/// Sequence: another write adds a higher key, and then a lower one, while the closure runs.
#[tokio::test(flavor = "multi_thread")]
async fn last_conflicts_only_with_keys_from_its_lowest_row_on() {
    let node = alone_with_tables().await;
    let table = numbers(&node).await;
    table.put(&5, &0).await.unwrap();
    let runtime = tokio::runtime::Handle::current();
    let mut others = vec![1, 6];
    let appending = node.transaction(|tx| {
        let next = tx.last(&table, .., 1)?[0].0 + 1;
        let other = others.pop().unwrap();
        tokio::task::block_in_place(|| runtime.block_on(table.put(&other, &0)))?;
        tx.put(&table, &next, &1).map(|()| next)
    });
    assert_eq!(appending.await.unwrap(), 7);
}
