//! The interface through which jobs and reminders are stored. The tables implement it, and so does `starlings-postgres`.
//!
//! To support another database, implement [`JobStore`] and [`QueueStore`], and run the suite of `starlings-conformance` on it.
//! `docs/contributing/protocol/jobs.md` describes the protocol. The decisions of a dispatcher, such as retries, cron and the
//! choice of workers, are methods of [`Step`], which a store only has to call.
//!
//! A queue's *head* is its leader record, which names the dispatcher. A *candidate* is a node that may become the dispatcher.

mod change;
mod listing;
mod step;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch;
use starlings_runtime::{AnyPid, BoxFuture, NodeInstance};
use starlings_tables::{TableError, Tx};

pub use crate::proto::Micros;
use crate::proto::id::JobId;
pub use crate::proto::lifecycle::{Decision, Key, Options, Phase, Schedule, Status};
pub use crate::proto::picking::{Lane, Pick, Ready};
pub use crate::proto::roster::Ended;
pub use crate::proto::wire::{AttemptId, Payload, WorkerId};
pub use change::{Addition, Change, Changed, OnKeyTaken, Spec, Target};
pub use listing::{JobFilter, Selection, StoredJob};
pub(crate) use step::Lease;
pub use step::{Claim, ClaimedJob, DEAD_MAX, DEAD_TIME, Plan, Step, Stepped};

/// The future of an operation on a job store. After an error other than `Unknown` and `Forgotten`, nothing was written.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, TableError>>;

/// A job that [`QueueStore::attempted_jobs`] returns, with its status and the beginning of its arguments.
pub type Attempted = (JobId, Status, Payload);

/// How many bytes of a job's arguments an [`Attempted`] needs at most. They cover the address, name and due time of a reminder.
pub const ATTEMPTED_ARGS_BYTES: usize = 2048;

/// How often a dispatcher looks for jobs that it has not been told of, unless its store can watch them.
const JOBS_POLL: Duration = Duration::from_millis(200);

/// How often a candidate reads the head, unless its store can watch it.
const HEAD_POLL: Duration = Duration::from_millis(500);

/// A database for jobs and reminders. Pass one to [`jobs_in`](crate::JobsIn::jobs_in) on the node builder.
pub trait JobStore: fmt::Debug + Send + Sync + 'static {
    /// Returns the handle of a queue, which need not exist yet.
    fn queue(&self, name: &str) -> Arc<dyn QueueStore>;

    /// Describes the queues for the reports, each with up to `dead_count` of its latest dead jobs. A store may limit their number.
    fn summaries(&self, dead_count: usize) -> Answer<'_, Vec<QueueSummary>>;
}

/// The jobs of one queue. Each write is atomic, and each method must return within about 10 s.
pub trait QueueStore: fmt::Debug + Send + Sync {
    /// Commits a change.
    fn change<'a>(&'a self, change: &'a Change) -> Answer<'a, Changed>;

    /// Makes a change part of a transaction. A database passes it to [`Tx::attach`], and returns [`Change::expected`].
    ///
    /// # Errors
    /// `OtherStore` if the transaction commits elsewhere.
    fn change_within(&self, tx: &mut Tx<'_>, change: &Change) -> Result<Changed, TableError>;

    /// Makes a transaction cancel each job whose key is a [`Key::Reminder`] with this kind and key, in order with its other changes.
    /// `clear_state` of an actor with `durable = Strict` needs this.
    ///
    /// # Errors
    /// `OtherStore` if the transaction commits elsewhere. The default fails with `Database`, which rolls the handler back.
    fn cancel_reminders_within(
        &self,
        tx: &mut Tx<'_>,
        kind: &str,
        key: &str,
    ) -> Result<(), TableError> {
        let _ = (tx, kind, key);
        Err(TableError::Database(
            "for `durable = Strict`, the job store must implement `cancel_reminders_within`"
                .to_owned(),
        ))
    }

    /// Returns the status of a job.
    fn job(&self, id: JobId) -> Answer<'_, Option<Status>>;

    /// Returns the status of a job, unless it has lost its key to another job. Like [`job`](Self::job), it sees all earlier commits.
    ///
    /// The default returns `None`, so a durable actor cancels a reminder before it replaces it, which costs a further change.
    fn job_unless_replaced(&self, id: JobId) -> Option<Answer<'_, Option<Status>>> {
        let _ = id;
        None
    }

    /// Returns up to `count` dead jobs, the latest first.
    fn dead_jobs(&self, count: usize) -> Answer<'_, Vec<(JobId, Status)>>;

    /// Returns the selected jobs that have the greatest due times and ids, in descending order.
    ///
    /// The default lists only dead jobs, without their arguments.
    fn jobs<'a>(&'a self, selection: &'a Selection) -> Answer<'a, Vec<StoredJob>> {
        Box::pin(selection.among_dead(self))
    }

    /// Returns the head, or `None` if the queue has never had a dispatcher. It may be outdated.
    fn head(&self) -> Answer<'_, Option<Head>>;

    /// Waits until the head may differ from this one.
    fn head_changed<'a>(&'a self, seen: Option<&'a Head>) -> BoxFuture<'a, ()> {
        let _ = seen;
        Box::pin(tokio::time::sleep(HEAD_POLL))
    }

    /// Raises [`Controls::requests`], and returns its new value. A candidate calls this before it treats a lease as expired.
    fn probe_dispatcher(&self) -> Answer<'_, u64>;

    /// Replaces the head by [`Takeover::head_after`]. Returns `None` if that refuses, or if the head has changed meanwhile.
    fn take_over<'a>(&'a self, takeover: &'a Takeover) -> Answer<'a, Option<Inheritance>>;

    /// Returns the jobs that are running, and the waiting ones that have an [error](Status::error), as of after a takeover.
    ///
    /// A new dispatcher restores the order of each actor's reminders from them. The default returns `None`, so reminders that
    /// are overdue during a takeover can arrive in any order.
    fn attempted_jobs(&self) -> Answer<'_, Option<Vec<Attempted>>> {
        Box::pin(async { Ok(None) })
    }

    /// Returns the keys of the running jobs, including keys that other jobs have taken since, as of after a takeover.
    ///
    /// A store that implements this must also put the key into each [`Claim`]. The default returns `None`, so
    /// [`coalesce`](crate::NewJob::coalesce) is refused.
    fn running_keys(&self) -> Option<Answer<'_, Vec<(AttemptId, Key)>>> {
        None
    }

    /// Lets a waiting or dead job run again as the attempt that a dispatcher has given up, and returns the job's options.
    ///
    /// The job gets the worker and loses its error. A dead job has succeeded, and needs no key. Nothing changes, and the result is
    /// `None`, unless the queue has this head, and the job has the attempt, token and due time of `lost`. The default always
    /// returns `None`, so a job whose worker was cut off for longer than its lease runs again, even if it has succeeded.
    fn resume<'a>(
        &'a self,
        head: &'a Head,
        job: JobId,
        lost: &'a Status,
        worker: &'a WorkerId,
    ) -> Answer<'a, Option<Options>> {
        let _ = (head, job, lost, worker);
        Box::pin(async { Ok(None) })
    }

    /// Records outcomes and claims jobs, as [`Step`] describes.
    fn step<'a>(&'a self, step: &'a Step) -> Answer<'a, Stepped>;

    /// Waits until a step may find something that the step which returned this [`Stepped::version`] did not.
    fn jobs_changed(&self, version: u64) -> BoxFuture<'_, ()> {
        let _ = version;
        Box::pin(tokio::time::sleep(JOBS_POLL))
    }
}

/// The record that only a dispatcher writes. A database can store it as [bytes](Head::encode), and compare those.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The fencing token of the dispatcher. Each takeover raises it.
    pub(crate) epoch: u64,
    pub(crate) node: NodeInstance,
    /// No actor has the serial 0, which a dispatcher stores to release the queue.
    pub(crate) serial: u64,
    /// The value of [`Controls::requests`] that the dispatcher has acted on.
    pub(crate) answered: u64,
    /// A renewal of the lease adds a nanosecond. Renewals have no field of their own, because the encoding of a head is frozen.
    pub(crate) bucket_full_at: crate::proto::rate::FullAt,
    /// Whether its node shuts down, so that a candidate that stays should take over.
    pub(crate) is_leaving: bool,
    /// How many nodes the dispatcher is connected to, if the store [spans partitions](Controls::spans_partitions).
    #[serde(skip)]
    pub(crate) peer_count: Option<u32>,
}

impl Head {
    /// Encodes the head. Equal heads have equal bytes, in every release.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode(&(self, self.peer_count))
    }

    /// Decodes what `encode` has returned.
    ///
    /// # Errors
    /// `BadValue`.
    pub fn decode(bytes: &[u8]) -> Result<Self, TableError> {
        decode(bytes).map(|(head, peer_count)| Self { peer_count, ..head })
    }
}

/// The record through which other nodes steer the dispatcher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Controls {
    /// Whether no job may start.
    pub is_paused: bool,
    /// Only for the tables: set by the dispatcher, for the nodes that have no replica in which to count jobs.
    pub is_full: bool,
    /// Raised to make the dispatcher change its head.
    pub requests: u64,
    /// Whether several sides of a partition may reach the store, as they may a database. The queue then moves to the largest side.
    #[serde(skip)]
    pub spans_partitions: bool,
}

/// A candidate's attempt to become the dispatcher.
#[derive(Debug, Clone)]
pub struct Takeover {
    pub(crate) dispatcher: AnyPid,
    pub(crate) vacancy: Vacancy,
}

/// The conditions under which a candidate may take a queue over.
#[derive(Debug, Clone)]
pub(crate) struct Vacancy {
    /// The epoch of the dispatcher that is to be replaced, or 0 if there has been none.
    pub(crate) epoch: u64,
    /// Set if the lease of this head has expired. If the head has changed after all, the dispatcher stays.
    pub(crate) expired: Option<Head>,
}

/// What a new dispatcher takes over.
#[derive(Debug)]
pub struct Inheritance {
    /// The new head.
    pub head: Head,
    /// The attempts that are running, as of after the head was replaced, without those whose outcomes the store keeps.
    pub attempts: Vec<Inherited>,
}

/// An attempt that an earlier dispatcher has assigned.
#[derive(Debug)]
pub struct Inherited {
    /// The attempt.
    pub attempt: AttemptId,
    /// Its worker.
    pub worker: WorkerId,
    /// See [`Options::timeout_ms`].
    pub timeout_ms: u64,
}

/// A queue, as the reports show it.
#[derive(Debug)]
pub struct QueueSummary {
    /// Its name.
    pub name: String,
    /// The number of waiting jobs.
    pub waiting: u64,
    /// The number of running jobs.
    pub running: u64,
    /// The number of dead jobs.
    pub dead: u64,
    /// The earliest due time of the waiting jobs.
    pub earliest_due: Option<Micros>,
    /// The function of the job that has that due time.
    pub earliest_function: Option<String>,
    /// See [`Controls::is_paused`].
    pub is_paused: bool,
    /// Its head.
    pub head: Option<Head>,
    /// Its latest dead jobs, the latest first.
    pub dead_jobs: Vec<(JobId, Status)>,
}

impl Takeover {
    /// Returns the head of the new dispatcher, or `None` if the present one is to stay.
    #[must_use]
    pub fn head_after(&self, before: Option<&Head>) -> Option<Head> {
        let Vacancy { epoch, ref expired } = self.vacancy;
        let is_vacant = before.map_or(0, |head| head.epoch) == epoch
            && expired.as_ref().is_none_or(|it| before == Some(it));
        is_vacant.then(|| Head {
            epoch: epoch + 1,
            node: self.dispatcher.instance().clone(),
            serial: self.dispatcher.serial(),
            answered: before.map_or(0, |head| head.answered),
            bucket_full_at: before.map_or(0, |head| head.bucket_full_at),
            is_leaving: false,
            peer_count: None,
        })
    }
}

macro_rules! stored_as_bytes {
    ($($type:ty),*) => {$(
        impl $type {
            /// Encodes the value. Equal values have equal bytes, in every release.
            #[must_use]
            pub fn encode(&self) -> Vec<u8> {
                encode(self)
            }

            /// Decodes what `encode` has returned.
            ///
            /// # Errors
            /// `BadValue`.
            pub fn decode(bytes: &[u8]) -> Result<Self, TableError> {
                decode(bytes)
            }
        }
    )*};
}

stored_as_bytes!(Ended, Key, WorkerId);

pub(crate) fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    // Most rows fit, so the buffer does not have to grow.
    postcard::serialize_with_flavor(value, Vec::with_capacity(96)).unwrap_or_default()
}

pub(crate) fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, TableError> {
    let bad = |error| TableError::BadValue(format!("cannot decode a row of a job queue: {error}"));
    batch::decode(bytes).map_err(bad)
}

#[cfg(test)]
mod tests;
