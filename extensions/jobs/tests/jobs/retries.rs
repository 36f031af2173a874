//! Failed attempts, and dead jobs.

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::secs;
use starlings_jobs::JobState;
use starlings_jobs::prelude::*;
use tokio::time::sleep;

use crate::common::Task::{Fail, Panic, Sleep, Succeed};
use crate::common::{Cluster, DAY, simulate};

#[test]
fn the_delay_doubles_after_each_failure() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.worker("w", 1).await?;
        cluster.add(1, Fail(4)).await?;
        cluster.until_empty().await;
        let runs = cluster.log.runs();
        assert_eq!(runs.iter().map(|run| run.failures).collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
        for (pair, seconds) in runs.windows(2).zip([1.0, 2.0, 4.0, 8.0]) {
            let delay = (pair[1].began - pair[0].began).as_secs_f64();
            assert!((seconds..1.25 * seconds + 0.1).contains(&delay), "{delay} s, not {seconds}");
        }
        Ok(())
    });
}

/// Has the name of `work`, but other arguments.
#[remote(name = "test.work")]
fn changed(_job: Job, _text: String) {}

/// See restatedev/restate#885.
// promise: job.dead: A job that keeps failing, also by crashing its worker, becomes dead and keeps its last error.
#[test]
fn each_kind_of_failure_ends_in_a_dead_job_that_names_it() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.worker("w", 4).await?;
        let jobs = [
            (cluster.add(1, Fail(9)), "no 2"),
            (cluster.add(2, Panic), "the job panicked: a panic that the test asked for"),
            (cluster.add(3, Sleep(DAY)).timeout(secs(1)), "the attempt exceeded its timeout"),
            (cluster.queue().add(changed, "text".into()), "cannot decode the arguments"),
        ];
        for (job, _) in &jobs {
            job.clone().max_failures(2).await?;
        }
        cluster.until_empty().await;
        for (job, cause) in &jobs {
            let status = cluster.status(job.id()).await;
            assert_eq!((status.state, status.failures), (JobState::Dead, 2));
            assert!(status.error.as_ref().unwrap().contains(cause), "{:?}", status.error);
        }
        assert_eq!(cluster.queue().dead_jobs(10).await?.len(), 4);
        Ok(())
    });
}

#[test]
fn a_dead_job_frees_its_key_can_be_retried_and_expires_after_a_week() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        cluster.worker("w", 1).await?;
        let first = cluster.add(1, Fail(1)).unique("k").max_failures(1).await?;
        cluster.until_empty().await;
        let second = cluster.add(2, Fail(1)).unique("k").max_failures(1).await?;
        cluster.until_empty().await;
        assert!(cluster.queue().retry(first).await?);
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [1, 2, 1]);

        let dispatcher = cluster.dispatcher().await;
        for (days, dead) in [(6, vec![second]), (8, vec![])] {
            world.set_clock(&dispatcher, world.now() + days * DAY);
            sleep(secs(5)).await;
            let found = cluster.queue().dead_jobs(10).await?;
            assert_eq!(found.iter().map(|job| job.id).collect::<Vec<_>>(), dead);
        }
        Ok(())
    });
}

/// See sidekiq/sidekiq#4633.
// promise: job.dead
#[test]
fn a_job_that_kills_its_worker_becomes_dead() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        let mut worker = cluster.worker("w", 1).await?;
        let id = cluster.add(1, Sleep(DAY)).max_failures(3).await?;
        for count in 1..=5 {
            cluster.log.until(count).await;
            world.kill(&worker);
            worker = world.restart(&worker).await?;
        }
        until(secs(10), async || cluster.status(id).await.state == JobState::Dead).await?;
        assert_eq!(
            cluster.status(id).await.error.unwrap(),
            "lost its worker (5): the worker on w@test has restarted"
        );
        cluster.add(2, Succeed).await?;
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [1, 1, 1, 1, 1, 2]);
        Ok(())
    });
}
