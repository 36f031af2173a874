//! One page of a list of jobs, as a store is asked for it.

use std::cmp::Reverse;

use starlings_tables::TableError;

use super::{DEAD_MAX, Decision, Micros, Payload, Phase, QueueStore, Status};
use crate::error::JobError;
use crate::proto::id::JobId;

/// The state of the jobs that [`QueueHandle::jobs`](crate::QueueHandle::jobs) lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum JobFilter {
    /// Any state.
    #[default]
    All,
    /// The jobs that wait for their due time or for a worker.
    Waiting,
    /// The waiting jobs that have an error, such as a cron job whose last run has failed.
    Retrying,
    /// The jobs that a worker runs.
    Running,
    /// The jobs that have failed too often, or have given up.
    Dead,
}

/// Selects the jobs that [`QueueStore::jobs`] returns.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Selection {
    /// Their state. A job that was cancelled is never selected.
    pub filter: JobFilter,
    /// If set, their function.
    pub function: Option<String>,
    /// The functions that they must not have.
    pub skipped_functions: Vec<String>,
    /// If set, their due time and id must be less than these.
    pub before: Option<(Micros, JobId)>,
    /// The most jobs to return.
    pub count: usize,
    /// Whether an outdated answer is better than none, as in a report.
    pub allows_stale: bool,
}

/// A job that [`QueueStore::jobs`] returns.
#[derive(Debug)]
pub struct StoredJob {
    /// Its id.
    pub id: JobId,
    /// Its status.
    pub status: Status,
    /// The first [`ATTEMPTED_ARGS_BYTES`](super::ATTEMPTED_ARGS_BYTES) of its arguments.
    pub args: Payload,
    /// See [`Addition::parameters`](super::Addition::parameters).
    pub parameters: String,
}

impl StoredJob {
    /// Sorts jobs as a list does.
    pub(crate) const fn order(&self) -> Reverse<(Micros, JobId)> {
        Reverse((self.status.due, self.id))
    }

    pub(crate) fn without_args((id, status): (JobId, Status)) -> Self {
        Self { id, status, args: Payload::default(), parameters: String::new() }
    }
}

impl Selection {
    pub(crate) fn has_function(&self, function: &String) -> bool {
        self.function.as_ref().is_none_or(|it| it == function)
            && !self.skipped_functions.contains(function)
    }

    /// Whether a job is selected.
    #[must_use]
    pub fn selects(&self, StoredJob { id, status, .. }: &StoredJob) -> bool {
        let has_state = match (self.filter, &status.phase) {
            (_, Phase::Running { decision: Some(Decision::Cancelled), .. }) => false,
            (JobFilter::All, _)
            | (JobFilter::Waiting, Phase::Waiting)
            | (JobFilter::Running, Phase::Running { .. })
            | (JobFilter::Dead, Phase::Dead) => true,
            (filter, phase) => {
                filter == JobFilter::Retrying && *phase == Phase::Waiting && status.error.is_some()
            }
        };
        has_state
            && self.has_function(&status.function)
            && self.before.is_none_or(|it| (status.due, *id) < it)
    }

    /// Lists dead jobs without their arguments, which every store can.
    pub(crate) async fn among_dead(
        &self,
        store: &(impl QueueStore + ?Sized),
    ) -> Result<Vec<StoredJob>, TableError> {
        if self.filter != JobFilter::Dead {
            return Err(JobError::BadSetting("only dead jobs can be listed on a node without a replica, or in a job store that does not implement `jobs`").into());
        }
        let is_first_page = self.function.is_none() && self.before.is_none();
        let dead = store.dead_jobs(if is_first_page { self.count } else { DEAD_MAX }).await?;
        Ok(self.page(
            dead.into_iter().map(StoredJob::without_args).filter(|job| self.selects(job)).collect(),
        ))
    }

    pub(crate) fn page(&self, mut jobs: Vec<StoredJob>) -> Vec<StoredJob> {
        jobs.sort_by_key(StoredJob::order);
        jobs.truncate(self.count);
        jobs
    }
}
