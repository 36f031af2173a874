//! One node with tables of its own.

use std::time::Duration;

use starlings::prelude::*;
use starlings::tables::TableRows;
use starlings_fixtures::voters::numbers;
use starlings_fixtures::{alone_with_tables, assert_fails};
use tokio::time::{Instant, sleep};

async fn all_works_at_once() {
    let node = alone_with_tables().await;
    let table = node.open_table::<String, u32>("ages").await.unwrap();
    assert_eq!(table.get("ann").unwrap(), None);
    table.put("ann", &7).await.unwrap();
    assert_eq!(table.get("ann").unwrap(), Some(7));
    assert_eq!(table.fresh().await.unwrap().get("ann").unwrap(), Some(7));
    let lock = node.lock(["door"]).await.unwrap();
    let removed = node.transaction(|tx| tx.holds(&lock).and_then(|()| tx.remove(&table, "ann")));
    assert!(removed.await.unwrap());
    assert!(!table.remove("ann").await.unwrap());
    assert_eq!(node.tables().voters().leader.as_ref(), Some(node.name()));
    node.shutdown().await;
    assert!(!lock.is_held());
    assert_fails!(table.put("ann", &8).await, TableError::Closed);
    assert_fails!(node.open_table::<String, u32>("ages").await, TableError::Closed);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn tables_need_no_voters() {
    all_works_at_once().await;
}

#[tokio::test(start_paused = true)]
async fn tables_take_no_time_of_a_paused_clock() {
    let began = Instant::now();
    all_works_at_once().await;
    assert!(began.elapsed() < Duration::from_millis(100), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_lock_of_a_node_on_its_own_is_kept_for_a_day() {
    let node = alone_with_tables().await;
    let lock = node.lock(["door"]).await.unwrap();
    sleep(Duration::from_secs(86_400)).await;
    assert!(lock.is_held());
    assert_fails!(node.lock(["door"]).await, TableError::Busy { .. });
}

#[tokio::test(start_paused = true)]
async fn the_only_listed_voter_keeps_its_lock_when_a_paused_clock_jumps() {
    let node = Node::builder("a@test")
        .tables(TablesConfig::voters(["a@test"]).in_memory())
        .start()
        .await
        .unwrap();
    let lock = node.lock(["door"]).await.unwrap();
    tokio::time::advance(Duration::from_secs(60)).await;
    sleep(Duration::from_secs(1)).await;
    assert!(lock.is_held());
}

#[tokio::test(start_paused = true)]
async fn ranges_and_prefixes_are_in_the_order_of_keys() {
    let node = alone_with_tables().await;
    let table = node.open_table::<(String, i32), ()>("pairs").await.unwrap();
    for (text, number) in [("b", 1), ("a", 300), ("ab", 0), ("a", -2), ("a\0", 5), ("", 9)] {
        table.put(&(text.to_owned(), number), &()).await.unwrap();
    }
    let seconds = |rows: TableRows<(String, i32), ()>| -> Vec<i32> {
        rows.map(|row| row.unwrap().0.1).collect()
    };
    let (snapshot, key) = (table.snapshot().unwrap(), |text: &str, n| (text.to_owned(), n));
    assert_eq!(seconds(snapshot.range(..)), [9, -2, 300, 5, 0, 1]);
    assert_eq!(seconds(snapshot.prefix("a")), [-2, 300]);
    assert_eq!(seconds(snapshot.range(key("a", 0)..=key("ab", 0))), [300, 5, 0]);
    assert_eq!(seconds(snapshot.range(key("b", 0)..key("a", 0))), [0; 0]);
    assert_eq!(table.range(..key("b", 1)).unwrap().next_back().unwrap().unwrap().0, key("ab", 0));
    table.remove(&key("b", 1)).await.unwrap();
    assert_eq!((snapshot.stats().rows, table.snapshot().unwrap().stats().rows), (6, 5));
    assert_eq!(snapshot.get(&key("b", 1)).unwrap(), Some(()), "a snapshot must not change");
}

// promise: table.serial: Transactions take effect in the same order on all replicas, each at a point where everything
// that it read was still current. One whose reads keep changing may never commit.
#[tokio::test(start_paused = true)]
async fn a_transaction_sees_its_own_writes_and_leaves_none_if_it_gives_up() {
    let node = alone_with_tables().await;
    let table = numbers(&node).await;
    table.put(&1, &1).await.unwrap();
    table.put(&2, &2).await.unwrap();
    let given_up = node.transaction::<()>(|tx| {
        tx.remove(&table, &1)?;
        tx.put(&table, &3, &3)?;
        assert_eq!(tx.range(&table, ..)?, [(2, 2), (3, 3)]);
        assert_eq!(tx.first(&table, .., 1)?, [(2, 2)]);
        Err(Abort("no").into())
    });
    assert_fails!(given_up.await, TableError::Aborted(why) if why.to_string() == "no");
    assert_eq!((table.get(&1).unwrap(), table.get(&3).unwrap()), (Some(1), None));
}

/// Goal: such a loop reads each of its rows once, and no others. So a write after those rows does not conflict, but a
/// write among them does.
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_loop_that_takes_the_first_row_has_read_those_rows_alone() {
    for (written, runs_wanted) in [(19_999, 1), (9001, 2)] {
        let node = alone_with_tables().await;
        let (table, mut runs) = (numbers(&node).await, 0);
        let fill =
            node.transaction(|tx| (0..9000).try_for_each(|key| tx.put(&table, &(2 * key), &0)));
        fill.await.unwrap();
        let taking = node.transaction(|tx| {
            runs += 1;
            if runs == 1 {
                // A node on its own commits at the first poll.
                let put = std::pin::pin!(table.put(&written, &0));
                let _ = put.poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
            }
            (0..8000).try_for_each(|_| {
                let (key, _) = tx.first(&table, .., 1)?[0];
                tx.remove(&table, &key).map(drop)
            })
        });
        taking.await.unwrap();
        assert_eq!((runs, table.snapshot().unwrap().stats().rows), (runs_wanted, 1001));
    }
}
