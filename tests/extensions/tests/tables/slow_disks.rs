//! Voters whose disks are all slow.

use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::simulate;
use starlings_fixtures::voters::{LIST, numbers};
use starlings_fixtures::world::{spawn_all, three_voters_with};
use tokio::time::Instant;

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Goal: the leader does not hand over whenever one of its saves happens to be the slowest.
#[test]
#[ignore = "slow"]
fn equally_erratic_disks_change_no_leader_and_cost_nobody_a_lock() {
    simulate(async |world| {
        let nodes = three_voters_with(&world, TablesConfig::voters(LIST).stored_in("tables")).await;
        let lock = nodes[1].lock(["job"]).await.unwrap();
        let term = nodes[0].tables().voters().term;
        let table = numbers(&nodes[1]).await;
        for node in &nodes {
            world.slow_disk(node, ms(0)..=ms(2200));
        }
        let end = Instant::now() + Duration::from_secs(90);
        while Instant::now() < end {
            let _ = table.put(&0, &0).await;
        }
        assert!(lock.is_held() && nodes[0].tables().voters().term == term);
    });
}

/// Goal: a write that waits in its node's window for longer than 5 s does not fail while earlier ones commit.
// promise: table.burst
#[test]
fn a_burst_that_takes_long_to_save_fails_no_write() {
    simulate(async |world| {
        let nodes = three_voters_with(&world, TablesConfig::voters(LIST).stored_in("tables")).await;
        let table: Table<u64, String> = nodes[1].open_table("texts").await.unwrap();
        table.put(&0, &String::new()).await.unwrap();
        for node in &nodes {
            world.slow_disk(node, ms(900)..=ms(900));
        }
        let began = Instant::now();
        let puts = (0..200).zip(std::iter::repeat(table));
        spawn_all(
            &world,
            puts.map(async |(key, table)| table.put(&key, &"x".repeat(8000)).await.unwrap()),
        )
        .await;
        assert!(began.elapsed() > Duration::from_secs(6));
    });
}

#[test]
fn one_slow_save_of_a_follower_does_not_keep_a_much_slower_leader() {
    simulate(async |world| {
        let config = TablesConfig::voters(LIST).stored_in("tables");
        let [leader, writer, other] = three_voters_with(&world, config).await;
        let table = numbers(&writer).await;
        for (save_time, key) in [(ms(600), 0), (ms(1), 1)] {
            world.slow_disk(&other, save_time..=save_time);
            table.put(&key, &0).await.unwrap();
            tokio::time::sleep(ms(2000)).await;
        }
        world.slow_disk(&leader, ms(6000)..=ms(6000));
        let began = Instant::now();
        while writer.tables().voters().leader.is_none_or(|it| it == *leader.name()) {
            let _ = table.put(&0, &0).await;
            assert!(began.elapsed() < Duration::from_secs(15));
        }
    });
}
