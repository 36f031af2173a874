//! Adding jobs, their order, their keys, and steering them.

use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{Fallible, secs};
use starlings_jobs::JobState;
use starlings_jobs::prelude::*;
use tokio::time::{Instant, sleep};

use super::common::Task::{Sleep, Succeed};
use super::common::{Cluster, DAY, Log, QUEUE, simulate, work};

#[tokio::test(start_paused = true)]
async fn a_single_node_needs_no_configuration() -> Fallible {
    let node =
        Node::builder("shop@localhost").tables(TablesConfig::alone().in_memory()).start().await?;
    let log = Log::default();
    log.install(&node);
    let id = node.queue(QUEUE).add(work, (1, Succeed)).await?;
    let supervisor = Supervisor::one_for_one().child(Queue::new(QUEUE).into_child());
    supervisor.child(Worker::of(QUEUE).job(work).into_child()).start(&node).await?;
    until(secs(5), async || node.queue(QUEUE).status(id).await.unwrap().is_none()).await?;
    assert_eq!(log.labels(), [1]);
    Ok(())
}

// promise: job.order: No job starts early by the dispatcher's wall clock. Jobs finish in order only if `limit` is 1 and
// none fails.
#[test]
fn jobs_start_by_priority_and_then_by_due_time_and_never_early() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        let due = world.now() + secs(30);
        cluster.add(6, Succeed).at(due).priority(Priority::High).await?;
        cluster.add(5, Succeed).priority(Priority::Low).await?;
        cluster.add(3, Succeed).await?;
        cluster.add(4, Succeed).await?;
        cluster.add(2, Succeed).at(world.now() - DAY).await?;
        cluster.add(1, Succeed).priority(Priority::High).await?;
        cluster.worker("w", 1).await?;
        let last = cluster.log.until(6).await.remove(5);
        assert_eq!(cluster.log.labels(), [1, 2, 3, 4, 5, 6]);
        assert!(last.wall_clock.duration_since(due)? < Duration::from_millis(100));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn an_idle_queue_starts_a_job_without_waiting_for_a_timer() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        let worker = cluster.worker("w", 1).await?;
        for label in 0..10 {
            sleep(Duration::from_millis(3123)).await;
            let start = Instant::now();
            // This node has no replica.
            worker.queue(QUEUE).add(work, (label, Succeed)).await?;
            let run = cluster.log.until(label as usize + 1).await.pop().unwrap();
            assert!(run.began - start < Duration::from_millis(100), "{:?}", run.began - start);
        }
        Ok(())
    });
}

#[test]
fn a_key_belongs_to_one_unfinished_job() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        let first = cluster.add(1, Succeed).unique("k").await?;
        assert_eq!(cluster.add(2, Succeed).unique("k").await?, first);
        let third = cluster.add(3, Sleep(secs(5))).replace("k").await?;
        assert_eq!(cluster.queue().status(first).await?, None);

        cluster.worker("w", 2).await?;
        cluster.log.until(1).await;
        assert_eq!(cluster.add(4, Succeed).unique("k").await?, third);
        let fifth = cluster.add(5, Succeed).replace("k").after(secs(10)).await?;
        until(secs(9), async || cluster.queue().status(third).await.unwrap().is_none()).await?;
        assert_eq!(cluster.add(6, Succeed).unique("k").await?, fifth);
        cluster.until_empty().await;
        cluster.add(7, Succeed).unique("k").await?;
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [3, 5, 7]);
        Ok(())
    });
}

#[test]
fn a_running_job_that_is_replaced_is_not_retried() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.worker("w", 1).await?;
        cluster.add(1, Sleep(DAY)).timeout(secs(5)).replace("k").await?;
        cluster.log.until(1).await;
        cluster.add(2, Succeed).replace("k").await?;
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [1, 2]);
        Ok(())
    });
}

#[test]
fn adding_a_clone_adds_nothing() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        let job = cluster.add(1, Succeed);
        assert_eq!((job.clone().await?, job.clone().await?), (job.id(), job.id()));
        cluster.worker("w", 2).await?;
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [1]);
        Ok(())
    });
}

// promise: job.cancel
#[test]
fn a_cancelled_job_is_stopped_and_never_starts_again() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        cluster.worker("w", 1).await?;
        let running = cluster.add(1, Sleep(secs(600))).await?;
        let waiting = cluster.add(2, Succeed).unique("second").await?;
        cluster.add(3, Succeed).await?;
        sleep(secs(3)).await;
        let state = cluster.status(running).await.state;
        assert!(
            matches!(&state, JobState::Running { node, progress: Some(0.5), .. } if node == "w@test"),
            "{state:?}"
        );

        assert!(cluster.queue().cancel_key("second").await?);
        assert!(cluster.queue().cancel(running).await?);
        let cancelled_at = Instant::now();
        for id in [running, waiting] {
            assert!(!cluster.queue().cancel(id).await?);
            assert!(!cluster.queue().retry(id).await?);
            assert_eq!(cluster.queue().status(id).await?, None);
        }
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [1, 3]);
        assert!(cluster.log.runs()[0].ended.unwrap() < cancelled_at + secs(1));
        Ok(())
    });
}

#[test]
fn a_pause_outlasts_a_failover() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        cluster.worker("w", 1).await?;
        cluster.queue().pause().await?;
        cluster.add(1, Succeed).await?;
        world.kill(&cluster.dispatcher().await);
        sleep(secs(20)).await;
        assert!(cluster.log.runs().is_empty());
        assert_eq!(cluster.cell("is_paused").await, Some(true.into()));
        cluster.queue().resume().await?;
        cluster.log.until(1).await;
        Ok(())
    });
}

#[remote(name = "test.newer")]
fn newer(_job: Job, node: &Node) {
    Log::begin(node, 1, 0);
}

/// See riverqueue/river#1105.
#[test]
fn a_job_whose_function_no_worker_has_waits_and_blocks_nothing() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.worker("old", 1).await?;
        let id = cluster.queue().add(newer, ()).priority(Priority::High).await?;
        cluster.add(2, Succeed).await?;
        sleep(secs(30)).await;
        assert_eq!((cluster.status(id).await.attempts, cluster.log.labels()), (0, vec![2]));
        cluster.worker_of("new", Worker::of(QUEUE).job(work).job(newer)).await?;
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [2, 1]);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_clock_that_jumps_a_day_moves_only_delayed_jobs() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        let worker = cluster.worker("w", 4).await?;
        cluster.add(1, Sleep(secs(40))).await?;
        cluster.log.until(1).await;
        cluster.add(3, Succeed).after(secs(10)).await?;
        let dispatcher = cluster.dispatcher().await;

        world.set_clock(&dispatcher, world.now() - DAY);
        worker.queue(QUEUE).add(work, (2, Succeed)).await?;
        sleep(secs(20)).await;
        assert_eq!(cluster.log.labels(), [1, 2]);

        world.set_clock(&dispatcher, world.now() + DAY);
        sleep(secs(3)).await;
        assert_eq!(cluster.log.labels(), [1, 2, 3]);
        cluster.until_empty().await;
        let first = cluster.log.runs().remove(0);
        assert_eq!((first.ended, cluster.log.runs().len()), (Some(first.began + secs(40)), 3));
        Ok(())
    });
}

#[test]
fn the_jobs_of_a_function_that_no_worker_has_are_named_and_can_be_discarded() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.add(1, Succeed).await?;
        sleep(secs(1)).await;
        assert_eq!(cluster.cell("oldest_function").await, Some("test.work".into()));
        cluster.worker_of("w", Worker::of(QUEUE).discard("test.work")).await?;
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [0; 0]);
        Ok(())
    });
}
