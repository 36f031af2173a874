//! A job is charged only for its own failures.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{Fallible, secs};
use starlings_jobs::JobState;
use starlings_jobs::prelude::*;
use starlings_runtime::internal::services::NodeForServices;
use tokio::sync::RwLock;
use tokio::time::{Instant, advance, sleep};

use crate::common::Task::Sleep;
use crate::common::{Cluster, DAY, Log, QUEUE, eventually, isolate, simulate, work};

#[remote(name = "test.mail")]
async fn mail(_job: Job, node: &Node) -> Result<(), String> {
    tokio::task::yield_now().await;
    if node.name().as_str() == "broken@test" { Err("no password".to_owned()) } else { Ok(()) }
}

#[test]
fn an_idle_worker_that_fails_fast_does_not_get_every_retry() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.worker_of("healthy", Worker::of(QUEUE).job(work).job(mail)).await?;
        cluster.add(1, Sleep(DAY)).await?;
        cluster.log.until(1).await;
        cluster.worker_of("broken", Worker::of(QUEUE).job(mail)).await?;
        for _ in 0..10 {
            let id = cluster.queue().add(mail, ()).await?;
            eventually(DAY, async || cluster.queue().status(id).await.unwrap().is_none()).await?;
        }
        Ok(())
    });
}

/// The second job's timeout runs out on the dispatcher before the lease does.
// promise: job.late: An attempt whose worker was cut off continues and counts, unless another attempt has begun.
#[test]
#[ignore = "slow"]
fn a_worker_that_returns_after_its_lease_keeps_its_successes_and_its_running_jobs() {
    for has_failover in [false, true] {
        simulate(async |world| {
            let cluster = Cluster::start(&world).await?;
            let worker = cluster.worker("w", 4).await?;
            cluster.add(1, Sleep(secs(3))).max_failures(1).await?;
            cluster.add(2, Sleep(secs(2))).max_failures(1).timeout(secs(3)).await?;
            cluster.add(3, Sleep(secs(200))).unique("key").await?;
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
#[ignore = "slow"]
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
#[ignore = "slow"]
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
            voter.queue(queue).add(work, (1, Sleep(secs(60)))).await?;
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
        assert!(cluster.log.runs().iter().all(|it| it.failures == 0));
        Ok(())
    });
}

#[test]
fn the_jobs_of_a_node_that_has_crashed_once_restart_together() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        let worker = cluster.worker("w", 8).await?;
        for label in 0..8 {
            cluster.add(label, Sleep(DAY)).await?;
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
        let cluster = Cluster::small(&world).await?;
        let worker = cluster.worker_of("w", Worker::of(QUEUE).job(needs_its_node)).await?;
        let id = cluster.queue().add(needs_its_node, ()).await?;
        cluster.log.until(1).await;
        worker.shutdown().await;
        let job = cluster.status(id).await;
        assert_eq!((job.state, job.failures), (JobState::Waiting, 0));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_job_with_a_limit_of_one_failure_stays_dead_after_its_worker_was_lost() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        let worker = cluster.worker("w", 1).await?;
        let id = cluster.add(1, Sleep(DAY)).max_failures(1).await?;
        cluster.log.until(1).await;
        isolate(&world, &worker);
        sleep(secs(40)).await;
        world.heal();
        until(secs(60), async || cluster.log.runs()[0].ended.is_some()).await?;
        assert_eq!(
            (cluster.status(id).await.state, cluster.log.labels()),
            (JobState::Dead, vec![1])
        );
        Ok(())
    });
}

#[remote(name = "test.finishes")]
async fn finishes(job: Job, node: &Node) -> Result<(), String> {
    let _running = Log::begin(node, 1, job.failures());
    sleep(secs(25)).await;
    node.transaction(|tx| tx.finish(&job)).await.map_err(|error| error.to_string())
}

#[test]
#[ignore = "slow"]
fn an_error_of_an_attempt_that_was_given_up_is_no_failure() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        let worker = cluster.worker_of("w", Worker::of(QUEUE).job(finishes)).await?;
        cluster.queue().add(finishes, ()).await?;
        cluster.log.until(1).await;
        isolate(&world, &worker);
        until(secs(120), async || cluster.log.runs()[0].ended.is_some()).await?;
        world.heal();
        assert_eq!(cluster.log.until(2).await[1].failures, 0);
        Ok(())
    });
}

/// Blocks its thread for as long as the test holds the node's lock.
#[remote(name = "test.stuck")]
fn stuck(job: Job, label: u32, node: &Node) {
    let _running = Log::begin(node, label, job.failures());
    drop(node.extension(RwLock::<()>::default).blocking_read());
}

/// The paused clock does not advance by itself while a thread is blocked.
async fn advance_until(step: Duration, holds: impl AsyncFn() -> bool) {
    for _ in 0..20_000 {
        if holds().await {
            return;
        }
        advance(step).await;
    }
    panic!("the condition does not hold");
}

#[tokio::test(start_paused = true)]
async fn a_suspect_that_blocks_its_thread_is_charged_and_gives_up_its_turn() -> Fallible {
    let (node, log) = (
        Node::builder("a@test").tables(TablesConfig::alone().in_memory()).start().await?,
        Log::default(),
    );
    log.install(&node);
    let lock = node.extension(RwLock::<()>::default);
    let _held = lock.write().await;
    Supervisor::one_for_one().child(Queue::new(QUEUE).into_child()).start(&node).await?;
    let add = |label| node.queue(QUEUE).add(stuck, label).timeout(secs(30));
    let ids = [add(1).await?, add(2).await?];
    let start_worker = async || {
        let worker = Worker::of(QUEUE).job(stuck).slots(16).into_child();
        Supervisor::one_for_one().child(worker).start(&node).await
    };
    for count in [2, 4] {
        let supervisor = start_worker().await?;
        advance_until(secs(1) / 1000, async || log.runs().len() == count).await;
        node.kill(&supervisor);
    }
    start_worker().await?;
    let third_run = |label| log.runs().into_iter().filter(|it| it.label == label).nth(2);
    let have_both_run = async || {
        // Due times follow the wall clock, which is not advanced.
        for id in ids {
            node.queue(QUEUE).retry(id).await.unwrap();
        }
        let runs = log.runs();
        runs.iter().any(|it| it.failures > 0) && third_run(1).is_some() && third_run(2).is_some()
    };
    advance_until(secs(1) / 5, have_both_run).await;
    Ok(())
}
