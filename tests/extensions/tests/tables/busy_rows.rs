//! Many writers of one row, on several nodes.

use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::rows::add;
use starlings_fixtures::voters::numbers;
use starlings_fixtures::world::{cut_off, fix_delay, spawn_all, three_voters};
use starlings_fixtures::{assert_fails, simulate};
use tokio::time::{Instant, sleep};

const DELAY: Duration = Duration::from_millis(5);

/// Goal: no transaction fails, and the leader, which sees each commit first, does not starve the followers.
// promise: table.turns: Transactions that read and write the same row take turns, on one node and between nodes, so
// none of them starves.
#[test]
#[ignore = "slow"]
fn transactions_on_one_row_take_turns_between_tasks_and_nodes() {
    simulate(async |world| {
        let nodes = three_voters(&world).await;
        fix_delay(&world, DELAY);
        let end = Instant::now() + Duration::from_secs(7);
        let tasks = nodes.iter().cycle().take(9).cloned().map(|node| async move {
            let table = numbers(&node).await;
            let mut count = 0;
            while Instant::now() < end {
                add(&node, &table, 0).await.unwrap();
                count += 1;
            }
            count
        });
        let counts: Vec<i64> = spawn_all(&world, tasks).await;
        let sum: i64 = counts.iter().sum();
        assert_eq!(numbers(&nodes[0]).await.fetch(&0).await.unwrap(), Some(sum));
        assert!(counts.iter().all(|count| *count > sum / 30), "{counts:?}");
    });
}

/// Goal: a transaction that reads a busy row, and writes another one, gets through as well.
#[test]
fn a_reader_of_a_busy_row_is_not_starved() {
    simulate(async |world| {
        let nodes = three_voters(&world).await;
        fix_delay(&world, DELAY);
        let writers = nodes.clone().map(|node| {
            world.spawn(async move {
                let table = numbers(&node).await;
                while add(&node, &table, 0).await.is_ok() {}
            })
        });
        for node in &nodes {
            let table = numbers(node).await;
            let copy = node.transaction(|tx| {
                let sum = tx.range(&table, ..1)?.iter().map(|row| row.1).sum();
                tx.put(&table, &1, &sum)
            });
            copy.await.unwrap();
        }
        assert!(writers.iter().all(|writer| !writer.is_finished()));
    });
}

#[test]
fn updates_of_one_node_commit_in_the_order_of_their_calls() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let table = numbers(&node).await;
        let updates = (1..=20)
            .map(|number| table.update(&0, move |old| Some(old.unwrap_or(0) * 2 + number % 2)));
        let mut updates: Vec<_> = updates.map(Box::pin).map(Some).collect();
        std::future::poll_fn(|context| {
            for update in &mut updates {
                update.take_if(|it| it.as_mut().poll(context).map(Result::unwrap).is_ready());
            }
            if updates.iter().all(Option::is_none) {
                std::task::Poll::Ready(())
            } else {
                std::task::Poll::Pending
            }
        })
        .await;
        assert_eq!(table.get(&0).unwrap(), Some(0b1010_1010_1010_1010_1010));
    });
}

/// Goal: those who wait for their turn do not each wait 5 s for a quorum, one after the other.
#[test]
fn a_line_of_updates_fails_together_in_an_outage() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let table = numbers(&node).await;
        cut_off(&world, &node).await;
        let began = Instant::now();
        let updates =
            std::iter::repeat_n(table, 20).map(async |table| table.update(&0, |_| Some(1)).await);
        for outcome in spawn_all(&world, updates).await {
            assert_fails!(outcome, TableError::NoQuorum(_));
        }
        assert!(began.elapsed() < Duration::from_secs(11));
    });
}

// promise: table.add: Each `add` takes effect at most once, and returns the sum at that point. An addition that would
// overflow changes nothing.
#[test]
fn additions_share_round_trips_and_each_gets_its_own_sum() {
    simulate(async |world| {
        let nodes = three_voters(&world).await;
        numbers(&nodes[0]).await.add(&1, 0).await.unwrap();
        fix_delay(&world, DELAY);
        let began = Instant::now();
        let additions = nodes.iter().cycle().take(300).cloned();
        let additions = additions.map(async |node| numbers(&node).await.add(&0, -1).await.unwrap());
        let mut sums = spawn_all(&world, additions).await;
        sums.sort_unstable();
        assert_eq!(sums, (-300..0).collect::<Vec<_>>());
        assert!(began.elapsed() < 60 * DELAY, "{:?}", began.elapsed());
    });
}

/// Sequence: each node sees room for its addition, but only one fits.
// promise: table.add
#[test]
fn an_addition_that_overflows_is_refused() {
    simulate(async |world| {
        let nodes = three_voters(&world).await;
        numbers(&nodes[0]).await.put(&0, &(i64::MAX - 1)).await.unwrap();
        for node in &nodes {
            numbers(node).await.fresh().await.unwrap();
        }
        let additions = nodes.clone().map(async |node| numbers(&node).await.add(&0, 1).await);
        let (fitting, refused): (Vec<_>, Vec<_>) =
            spawn_all(&world, additions).await.into_iter().partition(Result::is_ok);
        assert_eq!(fitting.len(), 1);
        for outcome in refused {
            assert_fails!(outcome, TableError::Overflow(row) if row == "row 0 of table `numbers`");
        }
        assert_eq!(numbers(&nodes[0]).await.fetch(&0).await.unwrap(), Some(i64::MAX));
    });
}

/// Goal: the first writes to a table, which all conflict on its description once, do not then take turns.
#[test]
fn a_burst_of_writes_to_a_new_table_shares_round_trips() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let table = numbers(&node).await;
        fix_delay(&world, DELAY);
        let began = Instant::now();
        let puts = (0..300).zip(std::iter::repeat(table));
        spawn_all(&world, puts.map(async |(key, table)| table.put(&key, &1).await.unwrap())).await;
        assert!(began.elapsed() < 60 * DELAY, "{:?}", began.elapsed());
    });
}

/// Goal: a transaction that loses once, and then writes nothing, reserves no row.
#[test]
fn the_losers_of_put_if_absent_do_not_delay_the_next_write() {
    simulate(async |world| {
        let nodes = three_voters(&world).await;
        let table = numbers(&nodes[0]).await;
        table.put(&1, &0).await.unwrap();
        fix_delay(&world, DELAY);
        for _ in 0..3 {
            sleep(10 * DELAY).await;
            let claims = nodes
                .clone()
                .map(async |node| numbers(&node).await.put_if_absent(&0, &1).await.unwrap());
            assert_eq!(
                spawn_all(&world, claims).await.iter().filter(|has_won| **has_won).count(),
                1
            );
            let began = Instant::now();
            table.remove(&0).await.unwrap();
            assert!(began.elapsed() < 10 * DELAY);
        }
    });
}

// promise: table.turns
#[test]
fn a_distant_node_and_a_taker_beside_additions_get_their_turns() {
    simulate(async |world| {
        let [leader, near, far] = three_voters(&world).await;
        for node in [&leader, &near] {
            world.delay(node, &far, 15 * DELAY..=15 * DELAY);
        }
        world.delay(&leader, &near, DELAY..=DELAY);
        for node in [leader, near.clone(), near.clone()] {
            world.spawn(async move { while numbers(&node).await.add(&0, 1).await.is_ok() {} });
        }
        for node in [&far, &near] {
            sleep(20 * DELAY).await;
            assert!(numbers(node).await.take(&0).await.unwrap().is_some());
        }
    });
}

// promise: table.turns
#[test]
fn a_reader_of_many_busy_rows_is_not_starved() {
    for rows in [4, 6, 30] {
        simulate(async |world| {
            let [leader, follower, _] = three_voters(&world).await;
            let table = numbers(&follower).await;
            fix_delay(&world, 2 * DELAY);
            for row in 0..rows {
                let table = numbers(&leader).await;
                let increment = |old: Option<i64>| Some(old.unwrap_or(0) + 1);
                world.spawn(async move { while table.update(&row, increment).await.is_ok() {} });
            }
            sleep(40 * DELAY).await;
            let copy = follower.transaction(|tx| {
                let mut sum = 0;
                for row in 0..rows {
                    sum += tx.get(&table, &row)?.unwrap_or(0);
                }
                tx.put(&table, &rows, &sum)
            });
            copy.await.unwrap();
        });
    }
}

/// Sequence: an `update` has its turn and is not polled, as in the body of a `select!`.
#[test]
fn a_put_behind_a_stalled_update_does_not_fail() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let table = numbers(&node).await;
        table.put(&0, &0).await.unwrap();
        fix_delay(&world, DELAY);
        let mut update = Box::pin(table.update(&0, |_| Some(1)));
        assert!(tokio::time::timeout(DELAY, &mut update).await.is_err());
        table.put(&0, &2).await.unwrap();
        update.await.unwrap();
        assert_eq!(table.fetch(&0).await.unwrap(), Some(2));
    });
}

#[test]
fn a_put_does_not_queue_behind_updates_and_a_stream_of_puts_starves_none() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let table = numbers(&node).await;
        table.put(&0, &0).await.unwrap();
        fix_delay(&world, DELAY);
        let update = |table: Table<u64, i64>| async move { table.update(&0, |_| Some(1)).await };
        let updates: Vec<_> = (0..50).map(|_| world.spawn(update(table.clone()))).collect();
        while !updates.iter().all(|it| it.is_finished()) {
            let began = Instant::now();
            let (first, second) = tokio::join!(table.put(&0, &2), async {
                sleep(DELAY).await;
                table.put(&0, &3).await
            });
            assert!(first.and(second).is_ok() && began.elapsed() < 20 * DELAY);
        }
        for update in updates {
            update.await.unwrap().unwrap();
        }
    });
}
