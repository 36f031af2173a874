//! What a job's function can do: return any error, snooze, give up, block, and see that it was cancelled.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::Context as _;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{Fallible, secs};
use starlings_jobs::JobState;
use starlings_jobs::prelude::*;
use starlings_testing::World;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::common::{Cluster, Log, QUEUE, serve, simulate};

#[remote(name = "test.poll")]
async fn poll(job: Job, text: String, node: &Node) -> anyhow::Result<()> {
    Log::begin(node, job.run(), job.failures());
    match text.as_str() {
        "pending" if job.attempt() < 4 => job.snooze(secs(100)),
        "pending" => {}
        "gone" => job.give_up("no such payment"),
        other => drop(other.parse::<u32>().context("cannot read the amount")?),
    }
    Ok(())
}

#[test]
#[ignore = "very slow"]
fn a_unique_job_snoozes_without_a_failure_and_keeps_its_key() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        cluster.worker_of("w", Worker::of(QUEUE).job(poll)).await?;
        let add = || cluster.queue().add(poll, "pending".into()).unique("payment").max_failures(1);
        let id = add().await?;
        for count in 1..=3 {
            cluster.log.until(count).await;
            sleep(secs(1)).await;
            assert_eq!(add().await?, id);
        }
        cluster.until_empty().await;
        let runs = cluster.log.runs();
        assert_eq!(runs.iter().map(|run| run.failures).collect::<Vec<_>>(), [0; 4]);
        assert!(runs.windows(2).all(|it| (it[1].began - it[0].began).as_secs() == 100), "{runs:?}");
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_job_that_gives_up_is_dead_and_a_cron_job_comes_again() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.worker_of("w", Worker::of(QUEUE).job(poll)).await?;
        let gone = cluster.queue().add(poll, "gone".into()).await?;
        let failed = cluster.queue().add(poll, "x".into()).max_failures(1).await?;
        cluster.until_empty().await;
        let gone = cluster.status(gone).await;
        assert_eq!(
            (gone.state, gone.attempts, gone.error.as_deref()),
            (JobState::Dead, 1, Some("no such payment"))
        );
        let error = cluster.status(failed).await.error.unwrap();
        assert_eq!(error, "cannot read the amount: invalid digit found in string");
        cluster.queue().add(poll, "gone".into()).cron("minutely", "* * * * *", "UTC").await?;
        cluster.log.until(3).await;
        cluster.log.until(4).await;
        assert_eq!(cluster.log.labels()[2..], [1, 2]);
        Ok(())
    });
}

#[remote(name = "test.abandon")]
async fn abandon(job: Job, node: &Node) -> Result<(), &'static str> {
    Log::begin(node, 0, job.failures());
    while !node.is_leaving() {
        sleep(secs(1) / 10).await;
    }
    job.give_up("abandoned");
    Err("ignored")
}

#[test]
fn a_job_that_gives_up_during_a_shutdown_is_dead() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        let worker = cluster.worker_of("w", Worker::of(QUEUE).job(abandon)).await?;
        let id = cluster.queue().add(abandon, ()).await?;
        cluster.log.until(1).await;
        worker.shutdown().await;
        sleep(secs(1)).await;
        let status = cluster.status(id).await;
        assert_eq!((status.state, status.error.as_deref()), (JobState::Dead, Some("abandoned")));
        Ok(())
    });
}

#[tokio::test(start_paused = true)]
async fn a_unit_test_calls_the_function() -> Fallible {
    let node =
        Node::builder("shop@localhost").tables(TablesConfig::alone().in_memory()).start().await?;
    let job = Job::for_test(0);
    poll::here(job.clone(), "pending".into(), &node).await?;
    assert_eq!((job.snoozed(), job.given_up(), job.is_cancelled()), (Some(secs(100)), None, false));
    assert_eq!(job.blocking(|| 7).await, 7);
    Ok(())
}

/// Blocking work that the test lets end.
#[derive(Clone)]
struct Gate {
    permits: Arc<Semaphore>,
    begun: Arc<AtomicU32>,
    noticed: Arc<AtomicU32>,
}

impl Gate {
    async fn start(worker: Worker) -> Fallible<(Self, Node)> {
        let gate = Self {
            permits: Arc::new(Semaphore::new(0)),
            begun: Arc::default(),
            noticed: Arc::default(),
        };
        let node = Node::builder("shop@localhost")
            .provide(gate.clone())
            .tables(TablesConfig::alone().in_memory())
            .start()
            .await?;
        serve(&node, worker).await.map(|()| (gate, node))
    }

    fn pass(&self, job: &Job, waits_for_cancellation: bool) {
        self.begun.fetch_add(1, Ordering::SeqCst);
        while waits_for_cancellation && !job.is_cancelled() {
            std::thread::park_timeout(secs(1) / 1000);
        }
        self.noticed.fetch_add(waits_for_cancellation.into(), Ordering::SeqCst);
        tokio::runtime::Handle::current().block_on(self.permits.acquire()).unwrap().forget();
    }
}

async fn until_count(counter: &AtomicU32, count: u32) -> Fallible {
    Ok(until(secs(60), async || counter.load(Ordering::SeqCst) == count).await?)
}

#[remote(name = "test.encode")]
fn encode(job: Job, waits_for_cancellation: bool, #[local] gate: Gate) {
    gate.pass(&job, waits_for_cancellation);
}

#[remote(name = "test.encode_part")]
async fn encode_part(job: Job, #[local] gate: Gate) {
    let copy = job.clone();
    job.blocking(move || gate.pass(&copy, true)).await;
}

#[tokio::test]
#[ignore = "real time"]
async fn synchronous_jobs_run_at_once_and_leave_the_only_thread_free() -> Fallible {
    let (gate, node) = Gate::start(Worker::of(QUEUE).job(encode).slots(4)).await?;
    let jobs = [(); 4].map(|()| node.queue(QUEUE).add(encode, false));
    node.transaction(|tx| jobs.iter().try_for_each(|job| tx.enqueue(job).map(drop))).await?;
    let outcome = until_count(&gate.begun, 4).await;
    gate.permits.add_permits(4);
    outcome
}

#[tokio::test]
#[ignore = "real time"]
async fn an_attempt_that_has_timed_out_lasts_until_its_blocking_work_returns() -> Fallible {
    let (gate, node) =
        Gate::start(Worker::of(QUEUE).job(encode).job(encode_part).job(compute)).await?;
    let queue = node.queue(QUEUE);
    for (count, job) in [(1, queue.add(encode, true)), (2, queue.add(encode_part, ()))] {
        let id = job.timeout(secs(1)).max_failures(1).await?;
        until_count(&gate.noticed, count).await?;
        // A later job has ended, so the worker would have reported this one too.
        let later = queue.add(compute, 1).await?;
        until(secs(60), async || queue.status(later).await.unwrap().is_none()).await?;
        let state = queue.status(id).await?.unwrap().state;
        gate.permits.add_permits(1);
        assert!(matches!(state, JobState::Running { .. }), "{state:?}");
        until(secs(60), async || queue.dead_jobs(9).await.unwrap().len() == count as usize).await?;
        assert_eq!(
            queue.status(id).await?.unwrap().error.unwrap(),
            "the attempt exceeded its timeout"
        );
    }
    Ok(())
}

#[remote(name = "test.compute")]
fn compute(job: Job, label: u32, node: &Node) {
    Log::begin(node, label, job.failures());
    assert!(label > 0 || job.failures() > 0, "a panic that the test asked for");
}

#[test]
fn a_world_with_synchronous_jobs_repeats() {
    World::seeds(1).allow_actor_panics().run(async |world| {
        let cluster = Cluster::start(&world).await?;
        for label in 0..8 {
            cluster.queue().add(compute, label).await?;
        }
        cluster.worker_of("w", Worker::of(QUEUE).job(compute)).await?;
        cluster.until_empty().await;
        assert_eq!(cluster.log.runs().len(), 9);
        Ok(())
    });
}
