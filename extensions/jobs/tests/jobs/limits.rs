//! Limits on concurrency and rate.

use starlings_fixtures::secs;
use starlings_jobs::prelude::*;
use tokio::time::sleep;

use crate::common::Task::{Sleep, Succeed};
use crate::common::{Cluster, DAY, QUEUE, most_at_once, simulate};

// promise: job.limits: A queue's `limit` and `rate` hold in the whole cluster, also through a failover. Attempts whose
// lease has ended do not count.
#[test]
#[ignore = "slow"]
fn the_limit_and_the_slots_hold_through_a_failover() {
    simulate(async |world| {
        let cluster = Cluster::with(&world, Queue::new(QUEUE).limit(5)).await?;
        cluster.worker("small", 1).await?;
        cluster.worker("large", 5).await?;
        for label in 0..40 {
            cluster.add(label, Sleep(secs(world.random(1..8)))).await?;
        }
        cluster.log.until(12).await;
        world.crash(&cluster.dispatcher().await);
        cluster.until_empty().await;
        let mut runs = cluster.log.runs();
        assert_eq!((runs.len(), most_at_once(&runs)), (40, 5));
        runs.retain(|run| run.node == "small@test");
        assert_eq!(most_at_once(&runs), 1);
        Ok(())
    });
}

// promise: job.limits
#[test]
#[ignore = "slow"]
fn the_rate_holds_through_a_failover() {
    simulate(async |world| {
        let cluster = Cluster::with(&world, Queue::new(QUEUE).rate(10, secs(10))).await?;
        cluster.worker("w", 50).await?;
        for label in 0..50 {
            cluster.add(label, Succeed).await?;
        }
        cluster.log.until(15).await;
        world.kill(&cluster.dispatcher().await);
        let runs = cluster.log.until(50).await;
        for (count, run) in runs.iter().enumerate().skip(10) {
            let elapsed = (run.began - runs[0].began).as_secs_f64();
            assert!(elapsed > (count - 9) as f64 - 0.1, "job {count} began after {elapsed} s");
        }
        assert!(runs[49].began - runs[0].began < secs(42));
        Ok(())
    });
}

/// See oban-bg/oban#750.
#[test]
#[ignore = "slow"]
fn the_rate_limit_stalls_neither_at_midnight_nor_after_a_jump_of_the_clock() {
    simulate(async |world| {
        let midnight = world.now() + DAY;
        let cluster = Cluster::with(&world, Queue::new(QUEUE).rate(1, secs(1))).await?;
        cluster.worker("w", 10).await?;
        for label in 0..60 {
            cluster.add(label, Succeed).await?;
        }
        for time in [midnight - secs(5), midnight - 2 * DAY, midnight] {
            let before = cluster.log.runs().len();
            world.set_clock(&cluster.dispatcher().await, time);
            sleep(secs(10)).await;
            let count = cluster.log.runs().len() - before;
            assert!((8..=12).contains(&count), "{count} jobs in 10 s");
        }
        Ok(())
    });
}
