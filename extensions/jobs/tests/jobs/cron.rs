//! Cron jobs.

use std::time::SystemTime;

use starlings::prelude::*;
use starlings_fixtures::secs;
use starlings_jobs::prelude::*;
use tokio::time::sleep;

use crate::common::Task::{Fail, Sleep, Succeed};
use crate::common::{Cluster, DAY, Log, QUEUE, simulate};

const EVERY_20_S: &str = "*/20 * * * * *";

/// The second of the world at which each run began.
fn seconds(cluster: &Cluster) -> Vec<u64> {
    let start: SystemTime = cluster.world.now() - cluster.world.elapsed();
    let runs = cluster.log.runs().into_iter();
    runs.map(|run| run.wall_clock.duration_since(start).unwrap().as_secs()).collect()
}

async fn sleep_until(cluster: &Cluster, second: u64) {
    sleep(secs(second).saturating_sub(cluster.world.elapsed())).await;
}

/// See riverqueue/river#791, sidekiq/sidekiq#6804 and timgit/pg-boss#557.
// promise: job.cron: Runs of a cron job do not overlap, no instant is run twice apart from retries, and missed
// occurrences are coalesced into one run.
#[test]
#[ignore = "slow"]
fn no_run_is_lost_or_repeated_in_a_failover_or_by_declaring_the_job_again() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        cluster.worker("w", 4).await?;
        let id = cluster.add(1, Succeed).cron("tick", EVERY_20_S, "UTC").await?;
        sleep_until(&cluster, 39).await;
        world.power_off(&cluster.dispatcher().await);
        sleep_until(&cluster, 55).await;
        assert_eq!(cluster.add(2, Succeed).cron("tick", " */20  * * * * * ", "utc").await?, id);
        sleep_until(&cluster, 90).await;
        assert_eq!(cluster.log.labels(), [1, 1, 2, 2]);
        assert!(matches!(seconds(&cluster)[..], [20, 40..55, 60, 80]), "{:?}", seconds(&cluster));

        assert!(cluster.queue().cancel_cron("tick").await?);
        cluster.until_empty().await;
        Ok(())
    });
}

/// See riverqueue/river#1035 and dapr/dapr#4500.
// promise: job.cron
#[test]
#[ignore = "slow"]
fn one_run_makes_up_for_an_outage_of_the_cluster() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        cluster.add(1, Succeed).cron("tick", EVERY_20_S, "UTC").await?;
        for node in world.nodes() {
            world.crash(&node);
        }
        sleep_until(&cluster, 201).await;
        cluster.start_voters().await?;
        cluster.worker("w", 4).await?;
        cluster.add(1, Succeed).cron("tick", EVERY_20_S, "UTC").await?;
        sleep_until(&cluster, 230).await;
        assert!(matches!(seconds(&cluster)[..], [201..220, 220]), "{:?}", seconds(&cluster));
        Ok(())
    });
}

#[test]
fn long_runs_do_not_overlap_and_a_new_schedule_replaces_the_old_one() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.worker("w", 4).await?;
        cluster.add(1, Sleep(secs(45))).cron("tick", EVERY_20_S, "UTC").await?;
        sleep_until(&cluster, 70).await;
        cluster.add(2, Succeed).cron("tick", "*/30 * * * * *", "UTC").await?;
        sleep_until(&cluster, 130).await;
        assert_eq!(
            (cluster.log.labels(), seconds(&cluster)),
            (vec![1, 1, 2, 2], vec![20, 65, 110, 120])
        );
        Ok(())
    });
}

#[test]
fn a_failing_run_is_retried_until_the_next_occurrence() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.worker("w", 4).await?;
        let id = cluster.add(1, Fail(99)).cron("tick", EVERY_20_S, "UTC").await?;
        let runs = cluster.log.until(6).await;
        assert_eq!(runs.iter().map(|run| run.failures).collect::<Vec<_>>(), [0, 1, 2, 3, 4, 0]);
        assert_eq!(seconds(&cluster)[5], 40);
        assert!(cluster.status(id).await.error.is_some());
        Ok(())
    });
}

// promise: job.cron
#[test]
fn a_clock_that_goes_back_repeats_no_occurrence() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        cluster.worker("w", 4).await?;
        cluster.add(1, Succeed).cron("hourly", "0 * * * *", "UTC").await?;
        let dispatcher = cluster.dispatcher().await;
        for (time, runs) in [(DAY, 1), (DAY / 2, 1), (DAY + secs(1800), 1), (DAY + secs(3600), 2)] {
            world.set_clock(&dispatcher, world.now() + time);
            sleep(secs(5)).await;
            assert_eq!(cluster.log.runs().len(), runs);
        }
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn declaring_a_job_again_repairs_the_due_time_from_a_wrong_clock() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        cluster.worker("w", 4).await?;
        cluster.add(1, Succeed).cron("tick", EVERY_20_S, "UTC").await?;
        let dispatcher = cluster.dispatcher().await;
        world.set_clock(&dispatcher, world.now() + 365 * DAY);
        cluster.log.until(1).await;
        world.set_clock(&dispatcher, world.now());
        sleep(secs(5)).await;
        cluster.add(2, Succeed).cron("tick", EVERY_20_S, "UTC").await?;
        assert_eq!(cluster.log.until(2).await[1].label, 2);
        Ok(())
    });
}

#[test]
fn a_schedule_that_has_ended_leaves_a_dead_job() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.worker("w", 4).await?;
        let id = cluster.add(1, Fail(1)).cron("once", "20 0 0 1 1 * 2030", "UTC").await?;
        cluster.until_empty().await;
        assert!(cluster.status(id).await.error.unwrap().contains("matches no future time"));
        assert_eq!(cluster.log.labels(), [1, 1], "the last run is retried");
        Ok(())
    });
}

#[test]
fn a_failing_run_is_retried_for_longer_than_another_job() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.worker("w", 4).await?;
        let id = cluster.add(1, Fail(25)).cron("monthly", "1 0 1 * *", "UTC").await?;
        sleep_until(&cluster, 60).await;
        for count in 1..=25 {
            cluster.log.until(count).await;
            sleep(secs(1) / 2).await;
            assert_eq!(cluster.status(id).await.failures as usize, count);
            cluster.queue().retry(id).await?;
        }
        Ok(())
    });
}

#[test]
fn a_retry_that_starts_late_leaves_the_next_occurrence_its_own_run() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.worker("w", 4).await?;
        cluster.add(1, Fail(1)).cron("tick", EVERY_20_S, "UTC").await?;
        cluster.log.until(1).await;
        cluster.queue().pause().await?;
        sleep_until(&cluster, 45).await;
        cluster.queue().resume().await?;
        sleep_until(&cluster, 55).await;
        assert_eq!(seconds(&cluster), [20, 45, 45]);
        Ok(())
    });
}

#[remote(name = "test.digest")]
async fn digest(job: Job, node: &Node) -> Result<(), String> {
    let _running = Log::begin(node, job.run(), job.failures());
    tokio::task::yield_now().await;
    Err("half of the mails were sent".to_owned())
}

#[test]
#[ignore = "slow"]
fn a_run_that_a_new_schedule_drops_does_not_leave_its_number_to_the_next() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.worker_of("w", Worker::of(QUEUE).job(digest)).await?;
        let declare =
            |expression| cluster.queue().add(digest, ()).cron("digest", expression, "UTC");
        let id = declare("1/30 * * * *").await?;
        cluster.log.until(3).await;
        starlings::until(secs(3), async || cluster.status(id).await.failures == 3).await?;
        declare("2/30 * * * *").await?;
        assert_eq!(cluster.log.until(4).await[3].label, 2);
        Ok(())
    });
}
