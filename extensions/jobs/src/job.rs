//! What the function of a durable job receives and returns.

use std::fmt::{self, Display};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::proto::id::JobId;
use crate::proto::wire::{Assignment, AttemptId, truncated};
use crate::store::Change;

/// The running attempt of a durable job. It is the first argument of the job's function.
#[derive(Clone, Serialize, Deserialize)]
pub struct Job {
    pub(crate) queue: String,
    pub(crate) attempt: AttemptId,
    run: u32,
    failures: u32,
    #[serde(skip)]
    pub(crate) progress: Progress,
}

/// The progress of an attempt that its worker has not reported yet.
pub(crate) type Progress = Arc<Mutex<Option<f32>>>;

impl Job {
    pub(crate) fn new(queue: &str, assignment: &Assignment) -> Self {
        let Assignment { attempt, run, failures, .. } = *assignment;
        Self { queue: queue.to_owned(), attempt, run, failures, progress: Progress::default() }
    }

    /// The id of the job, which is the same in all its attempts. Use it as an idempotency key for external services.
    /// All runs of a cron job have the same id, so add [`Job::run`] to the key there.
    #[must_use]
    pub const fn id(&self) -> JobId {
        self.attempt.job
    }

    /// The number of this run of a cron job, from 1, which is the same in all attempts of the run. It is 1 for other jobs.
    #[must_use]
    pub const fn run(&self) -> u32 {
        self.run
    }

    /// The name of the job's queue.
    #[must_use]
    pub fn queue(&self) -> &str {
        &self.queue
    }

    /// The number of this attempt, from 1. It rises with each attempt of the job, so it can serve as a fencing token.
    /// A job that is added again after it was deleted begins with 1 again.
    #[must_use]
    pub const fn attempt(&self) -> u32 {
        self.attempt.number
    }

    /// The change that finishes this attempt. This is for implementations of job stores.
    #[must_use]
    pub const fn to_change(&self) -> Change {
        Change::Finish(self.attempt)
    }

    /// How many earlier attempts have failed. An attempt that a shutdown interrupts is not a failure.
    #[must_use]
    pub const fn failures(&self) -> u32 {
        self.failures
    }

    /// Reports how much of the job is done, from 0 to 1. [`QueueHandle::status`](crate::QueueHandle::status) shows it about a
    /// second later. Progress is not stored.
    pub fn progress(&self, fraction: f32) {
        *self.progress.lock() = Some(fraction);
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job")
            .field("queue", &self.queue)
            .field("id", &self.id())
            .field("attempt", &self.attempt())
            .finish_non_exhaustive()
    }
}

/// The parameters of a job's function: a [`Job`], and up to four others.
#[diagnostic::on_unimplemented(
    message = "a function with the parameters `{Self}` cannot be a job",
    note = "the first parameter must be `job: Job`, and at most four others may follow"
)]
pub trait JobArgs {
    /// What is stored: `()`, the one other argument, or a tuple of the others.
    type Stored: Serialize + DeserializeOwned + 'static;

    #[doc(hidden)]
    fn join(job: Job, stored: Self::Stored) -> Self;
}

impl JobArgs for Job {
    type Stored = ();

    fn join(job: Job, (): ()) -> Self {
        job
    }
}

impl<A: Serialize + DeserializeOwned + 'static> JobArgs for (Job, A) {
    type Stored = A;

    fn join(job: Job, stored: A) -> Self {
        (job, stored)
    }
}

macro_rules! job_args {
    ($(($($type:ident $index:tt),*))*) => {$(
        impl<$($type: Serialize + DeserializeOwned + 'static),*> JobArgs for (Job, $($type),*) {
            type Stored = ($($type),*);

            fn join(job: Job, stored: Self::Stored) -> Self {
                (job, $(stored.$index),*)
            }
        }
    )*};
}

job_args!((A 0, B 1) (A 0, B 1, C 2) (A 0, B 1, C 2, D 3));

/// The return type of a job's function or of a reminder's handler: `()`, or a `Result` whose error counts as a failure.
#[diagnostic::on_unimplemented(
    message = "a job or a reminder's handler cannot return `{Self}`",
    note = "return nothing, or a `Result` whose error implements `Display`"
)]
pub trait JobResult {
    #[doc(hidden)]
    fn into_error(self) -> Option<String>;
}

impl JobResult for () {
    fn into_error(self) -> Option<String> {
        None
    }
}

impl<T, E: Display> JobResult for Result<T, E> {
    fn into_error(self) -> Option<String> {
        self.err().map(|error| truncated(&error))
    }
}
