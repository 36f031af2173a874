//! Jobs on a node that drains.

use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_jobs::prelude::*;
use tokio::time::{Instant, sleep};

use crate::common::Task::Sleep;
use crate::common::{Cluster, DAY, QUEUE, secs, simulate, work};

#[test]
fn a_drain_waits_for_a_job_that_outlasts_the_workers_own_time() {
    simulate(async |world| {
        let mut cluster = Cluster::start(&world).await?;
        cluster.drain_time = secs(13);
        let worker = cluster.worker("w", 1).await?;
        cluster.add(1, Sleep(secs(8))).await?;
        cluster.log.until(1).await;
        let began = Instant::now();
        worker.shutdown_within(secs(20)).await;
        assert!(began.elapsed() < secs(10));
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [1]);
        Ok(())
    });
}

#[test]
fn the_workers_time_counts_from_the_start_of_the_drain() {
    // The drain, the worker's time, the deadline, and when the job is interrupted.
    for (drain, own, deadline, expected) in [(13, 5, 60, 13), (4, 9, 60, 9), (13, 60, 20, 13)] {
        simulate(async |world| {
            let mut cluster = Cluster::start(&world).await?;
            cluster.drain_time = secs(drain);
            let worker = Worker::of(QUEUE).job(work).shutdown(secs(own));
            let node = cluster.worker_of("w", worker).await?;
            let id = cluster.add(1, Sleep(DAY)).max_failures(1).await?;
            cluster.log.until(1).await;
            let began = Instant::now();
            node.shutdown_within(secs(deadline)).await;
            assert_eq!((cluster.log.runs()[0].ended.unwrap() - began).as_secs(), expected);
            assert_eq!(node.late_phase(), None);
            sleep(secs(1)).await;
            let job = cluster.status(id).await;
            assert_eq!((job.state, job.failures), (starlings_jobs::JobState::Waiting, 0));
            Ok(())
        });
    }
}

struct Singleton;

#[actor(name = "test.drains.singleton")]
impl Singleton {
    fn init() -> Self {
        Self
    }
}

#[test]
fn a_singleton_moves_while_the_drain_waits_for_a_job() {
    simulate(async |world| {
        let mut cluster = Cluster::start(&world).await?;
        cluster.drain_time = secs(13);
        let (worker, other) = (cluster.worker("w", 1).await?, cluster.voters().remove(0));
        for node in [&worker, &other] {
            let child = spec::<Singleton>(()).cluster_name("one");
            Supervisor::one_for_one().child(child).start(node).await?;
            sleep(Duration::from_millis(500)).await;
        }
        let owner = || other.names().whereis("one").map(|pid| pid.node().clone());
        assert_eq!(owner().as_ref(), Some(worker.name()));
        cluster.add(1, Sleep(DAY)).await?;
        cluster.log.until(1).await;
        let moved = until(secs(3), async || owner().as_ref() == Some(other.name()));
        Ok(tokio::join!(worker.shutdown_within(secs(20)), moved).1?)
    });
}

/// The voters have no jobs of their own, and the job ends after the time for which a retiring dispatcher waits.
#[test]
fn a_dispatcher_stays_for_the_job_of_a_worker_that_drains_at_the_same_time() {
    simulate(async |world| {
        let mut cluster = Cluster::start(&world).await?;
        let shut_down_all = async || {
            let stop = |node: Node| world.spawn(async move { node.shutdown().await });
            for stopping in world.nodes().into_iter().map(stop).collect::<Vec<_>>() {
                stopping.await.unwrap();
            }
        };
        shut_down_all().await;
        cluster.drain_time = secs(13);
        cluster.start_voters().await?;
        cluster.worker("w", 1).await?;
        cluster.add(1, Sleep(secs(11))).await?;
        cluster.log.until(1).await;
        shut_down_all().await;
        cluster.start_voters().await?;
        cluster.worker("w", 1).await?;
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [1]);
        Ok(())
    });
}
