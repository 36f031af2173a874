//! Jobs that are added and finished in the program's transactions.

use starlings::prelude::*;
use starlings_fixtures::secs;
use starlings_jobs::prelude::*;
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::sleep;

use super::common::Task::Succeed;
use super::common::{Cluster, Log, QUEUE, simulate};

/// See oban-bg/oban#1093 and oban-bg/oban#388.
// promise: job.enqueue: The same holds for a unique key.
#[test]
fn an_aborted_transaction_leaves_no_job_and_no_key_and_keys_hold_within_one() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        let node = cluster.worker("w", 4).await?;
        let job = |label| cluster.add(label, Succeed).unique("k");
        let [first, second, third, invalid] = [job(1), job(2), job(3), job(4).max_failures(0)];
        let aborted = node.transaction(|tx| {
            tx.enqueue(&first)?;
            tx.enqueue(&invalid)
        });
        assert!(matches!(aborted.await.map_err(JobError::from), Err(JobError::BadSetting(_))));
        let ids = node.transaction(|tx| Ok([tx.enqueue(&second)?, tx.enqueue(&third)?])).await?;
        assert_eq!(ids, [second.id(); 2]);
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [2]);
        Ok(())
    });
}

/// Adds 1 to a row after 5 s, and then fails.
#[remote(name = "test.count")]
async fn count(job: Job, node: &Node) -> Result<(), TableError> {
    let _running = Log::begin(node, 0, job.failures());
    let sums = node.open_table::<u8, u32>("sums").await?;
    sleep(secs(5)).await;
    let counting = node.transaction(|tx| {
        tx.finish(&job)?;
        let sum = tx.get(&sums, &0)?.unwrap_or(0);
        tx.put(&sums, &0, &(sum + 1))
    });
    counting.await?;
    node.transaction(|tx| tx.finish(&job)).await
}

// promise: job.finish: This also holds for each run of a cron job.
#[test]
#[ignore = "slow"]
fn of_two_overlapping_attempts_only_the_current_one_can_finish() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        let first = cluster.worker_of("first", Worker::of(QUEUE).job(count)).await?;
        cluster.queue().add(count, ()).await?;
        cluster.log.until(1).await;
        cluster.worker_of("second", Worker::of(QUEUE).job(count)).await?;
        world.pause(&first);
        cluster.log.until(2).await;
        world.resume(&first);
        cluster.until_empty().await;
        let sums = cluster.voters()[0].open_table::<u8, u32>("sums").await?;
        assert_eq!((sums.fetch(&0).await?, cluster.log.runs().len()), (Some(1), 2));
        Ok(())
    });
}

#[remote(name = "test.leak")]
async fn leak(job: Job, node: &Node) -> Result<(), String> {
    let leaked = node.extension(parking_lot::Mutex::<Vec<Job>>::default);
    leaked.lock().push(job.clone());
    if job.attempt() == 1 {
        return Err("the first attempt fails".into());
    }
    std::future::pending().await
}

// promise: job.finish
#[test]
fn an_earlier_attempt_and_a_cancelled_one_cannot_finish() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        let node = cluster.worker_of("w", Worker::of(QUEUE).job(leak)).await?;
        let id = cluster.queue().add(leak, ()).await?;
        sleep(secs(5)).await;
        let attempts = node.extension(parking_lot::Mutex::<Vec<Job>>::default).lock().clone();
        assert_eq!(attempts.len(), 2);
        for attempt in &attempts {
            let finished = node.transaction(|tx| tx.finish(attempt)).await;
            assert!(matches!(finished.map_err(JobError::from), Err(JobError::Stale)));
            cluster.queue().cancel(id).await?;
        }
        Ok(())
    });
}

// promise: job.finish
#[test]
fn an_attempt_cannot_finish_a_job_that_was_added_again_with_its_id() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        let node = cluster.worker_of("w", Worker::of(QUEUE).job(leak)).await?;
        let leaked = node.extension(parking_lot::Mutex::<Vec<Job>>::default);
        let job = cluster.queue().add(leak, ());
        let id = job.clone().await?;
        starlings::until(secs(60), async || leaked.lock().len() == 2).await?;
        cluster.queue().cancel(id).await?;
        cluster.until_empty().await;
        job.await?;
        starlings::until(secs(60), async || leaked.lock().len() == 4).await?;
        let attempts = leaked.lock().clone();
        let (earlier, current) = (&attempts[1], &attempts[3]);
        assert_eq!((earlier.id(), earlier.attempt()), (current.id(), current.attempt()));
        let finished = node.transaction(|tx| tx.finish(earlier)).await;
        assert!(matches!(finished.map_err(JobError::from), Err(JobError::Stale)));
        Ok(node.transaction(|tx| tx.finish(current)).await?)
    });
}
