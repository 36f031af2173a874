//! Checks of jobs. Each passes at once if the fixture has none.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings::runtime::internal::services::NodeForServices;
use starlings_jobs::prelude::*;
use starlings_jobs::{JobState, QueueHandle};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::state::{Commit, note, stored};
use crate::{Checked, Fixture, Link, Suite, ensure, eventually};

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Task {
    Succeed,
    Fail,
    /// The first attempt never returns.
    HangOnce,
}

#[derive(Debug, Clone)]
struct Run {
    label: u32,
    job: Job,
    began: Instant,
}

/// The attempts that have begun on the nodes that share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<Run>>>);

#[remote(name = "starlings.conformance.work")]
pub(crate) async fn work(job: Job, label: u32, task: Task, node: &Node) -> Result<(), String> {
    let is_first = job.attempt() == 1;
    node.extension(Log::default).0.lock().push(Run { label, job, began: Instant::now() });
    match task {
        Task::Fail => Err("it \0 'fails'".to_owned()),
        Task::HangOnce if is_first => std::future::pending().await,
        Task::Succeed | Task::HangOnce => Ok(()),
    }
}

/// A queue, and the attempts of its jobs.
pub(crate) struct Site {
    pub(crate) queue: QueueHandle,
    log: Log,
}

impl Site {
    /// Starts a queue and a worker.
    pub(crate) async fn serve(
        node: &Node,
        name: &str,
        queue: Queue,
        slots: usize,
    ) -> Checked<Self> {
        let worker = Worker::of(name).job(work).slots(slots).into_child();
        Supervisor::one_for_one().child(queue.into_child()).child(worker).start(node).await?;
        Ok(Self { queue: node.queue(name), log: Log::clone(&node.extension(Log::default)) })
    }

    fn runs(&self) -> Vec<Run> {
        self.log
            .0
            .lock()
            .iter()
            .filter(|run| run.job.queue() == self.queue.name())
            .cloned()
            .collect()
    }

    pub(crate) fn labels(&self) -> Vec<u32> {
        self.runs().iter().map(|run| run.label).collect()
    }

    /// Waits for the attempt with this number, from 1.
    async fn run(&self, number: usize) -> Checked<Run> {
        eventually("an attempt", async || self.runs().get(number - 1).cloned()).await
    }
}

/// Starts a queue with one slot, if the fixture has jobs.
async fn site(suite: &Suite<'_, impl Fixture>, name: &str) -> Checked<Option<Site>> {
    if suite.fixture.has_jobs() {
        Site::serve(&suite.one, name, Queue::new(name), 1).await.map(Some)
    } else {
        Ok(None)
    }
}

pub(crate) async fn gone(queue: &QueueHandle, id: JobId) -> Checked {
    eventually("the end of a job", async || queue.status(id).await.ok()?.is_none().then_some(()))
        .await
}

pub(crate) async fn jobs_start_by_priority_and_never_early(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    let Some(site) = site(suite, "order").await? else { return Ok(()) };
    let queue = &site.queue;
    let job = |label| queue.add(work, (label, Task::Succeed));
    queue.pause().await?;
    let cancelled = job(0).await?;
    for (label, priority) in
        [(4, Priority::Low), (2, Priority::Normal), (3, Priority::Normal), (1, Priority::High)]
    {
        job(label).priority(priority).await?;
    }
    ensure!(
        queue.cancel(cancelled).await? && !queue.cancel(cancelled).await?,
        "a cancellation gave the wrong result"
    );
    sleep(Duration::from_millis(500)).await;
    ensure!(site.labels().is_empty(), "a paused queue has started a job");
    queue.resume().await?;
    site.run(4).await?;
    let added_at = Instant::now();
    job(5).after(Duration::from_secs(1)).await?;
    let delay = site.run(5).await?.began - added_at;
    ensure!(
        delay >= Duration::from_millis(990),
        "a job started after {delay:?} instead of a second"
    );
    ensure!(site.labels() == [1, 2, 3, 4, 5], "the order was {:?}", site.labels());
    Ok(())
}

pub(crate) async fn a_late_change_never_undoes_a_later_one(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    if !suite.fixture.has_jobs() {
        return Ok(());
    }
    let node = suite.start("changes").await?;
    let queue = node.queue("late");
    let job = || queue.add(work, (0, Task::Succeed)).replace("key");
    job().await?;
    suite.fixture.set_link(&node, Link::Stalled);
    let _ = queue.cancel_key("key").await;
    let later = eventually("a later change", async || job().await.ok()).await?;
    suite.fixture.set_link(&node, Link::Open);
    sleep(Duration::from_secs(1)).await;
    let status = eventually("the status of a job", async || queue.status(later).await.ok()).await?;
    ensure!(status.is_some(), "an earlier cancellation has removed a later job");
    Ok(())
}

pub(crate) async fn a_key_belongs_to_one_job(suite: &Suite<'_, impl Fixture>) -> Checked {
    const KEY: &str = "a\0'key\"";
    let Some(site) = site(suite, "unique").await? else { return Ok(()) };
    let queue = &site.queue;
    let job = |label| queue.add(work, (label, Task::Succeed));
    let running = queue.add(work, (1, Task::HangOnce)).unique(KEY).await?;
    site.run(1).await?;
    ensure!(job(2).unique(KEY).await? == running, "a running job has lost its key");
    let replaced = job(3).replace(KEY).await?;
    let last = job(4).replace(KEY);
    ensure!(
        last.clone().await? == last.id() && last.clone().await? == last.id(),
        "a job has another id"
    );
    ensure!(queue.status(replaced).await?.is_none(), "a replaced job is still waiting");
    ensure!(queue.cancel(running).await?, "a running job was not cancelled");
    gone(queue, last.id()).await?;
    job(5).unique(KEY).after(Duration::from_secs(3600)).await?;
    ensure!(
        queue.cancel_key(KEY).await? && !queue.cancel_key(KEY).await?,
        "a cancellation gave the wrong result"
    );
    ensure!(site.labels() == [1, 4], "the jobs {:?} have run", site.labels());
    Ok(())
}

pub(crate) async fn failures_end_in_a_dead_job_that_can_be_retried(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    let Some(site) = site(suite, "dead").await? else { return Ok(()) };
    let queue = &site.queue;
    let id = queue.add(work, (1, Task::Fail)).unique("key").max_failures(2).await?;
    let dead = eventually("a dead job", async || queue.dead_jobs(5).await.ok()?.pop()).await?;
    let is_right =
        (dead.id, dead.attempts, dead.failures, &dead.state) == (id, 2, 2, &JobState::Dead);
    ensure!(is_right && dead.error.as_deref() == Some("it \0 'fails'"), "the dead job is {dead:?}");
    let other =
        queue.add(work, (2, Task::Succeed)).unique("key").after(Duration::from_secs(3600)).await?;
    ensure!(other != id, "a dead job has kept its key");
    queue.pause().await?;
    sleep(Duration::from_millis(500)).await;
    ensure!(queue.retry(id).await?, "a dead job was not retried");
    let due = queue.status(id).await?.map(|job| job.due);
    ensure!(due > Some(dead.due), "a retried job is due from the time of its death");
    queue.retry(id).await?;
    ensure!(queue.status(id).await?.map(|job| job.due) == due, "a retry has delayed a due job");
    queue.resume().await?;
    // It must fail twice again, although another job has its key.
    ensure!(site.run(4).await?.job.failures() == 1, "the failures were not reset");
    ensure!(queue.retry(other).await?, "a waiting job was not made due");
    gone(queue, other).await
}

pub(crate) async fn a_cron_job_comes_again_until_it_is_cancelled(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    let Some(site) = site(suite, "cron").await? else { return Ok(()) };
    let queue = &site.queue;
    let declare =
        |label, expression| queue.add(work, (label, Task::Succeed)).cron("tick", expression, "UTC");
    let id = declare(0, "0 0 1 1 * ").await?;
    ensure!(declare(1, "* * * * * *").await? == id, "a cron job was declared twice");
    let third = site.run(3).await?;
    ensure!(third.label == 1 && third.job.run() == 3, "the third run is {third:?}");
    ensure!(queue.cancel_cron("tick").await?, "a cron job was not cancelled");
    gone(queue, id).await?;
    let count = site.labels().len();
    sleep(Duration::from_secs(2)).await;
    ensure!(site.labels().len() <= count + 1, "a cancelled cron job keeps running");
    Ok(())
}

pub(crate) async fn a_state_and_a_job_commit_together_and_only_once(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    let Some(site) = site(suite, "together").await? else { return Ok(()) };
    let queue = &site.queue;
    let node = &suite.one;
    let note = note(node, "together").await?;
    let commit = async |text, add, cancel, finish| {
        let (outcome, committed) = oneshot::channel();
        node.notify(note.any(), Commit { text, add, cancel, finish, outcome });
        committed.await
    };
    let waiting = queue.add(work, (0, Task::Succeed)).after(Duration::from_secs(3600)).await?;
    commit(
        "ordered",
        Some(queue.add(work, (1, Task::HangOnce))),
        Some(queue.cancel(waiting)),
        None,
    )
    .await??;
    ensure!(queue.status(waiting).await?.is_none(), "a job was not cancelled");
    let job = site.run(1).await?.job;
    commit("billed", None, None, Some(job.clone())).await??;
    let extra = queue.add(work, (2, Task::Succeed));
    let second =
        commit("billed twice", Some(extra.clone()), None, Some(job)).await?.map_err(JobError::from);
    ensure!(matches!(second, Err(JobError::Stale)), "finishing a job again gave {second:?}");
    ensure!(
        stored(node, "together").await?.as_deref() == Some("billed"),
        "an aborted transaction has saved its state"
    );
    ensure!(queue.status(extra.id()).await?.is_none(), "an aborted transaction has added its job");
    Ok(())
}

pub(crate) async fn another_dispatcher_takes_over_within_the_limit(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    if !suite.fixture.has_jobs() {
        return Ok(());
    }
    let (one, other) = (suite.start("failover1").await?, suite.other.clone());
    let declaration = Queue::new("failover").limit(1);
    let site = Site::serve(&one, "failover", declaration.clone(), 5).await?;
    let queue = &site.queue;
    let hanging = queue.add(work, (1, Task::HangOnce)).await?;
    let first = site.run(1).await?;
    let waiting = queue.add(work, (2, Task::Succeed)).await?;
    let queue = &Site::serve(&other, "failover", declaration, 5).await?.queue;
    suite.fixture.set_link(&one, Link::Cut);
    let gap = site.run(2).await?.began - first.began;
    ensure!(
        gap >= Duration::from_secs(15),
        "a second job started after {gap:?}, within the lease of the first"
    );
    gone(queue, hanging).await?;
    gone(queue, waiting).await?;
    suite.fixture.set_link(&one, Link::Open);
    let mut labels = site.labels();
    labels.sort_unstable();
    ensure!(labels == [1, 1, 2], "the jobs {labels:?} have run");
    Ok(())
}
