//! Bursts of more concurrent writes than a node has room for.

use std::time::Duration;

use starlings::prelude::*;
use starlings::tables::VALUE_BYTES_MAX;
use starlings_fixtures::rows::{committed_rows, put};
use starlings_fixtures::simulate;
use starlings_fixtures::voters::{Numbers, numbers};
use starlings_fixtures::world::{cut_off, fix_delay, heal, silence, spawn_all, three_voters};
use starlings_testing::World;
use tokio::time::{Instant, sleep};

use super::ledger::{Ledger, LedgerMethods as _};

/// Starts the writes concurrently, and returns a future of their outcomes.
fn put_all(
    world: &World,
    table: &Numbers,
    count: u64,
) -> impl Future<Output = Vec<Result<(), TableError>>> {
    let write = |key| {
        let table = table.clone();
        async move { table.put(&key, &0).await }
    };
    spawn_all(world, (0..count).map(write))
}

// promise: table.burst: When a burst fills a node's queue of pending writes, further writers wait in the order of their
// arrival. As long as the Raft group makes progress, no write fails because that queue is full.
#[test]
#[ignore = "slow"]
fn a_burst_of_ten_times_the_window_waits_and_is_committed() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let table = numbers(&node).await;
        put(&node, 0, 0).await;
        silence(&world, &node);
        let writes = put_all(&world, &table, 10_240);
        sleep(Duration::from_secs(2)).await;
        heal(&world).await;
        writes.await.into_iter().for_each(Result::unwrap);
        assert_eq!(committed_rows(&node).await.len(), 10_240);
    });
}

// promise: state.burst: Any number of actors can load or save their state at once, and they are served in order. The
// node's other table writes do not have to wait until all those actors have been served, and the actors do not have to
// wait for a whole burst of other writes. The time that `saved` waits in that queue does not count towards the start
// timeout.
#[test]
#[ignore = "slow"]
fn an_actor_starts_and_saves_before_a_burst_of_other_writes_is_over() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let table = numbers(&node).await;
        put(&node, 0, 0).await;
        fix_delay(&world, Duration::from_millis(40));
        let writes = put_all(&world, &table, 10_240);
        sleep(Duration::from_millis(1)).await;
        let ledger = node.spawn::<Ledger>(None).cluster_name("ledger").await.unwrap();
        ledger.add(1).await.unwrap().unwrap();
        assert!(table.snapshot().unwrap().stats().rows < 8000);
        writes.await.into_iter().for_each(Result::unwrap);
    });
}

#[test]
fn small_writes_do_not_overtake_a_large_one_that_waits_for_room() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let table = numbers(&node).await;
        let texts = node.open_table::<u64, String>("texts").await.unwrap();
        texts.put(&0, &String::new()).await.unwrap();
        silence(&world, &node);
        // Leaves room for some small writes, and not for the large one.
        let earlier = put_all(&world, &table, 1000);
        let write = async |wait_ms, text: String| {
            sleep(Duration::from_millis(wait_ms)).await;
            texts.put(&0, &text).await.unwrap();
        };
        let healing = async {
            sleep(Duration::from_millis(300)).await;
            heal(&world).await;
        };
        // Two tasks that get room at the same moment may run in either order, so one task makes both writes.
        let large = "x".repeat(VALUE_BYTES_MAX - 100);
        tokio::join!(biased; write(100, large), write(200, "last".to_owned()), healing);
        earlier.await.into_iter().for_each(Result::unwrap);
        assert!(texts.get(&0).unwrap().is_some_and(|text| text == "last"));
    });
}

#[test]
#[ignore = "slow"]
fn without_a_quorum_a_long_queue_fails_as_a_whole_and_frees_its_room() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let table = numbers(&node).await;
        put(&node, 0, 0).await;
        cut_off(&world, &node).await;
        let began = Instant::now();
        for outcome in put_all(&world, &table, 10_240).await {
            assert!(
                matches!(outcome, Err(TableError::NoQuorum(_) | TableError::Overloaded)),
                "{outcome:?}"
            );
        }
        assert!(began.elapsed() < Duration::from_secs(12));
        heal(&world).await;
        assert_eq!(committed_rows(&node).await, [(0, 0)]);
        put_all(&world, &table, 2048).await.into_iter().for_each(Result::unwrap);
    });
}
