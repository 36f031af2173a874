//! Workers that fetch jobs in advance.

use std::time::Duration;

use starlings::inspection::Cell;
use starlings::prelude::*;
use starlings_fixtures::{Fallible, secs};
use starlings_jobs::prelude::*;
use starlings_testing::World;
use tokio::time::{Instant, sleep};

use crate::common::Task::{Sleep, Succeed};
use crate::common::{Cluster, QUEUE, most_at_once, simulate, work};

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// A worker with one slot that runs job 1, and has prefetched job 2.
struct Busy {
    cluster: Cluster,
    worker: Node,
    prefetched: JobId,
}

impl Busy {
    async fn for_time(world: &World, time: Duration) -> Fallible<Self> {
        let cluster = Cluster::start(world).await?;
        cluster.add(0, Succeed).await?;
        cluster.add(1, Sleep(time)).await?;
        let prefetched = cluster.add(2, Succeed).await?;
        let worker = Worker::of(QUEUE).job(work).slots(1).prefetch(4);
        let worker = cluster.worker_of("busy", worker).await?;
        cluster.log.until(2).await;
        sleep(millis(200)).await;
        assert_eq!(cluster.cell("running").await, Some(Cell::Count(2)));
        Ok(Self { cluster, worker, prefetched })
    }

    /// Checks that another worker runs job 2 soon, and that the job has counted no failure.
    async fn check_that_job_2_moves(&self) -> Fallible {
        let began = Instant::now();
        self.cluster.worker("idle", 1).await?;
        let run = self.cluster.log.until(3).await.remove(2);
        assert_eq!((run.label, run.node.as_str(), run.failures), (2, "idle@test", 0));
        assert!(run.began - began < secs(4), "{:?}", run.began - began);
        Ok(())
    }
}

#[test]
fn a_slot_is_not_left_empty_between_jobs() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        for label in 0..40 {
            cluster.add(label, Sleep(millis(100))).await?;
        }
        cluster.worker_of("w", Worker::of(QUEUE).job(work).slots(2).prefetch(2)).await?;
        cluster.until_empty().await;
        let runs = cluster.log.runs();
        assert_eq!((runs.len(), most_at_once(&runs)), (40, 2));
        assert!(runs[4..].windows(3).all(|it| it[0].ended == Some(it[2].began)), "{runs:#?}");
        Ok(())
    });
}

#[test]
fn a_job_behind_a_long_one_goes_to_another_worker() {
    simulate(async |world| Busy::for_time(&world, secs(60)).await?.check_that_job_2_moves().await);
}

#[test]
fn a_worker_whose_jobs_are_long_prefetches_nothing() {
    simulate(async |world| {
        let busy = Busy::for_time(&world, secs(60)).await?;
        sleep(secs(30)).await;
        assert_eq!(busy.cluster.cell("running").await, Some(Cell::Count(1)));
        assert!(busy.cluster.status(busy.prefetched).await.attempts <= 2);
        Ok(())
    });
}

#[test]
fn a_worker_that_shuts_down_starts_no_prefetched_job() {
    simulate(async |world| {
        let busy = Busy::for_time(&world, millis(800)).await?;
        busy.worker.shutdown().await;
        busy.check_that_job_2_moves().await
    });
}

#[test]
fn a_prefetched_job_can_be_cancelled() {
    simulate(async |world| {
        let busy = Busy::for_time(&world, millis(800)).await?;
        assert!(busy.cluster.queue().cancel(busy.prefetched).await?);
        busy.cluster.until_empty().await;
        assert_eq!(busy.cluster.log.labels(), [0, 1]);
        Ok(())
    });
}

#[test]
fn prefetched_jobs_run_once_through_a_failover() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        for label in 0..60 {
            cluster.add(label, Sleep(millis(200))).await?;
        }
        cluster.worker_of("w", Worker::of(QUEUE).job(work).slots(4).prefetch(16)).await?;
        cluster.log.until(12).await;
        // The worker attaches again while it still holds prefetched jobs.
        let dispatcher = cluster.dispatcher().await;
        dispatcher.shutdown().await;
        cluster.until_empty().await;
        let mut labels = cluster.log.labels();
        labels.sort_unstable();
        assert_eq!(labels, Vec::from_iter(0..60));
        Ok(())
    });
}

#[test]
fn free_slots_of_other_workers_are_filled_first() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        for name in ["v", "w", "x"] {
            cluster.worker_of(name, Worker::of(QUEUE).job(work).slots(2).prefetch(16)).await?;
        }
        sleep(secs(1)).await;
        cluster.add(0, Succeed).await?;
        let began = cluster.log.until(1).await[0].began;
        for label in 1..=6 {
            cluster.add(label, Sleep(secs(60))).await?;
        }
        assert!(cluster.log.until(7).await[6].began - began < secs(1));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn prefetching_wastes_no_tokens_of_a_rate_limit() {
    simulate(async |world| {
        let cluster = Cluster::with(&world, Queue::new(QUEUE).rate(20, secs(3600))).await?;
        for label in 0..20 {
            cluster.add(label, if label % 2 == 0 { Succeed } else { Sleep(secs(3)) }).await?;
        }
        cluster.worker_of("w", Worker::of(QUEUE).job(work).slots(1).prefetch(4)).await?;
        assert_eq!(cluster.log.until(20).await.len(), 20);
        Ok(())
    });
}

#[test]
fn nothing_is_prefetched_from_a_queue_with_a_limit() {
    simulate(async |world| {
        let cluster = Cluster::with(&world, Queue::new(QUEUE).limit(3)).await?;
        for label in 0..4 {
            cluster.add(label, if label == 0 { Succeed } else { Sleep(secs(60)) }).await?;
        }
        cluster.worker_of("w", Worker::of(QUEUE).job(work).slots(1).prefetch(4)).await?;
        cluster.log.until(2).await;
        sleep(millis(200)).await;
        assert_eq!(cluster.cell("running").await, Some(Cell::Count(1)));
        Ok(())
    });
}
