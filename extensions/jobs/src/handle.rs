//! The handle through which any node adds, inspects and steers the jobs of a durable queue.

use std::future::IntoFuture;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use starlings_runtime::internal::services::{NodeForServices, ReadBack};
use starlings_runtime::{BoxFuture, Node, RemoteFunction};
use starlings_tables::internal::jobs::{NoTables, OwnerFence, TablesForJobs as _, TxForJobs as _};
use starlings_tables::{TableError, Tables, Tx};

use crate::builder::{is_in_database, store_of};
use crate::error::JobError;
use crate::job::JobArgs;
use crate::job::arguments::parameters_of;
use crate::listing::JobList;
use crate::new_job::{ARGS_BYTES_MAX, NewJob, check_key};
use crate::proto::id::JobId;
use crate::proto::lifecycle::{Decision, Key, Phase, Priority, Status};
use crate::proto::wire::Payload;
use crate::proto::{Micros, micros};
use crate::store::{Change, Changed, JobFilter, QueueStore, Target};

/// A durable queue, as one node sees it. `node.queue(name)` returns it, and it is cheap to clone.
///
/// All operations go to the tables or the database, so they work while no worker or [`Queue`](crate::Queue) child is running.
/// Each can fail with `BadName`, `NotShared` or `Table`.
#[derive(Debug, Clone)]
pub struct QueueHandle {
    node: Node,
    name: Arc<str>,
    store: Arc<dyn QueueStore>,
    fence: Option<OwnerFence>,
}

/// What is known of a job.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct JobInfo {
    /// The job's id.
    pub id: JobId,
    /// The name of its function.
    pub function: String,
    /// Its priority.
    pub priority: Priority,
    /// Whether it is waiting, running or dead.
    pub state: JobState,
    /// When it is or was due. For a dead job, when it died.
    pub due: SystemTime,
    /// How many attempts have begun.
    pub attempts: u32,
    /// How many of them have failed.
    pub failures: u32,
    /// The error of the last attempt that has failed, or why a reminder cannot be delivered yet.
    pub error: Option<String>,
}

/// The state of a job. A job that has succeeded or was cancelled is deleted.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum JobState {
    /// It waits for its due time, or for a worker.
    Waiting,
    /// A worker runs it.
    #[non_exhaustive]
    Running {
        /// The name of the worker's node.
        node: String,
        /// What the job last passed to [`Job::progress`](crate::Job::progress).
        progress: Option<f32>,
    },
    /// It has failed too often or has given up, and runs again only after [`QueueHandle::retry`].
    Dead,
}

impl QueueHandle {
    pub(crate) fn new(node: &Node, name: &str) -> Self {
        Self {
            node: node.clone(),
            name: name.into(),
            store: store_of(node).queue(name),
            fence: None,
        }
    }

    /// The name of the queue.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Prepares a job that calls `function` with `args`. Await the result to add the job.
    ///
    /// `args` is `()` if the function takes only a [`Job`](crate::Job), its one other argument, or a tuple of the others.
    #[doc(alias("enqueue", "insert", "perform_async"))]
    pub fn add<F>(&self, function: F, args: <F::Args as JobArgs>::Stored) -> NewJob
    where
        F: RemoteFunction<Args: JobArgs>,
    {
        let _ = function;
        let reader = ReadBack::unchanged::<<F::Args as JobArgs>::Stored>();
        let args = self.node.encode_stored(&args, ARGS_BYTES_MAX, &[reader]);
        NewJob::new(self.clone(), F::NAME, args.map(Payload::from))
            .with_parameters(parameters_of::<F>())
    }

    /// Returns what is known of a job, or `None` if it has succeeded, was cancelled, or never existed.
    ///
    /// # Errors
    /// See [`QueueHandle`].
    pub async fn status(&self, id: JobId) -> Result<Option<JobInfo>, JobError> {
        let status = self.checked_store(&self.node)?.job(id).await?;
        let mut info = status.and_then(|status| JobInfo::of(id, status));
        if let Some(JobInfo { state: JobState::Running { progress, .. }, .. }) = &mut info {
            *progress = crate::queue::progress(&self.node, self.name(), id).await;
        }
        Ok(info)
    }

    /// Prepares a list of the jobs in a state, with their arguments. Await the result to get the first 100.
    #[doc(alias("list", "retries", "scheduled"))]
    pub fn jobs(&self, filter: JobFilter) -> JobList {
        JobList::new(self.clone(), filter)
    }

    /// Returns up to `count` dead jobs, and 1,000 at most, the latest first.
    ///
    /// # Errors
    /// See [`QueueHandle`].
    pub async fn dead_jobs(&self, count: usize) -> Result<Vec<JobInfo>, JobError> {
        let dead = self.jobs(JobFilter::Dead).limit(count).await?;
        Ok(dead.into_iter().map(|job| job.info).collect())
    }

    /// Cancels a job, or deletes a dead one.
    pub fn cancel(&self, id: JobId) -> Cancel {
        Cancel { queue: self.clone(), target: Ok(Target::Id(id)) }
    }

    /// Cancels the job that was added with this key, by [`unique`](NewJob::unique) or [`replace`](NewJob::replace).
    pub fn cancel_key(&self, key: impl Into<String>) -> Cancel {
        self.cancel_holder(Ok(Key::Unique(key.into())))
    }

    /// Cancels the [cron](NewJob::cron) job with this name.
    pub fn cancel_cron(&self, name: impl Into<String>) -> Cancel {
        self.cancel_holder(Ok(Key::Cron(name.into())))
    }

    pub(crate) fn cancel_holder(&self, key: Result<Key, fn() -> JobError>) -> Cancel {
        Cancel { queue: self.clone(), target: key.map(Target::Key) }
    }

    /// Makes a dead or waiting job due at once. A dead job begins again with no failures. If another job has its key by
    /// now, both jobs run. Returns `false` if there is no such job, if it is running, or if another job has taken its
    /// [`coalesce`](NewJob::coalesce) key.
    ///
    /// # Errors
    /// See [`QueueHandle`].
    pub async fn retry(&self, id: JobId) -> Result<bool, JobError> {
        Ok(self.commit(&Change::Retry(id, self.now())).await? == Changed::Done)
    }

    /// Lets no more jobs start, on any node, until [`QueueHandle::resume`]. Running jobs continue, and jobs can still be added.
    ///
    /// The pause outlasts restarts.
    ///
    /// # Errors
    /// See [`QueueHandle`].
    pub async fn pause(&self) -> Result<(), JobError> {
        self.commit(&Change::SetPaused(true)).await.map(drop)
    }

    /// Ends a pause.
    ///
    /// # Errors
    /// See [`QueueHandle`].
    pub async fn resume(&self) -> Result<(), JobError> {
        self.commit(&Change::SetPaused(false)).await.map(drop)
    }

    pub(crate) const fn node(&self) -> &Node {
        &self.node
    }

    pub(crate) fn now(&self) -> Micros {
        micros(self.node.platform().wall_clock())
    }

    /// Returns the store, if `node` may use it.
    pub(crate) fn checked_store(&self, node: &Node) -> Result<&Arc<dyn QueueStore>, JobError> {
        JobError::check_name(self.name())?;
        if !is_in_database(&self.node) {
            check_tables(node)?;
        }
        crate::problems::watch_for_unserved_work(node);
        Ok(&self.store)
    }

    pub(crate) async fn commit(&self, change: &Change) -> Result<Changed, JobError> {
        let store = self.checked_store(&self.node)?;
        let fenced = match &self.fence {
            Some(fence) => {
                let (store, change) = (Arc::clone(store), change.clone());
                fence.commit(move |tx| store.change_within(tx, &change)).await?
            }
            None => None,
        };
        let changed = match fenced {
            Some(changed) => changed,
            None => store.change(change).await?,
        };
        if is_in_database(&self.node) {
            crate::queue::wake(&self.node, self.name());
        }
        Ok(changed)
    }

    /// Makes the commits of this handle fail if another instance has taken the actor's saved state over.
    pub(crate) fn fenced_by(self, fence: Option<OwnerFence>) -> Self {
        Self { fence, ..self }
    }

    pub(crate) fn change_within(
        &self,
        tx: &mut Tx<'_>,
        change: &Change,
    ) -> Result<Changed, TableError> {
        self.checked_store(tx.node())?.change_within(tx, change)
    }
}

impl JobInfo {
    /// Returns `None` if the job only waits for its deletion.
    pub(crate) fn of(id: JobId, status: Status) -> Option<Self> {
        let Status { function, priority, phase, due, attempt, failures, error, .. } = status;
        let state = match phase {
            Phase::Waiting => JobState::Waiting,
            Phase::Running { decision: Some(Decision::Cancelled), .. } => return None,
            Phase::Running { worker, .. } => {
                JobState::Running { node: worker.node, progress: None }
            }
            Phase::Dead => JobState::Dead,
        };
        let due = system_time(due);
        Some(Self { id, function, priority, state, due, attempts: attempt, failures, error })
    }
}

/// A time that the system cannot represent becomes the start of the year 10,000.
pub(crate) fn system_time(time: Micros) -> SystemTime {
    UNIX_EPOCH + Duration::from_micros(time).min(Duration::from_secs(253_402_300_800))
}

/// A cancellation, which happens when it is awaited, or when it is passed to [`Enqueue::dequeue`](crate::Enqueue::dequeue) or
/// [`JobsTx::cancel`](crate::JobsTx::cancel).
///
/// A cancelled job is never started again, and a running attempt is stopped at its next await. The result is `false` if there
/// was no such job, or if it had already finished.
///
/// # Errors
/// `BadName`, `TooLarge`, `NotShared` or `Table`.
#[derive(Debug, Clone)]
#[must_use = "nothing is cancelled until this is awaited, or passed to `cx.dequeue` or a transaction"]
pub struct Cancel {
    pub(crate) queue: QueueHandle,
    target: Result<Target, fn() -> JobError>,
}

impl Cancel {
    /// The name of the queue, and the change. This is for implementations of job stores.
    ///
    /// # Errors
    /// `BadName`, `TooLarge` or `Anonymous`.
    pub fn to_change(&self) -> Result<(&str, Change), JobError> {
        JobError::check_name(self.queue.name())?;
        let target = self.target.clone().map_err(|refusal| refusal())?;
        if let Target::Key(key) = &target {
            check_key(key)?;
        }
        Ok((self.queue.name(), Change::Cancel(target)))
    }

    pub(crate) fn apply(&self, tx: &mut Tx<'_>) -> Result<bool, TableError> {
        Ok(self.queue.change_within(tx, &self.to_change()?.1)? == Changed::Done)
    }
}

impl IntoFuture for Cancel {
    type Output = Result<bool, JobError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { Ok(self.queue.commit(&self.to_change()?.1).await? == Changed::Done) })
    }
}

/// Fails unless the node has tables, and shares them with the nodes that can connect to it.
fn check_tables(node: &Node) -> Result<(), JobError> {
    let tables = Tables::of(node);
    // The runner's remedy names its variables, and a node that has shut down has dropped its tables.
    let has_other_cause = node.find_extension::<NoTables>().is_some()
        || (node.is_leaving() && !tables.are_configured());
    if tables.are_private_in_a_cluster() && !has_other_cause {
        return Err(JobError::NotShared);
    }
    Ok(tables.check_configured()?)
}
