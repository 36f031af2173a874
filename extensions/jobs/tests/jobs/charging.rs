//! A job is charged only for its own failures.

use std::sync::atomic::{AtomicBool, Ordering};

use starlings::prelude::*;
use starlings::until;
use starlings_jobs::prelude::*;
use tokio::time::{Instant, sleep};

use crate::common::Task::Sleep;
use crate::common::{Cluster, DAY, Log, QUEUE, secs, simulate, work};
use crate::failover::isolate;

#[remote(name = "test.mail")]
async fn mail(_job: Job, node: &Node) -> Result<(), String> {
    tokio::task::yield_now().await;
    if node.name().as_str() == "broken@test" { Err("no password".to_owned()) } else { Ok(()) }
}

#[test]
fn an_idle_worker_that_fails_fast_does_not_get_every_retry() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        cluster.worker_of("healthy", Worker::of(QUEUE).job(work).job(mail)).await?;
        cluster.add(1, Sleep(DAY)).await?;
        cluster.log.until(1).await;
        cluster.worker_of("broken", Worker::of(QUEUE).job(mail)).await?;
        for _ in 0..10 {
            let id = cluster.queue().add(mail, ()).await?;
            until(DAY, async || cluster.queue().status(id).await.unwrap().is_none()).await?;
        }
        Ok(())
    });
}

/// The second job's timeout runs out on the dispatcher before the lease does.
// promise: job.late: An attempt whose worker was cut off continues and counts, unless another attempt has begun.
#[test]
fn a_worker_that_returns_after_its_lease_keeps_its_successes_and_its_running_jobs() {
    for has_failover in [false, true] {
        simulate(async |world| {
            let cluster = Cluster::start(&world).await?;
            let worker = cluster.worker("w", 4).await?;
            cluster.add(1, Sleep(secs(3))).max_failures(1).await?;
            cluster.add(2, Sleep(secs(2))).max_failures(1).timeout(secs(3)).await?;
            cluster.add(3, Sleep(secs(200))).max_failures(1).unique("key").await?;
            cluster.log.until(3).await;
            isolate(&world, &worker);
            sleep(secs(40)).await;
            if has_failover {
                cluster.dispatcher().await.shutdown().await;
            }
            world.heal();
            cluster.until_empty().await;
            assert_eq!(cluster.log.runs().len(), 3);
            assert!(cluster.queue().dead_jobs(9).await?.is_empty());
            Ok(())
        });
    }
}

#[test]
fn a_returning_worker_does_not_exceed_the_limit() {
    simulate(async |world| {
        let cluster = Cluster::with(&world, Queue::new(QUEUE).limit(1)).await?;
        let first = cluster.worker("first", 1).await?;
        cluster.add(1, Sleep(DAY)).await?;
        cluster.log.until(1).await;
        cluster.add(2, Sleep(DAY)).priority(Priority::High).await?;
        cluster.worker("second", 1).await?;
        isolate(&world, &first);
        cluster.log.until(2).await;
        world.heal();
        until(secs(60), async || cluster.log.runs()[0].ended.is_some()).await?;
        assert_eq!(cluster.log.labels(), [1, 2]);
        Ok(())
    });
}

/// Asks the test to kill its node.
#[remote(name = "test.poison")]
async fn poison(_job: Job, node: &Node) {
    sleep(secs(2)).await;
    node.extension(AtomicBool::default).store(true, Ordering::SeqCst);
    sleep(DAY).await;
}

/// See sidekiq/sidekiq#4069.
// promise: job.suspect: Of the jobs that run on a node which one of them keeps killing, only that one is charged.
#[test]
fn a_job_that_kills_its_node_dies_alone_even_beside_another_queue() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        let voter = cluster.voters().remove(0);
        Supervisor::one_for_one().child(Queue::new("other").into_child()).start(&voter).await?;
        let add_worker = async |node: &Node| {
            let worker = Worker::of("other").job(work).into_child();
            Supervisor::one_for_one().child(worker).start(node).await
        };
        let mut node = cluster.worker_of("w", Worker::of(QUEUE).job(work).job(poison)).await?;
        add_worker(&node).await?;
        let id = cluster.queue().add(poison, ()).max_failures(3).await?;
        for queue in [QUEUE, QUEUE, "other"] {
            voter.queue(queue).add(work, (1, Sleep(secs(60)))).max_failures(1).await?;
        }
        for _ in 0..600 {
            sleep(secs(1)).await;
            if node.extension(AtomicBool::default).load(Ordering::SeqCst) {
                world.kill(&node);
                node = world.restart(&node).await?;
                add_worker(&node).await?;
            }
        }
        assert_eq!(
            Vec::from_iter(cluster.queue().dead_jobs(9).await?.iter().map(|it| it.id)),
            [id]
        );
        assert_eq!(cluster.log.runs().iter().filter(|it| it.ended.is_some()).count(), 3);
        Ok(())
    });
}

#[test]
fn the_jobs_of_a_node_that_has_crashed_once_restart_together() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        let worker = cluster.worker("w", 8).await?;
        for label in 0..8 {
            cluster.add(label, Sleep(DAY)).max_failures(1).await?;
        }
        cluster.log.until(8).await;
        world.kill(&worker);
        world.restart(&worker).await?;
        let restarted_at = Instant::now();
        assert!(cluster.log.until(16).await[15].began < restarted_at + secs(2));
        Ok(())
    });
}

#[remote(name = "test.needs_its_node")]
async fn needs_its_node(_job: Job, node: &Node) -> Result<(), String> {
    let _running = Log::begin(node, 1, 0);
    while !node.is_leaving() {
        sleep(secs(1) / 10).await;
    }
    Err("the node is shutting down".to_owned())
}

#[test]
fn an_error_during_a_shutdown_is_no_failure() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        let worker = cluster.worker_of("w", Worker::of(QUEUE).job(needs_its_node)).await?;
        let id = cluster.queue().add(needs_its_node, ()).max_failures(1).await?;
        cluster.log.until(1).await;
        worker.shutdown().await;
        let job = cluster.status(id).await;
        assert_eq!((job.state, job.failures), (starlings_jobs::JobState::Waiting, 0));
        Ok(())
    });
}
