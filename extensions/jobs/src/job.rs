//! What the function of a durable job receives and returns.
//!
//! | file | holds |
//! |---|---|
//! | `arguments` | how stored arguments are matched with a function's parameters, and how they are shown |
//! | `shared` | the state that a job's function shares with its worker, and the end of an attempt |
//! | `threads` | the threads that run blocking work |
//! | `trace` | how a trace context reaches the worker |

pub(crate) mod arguments;
mod shared;
mod threads;
pub(crate) mod trace;

use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::proto::id::JobId;
use crate::proto::wire::{Assignment, AttemptId, truncated};
use crate::proto::wish::Wish;
use crate::store::Change;
pub use arguments::JobArgs;
pub(crate) use shared::Shared;
pub(crate) use threads::Threads;

/// The running attempt of a durable job. It is the first argument of the job's function.
///
/// Clones refer to the same attempt. A copy that was sent to another node can only identify it, as for
/// [`finish`](crate::JobsTx::finish): it reports no progress, cannot snooze or give up, and is never cancelled.
#[derive(Clone, Serialize, Deserialize)]
pub struct Job {
    pub(crate) queue: String,
    pub(crate) attempt: AttemptId,
    run: u32,
    failures: u32,
    #[serde(skip)]
    pub(crate) timeout_ms: u64,
    #[serde(skip)]
    pub(crate) shared: Arc<Shared>,
}

impl Job {
    pub(crate) fn new(queue: &str, assignment: &Assignment, shared: Arc<Shared>) -> Self {
        let Assignment { attempt, run, failures, timeout_ms, .. } = *assignment;
        Self { queue: queue.to_owned(), attempt, run, failures, timeout_ms, shared }
    }

    /// Creates a job that has failed this many times, so that a unit test can call a job's function without a node.
    ///
    /// ```
    /// # use starlings::prelude::*;
    /// # use starlings_jobs::prelude::*;
    /// #[remote]
    /// fn charge(job: Job, cents: u64) {
    ///     if cents == 0 {
    ///         job.give_up("nothing to charge");
    ///     }
    /// }
    ///
    /// let job = Job::for_test(0);
    /// charge::here(job.clone(), 0);
    /// assert_eq!(job.given_up().as_deref(), Some("nothing to charge"));
    /// ```
    #[must_use]
    pub fn for_test(failures: u32) -> Self {
        let attempt =
            AttemptId { job: JobId::new(0, 0), number: failures.saturating_add(1), token: 0 };
        Self {
            queue: "test".to_owned(),
            attempt,
            run: 1,
            failures,
            timeout_ms: 0,
            shared: Arc::default(),
        }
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
        self.shared.state.lock().progress = Some(fraction);
    }

    /// Runs the job again after `delay`, without counting a failure. Return after this call: it takes effect when the attempt
    /// ends, whatever the function returns, unless it panics.
    ///
    /// The job keeps its id and its key, and a cron job stays in the same run. A job that was cancelled, replaced or finished does
    /// not run again.
    #[doc(alias("postpone", "reschedule"))]
    pub fn snooze(&self, delay: Duration) {
        self.shared.state.lock().wish = Some(Wish::Snooze(delay));
    }

    /// Makes the job dead without further retries, with `why` as its error. Return after this call, as after
    /// [`snooze`](Self::snooze).
    ///
    /// A cron job gives up only its current run.
    #[doc(alias("discard", "cancel"))]
    pub fn give_up(&self, why: impl Display) {
        self.shared.state.lock().wish = Some(Wish::GiveUp(format!("{why:#}")));
    }

    /// The delay that was passed to [`snooze`](Self::snooze), for a test.
    #[must_use]
    pub fn snoozed(&self) -> Option<Duration> {
        let Some(Wish::Snooze(delay)) = self.shared.state.lock().wish else { return None };
        Some(delay)
    }

    /// The reason that was passed to [`give_up`](Self::give_up), for a test.
    #[must_use]
    pub fn given_up(&self) -> Option<String> {
        let Some(Wish::GiveUp(why)) = &self.shared.state.lock().wish else { return None };
        Some(why.clone())
    }

    /// Whether the attempt should stop, because the job was cancelled, its timeout has passed, or its worker is stopping. It is also
    /// `true` once the attempt has ended.
    ///
    /// Blocking work cannot be stopped from outside, so it should check this regularly. Once it has returned `true`, the function's
    /// result is ignored. A synchronous function that never sees `true` runs to its end, and its result counts even if it is late.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        let mut state = self.shared.state.lock();
        state.has_noticed_end = state.is_over;
        state.is_over
    }

    /// Runs blocking work on tokio's blocking pool, as a synchronous job's whole function is run.
    ///
    /// Unlike with tokio's `spawn_blocking`, an attempt that is cancelled or times out keeps its slot until the work has returned,
    /// so the job does not overlap its own retry. The queue waits for up to 15 s beyond the timeout. In a `World`, the work takes no time.
    ///
    /// # Panics
    /// If the work panics.
    #[doc(alias = "spawn_blocking")]
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        self.shared.run_blocking(work).await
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
