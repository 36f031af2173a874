//! Jobs within the program's own transactions.

use std::borrow::Borrow;

use starlings_tables::internal::jobs::TxForJobs;
use starlings_tables::{TableError, Tx};

use crate::handle::{Cancel, QueueHandle};
use crate::job::Job;
use crate::new_job::NewJob;
use crate::proto::id::JobId;
use crate::store::Change;

/// Adds methods to a transaction that commit a change of a queue together with the program's rows or an actor's state.
///
/// Jobs that are [in a database](crate::JobsIn) can only join the transaction of an actor whose state is in the same database, and
/// other transactions fail with `OtherStore`. The changes are then applied at the commit, so `enqueue` returns the new job's own id
/// even if another job has its key, and `cancel` returns `true`.
///
/// A [`JobError`](crate::JobError) is returned as `TableError::Aborted`, and converts back with `JobError::from`.
#[doc(alias("outbox", "transactional enqueue"))]
pub trait JobsTx {
    /// Adds a job or a reminder if the transaction commits.
    ///
    /// # Errors
    /// Those of [`NewJob`].
    fn enqueue(&mut self, job: impl Borrow<NewJob>) -> Result<JobId, TableError>;

    /// Cancels a job or a reminder if the transaction commits. Returns whether there was one.
    ///
    /// # Errors
    /// Those of [`Cancel`].
    fn cancel(&mut self, cancel: impl Borrow<Cancel>) -> Result<bool, TableError>;

    /// Marks the running job as done if the transaction commits. Only one such transaction commits for each job that was added, or
    /// for each run of a cron job, so its other writes happen exactly once.
    ///
    /// The job then counts as successful, whatever its function returns.
    ///
    /// With tables, the worker's node needs the list of voters. For code that also works with Postgres, send the `Job`
    /// to an actor, which calls this and `tx.save` in its `cx.transaction`.
    ///
    /// # Errors
    /// `Stale` if the job is already finished, was cancelled, or was given to another worker.
    #[doc(alias = "exactly once")]
    fn finish(&mut self, job: &Job) -> Result<(), TableError>;
}

impl JobsTx for Tx<'_> {
    fn enqueue(&mut self, job: impl Borrow<NewJob>) -> Result<JobId, TableError> {
        job.borrow().enqueue(self)
    }

    fn cancel(&mut self, cancel: impl Borrow<Cancel>) -> Result<bool, TableError> {
        cancel.borrow().apply(self)
    }

    fn finish(&mut self, job: &Job) -> Result<(), TableError> {
        let queue = QueueHandle::new(self.node(), &job.queue);
        queue.change_within(self, &Change::Finish(job.attempt)).map(drop)
    }
}
