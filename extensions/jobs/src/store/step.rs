//! One step of a dispatcher, and the decisions that it takes on what the store has read.

#![expect(clippy::disallowed_types, reason = "the public API has std's maps")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starlings_runtime::internal::services::splitmix64;

use super::{Controls, Head, Spec};
use crate::proto::id::JobId;
use crate::proto::lifecycle::{Circumstances, Key, Options, Phase, Recurrence, Status, is_suspect};
use crate::proto::picking::{Lane, Offer, Pick, pick};
use crate::proto::rate::Rate;
use crate::proto::roster::{Ended, MESSAGE_BYTES};
use crate::proto::wire::{Assignment, AttemptId, NAMES_SEPARATOR, Payload, WorkerId};
use crate::proto::{Micros, micros};

/// How many dead jobs a queue keeps.
pub const DEAD_MAX: usize = 10_000;

/// For how long a queue keeps a dead job.
pub const DEAD_TIME: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// What a dispatcher wants to commit. A store carries it out in three parts:
///
/// 1. It reads its clock, the controls, the first due jobs of each [wanted](Step::wanted) function, and the jobs whose
///    attempts have [ended](Step::ended).
/// 2. It calls [`plan`](Step::plan), and [`status_after`](Step::status_after) for each attempt that is still its job's
///    [running one](Status::running_attempt).
/// 3. In one transaction, it checks that the head is still [the dispatcher's](Step::head), and fails with `Replaced`
///    otherwise. It writes the new statuses, claims the picked jobs with the step's [token](Step::token) unless the queue is
///    paused, deletes expired dead jobs, and writes the new head. It may leave this out if nothing would change.
///
/// A store may instead delete the jobs that [have succeeded](Ended::has_succeeded) in a transaction of their own. That
/// transaction need not check the head, because it finds each job by the token of its attempt.
///
/// When the step returns, the workers forget their outcomes. So a store that cannot apply an outcome yet, for example because
/// the job's row is locked, must [store](Ended::encode) it durably, and apply it in a later step, even of another dispatcher.
#[derive(Debug)]
pub struct Step {
    pub(crate) head: Head,
    pub(crate) must_confirm: bool,
    pub(crate) lease: Lease,
    pub(crate) is_leaving: bool,
    pub(crate) peer_count: u32,
    pub(crate) ended: Vec<Ended>,
    pub(crate) offers: Vec<Offer>,
    /// The most jobs that may start, apart from the rate limit.
    pub(crate) room: usize,
    pub(crate) rate: Option<Rate>,
    pub(crate) random: u64,
}

/// What a step does to the dispatcher's lease, by changing the head.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lease {
    Keep,
    Renew,
    Release,
}

/// The jobs that a step should claim.
#[derive(Debug)]
pub struct Plan {
    /// The jobs and their workers, in order.
    pub picks: Vec<Pick>,
    head: Head,
    now: Duration,
    rate: Option<Rate>,
}

/// The result of a [`Step`].
#[derive(Debug)]
pub struct Stepped {
    /// The head that is stored.
    pub head: Head,
    /// The time on the store's clock, since 1970.
    pub now: Duration,
    /// The attempts that have begun.
    pub claims: Vec<Claim>,
    /// The jobs that have died, with their functions.
    pub died: Vec<(JobId, String)>,
    /// The running jobs that were cancelled before this step.
    pub cancelled: Vec<JobId>,
    /// The next time at which a job of a wanted function is due, if the store does not poll.
    pub next_due: Option<Micros>,
    /// Passed to [`QueueStore::jobs_changed`](super::QueueStore::jobs_changed).
    pub version: u64,
}

/// An attempt that a step has given to a worker.
#[derive(Debug)]
pub struct Claim {
    pub(crate) worker: WorkerId,
    pub(crate) assignment: Assignment,
    pub(crate) key: Option<Key>,
    pub(crate) is_suspect: bool,
}

/// What a [`Claim`] needs of a job, for a store that does not read the rest. The fields are those of the job's [`Status`] and
/// [`Spec`] after the claim.
#[derive(Debug)]
#[expect(missing_docs, reason = "`Status` and `Spec` describe the fields")]
pub struct ClaimedJob {
    pub attempt: AttemptId,
    pub worker: WorkerId,
    pub function: String,
    pub failures: u32,
    pub runs: u32,
    pub timeout_ms: u64,
    pub args: Payload,
}

impl Step {
    /// The head that the dispatcher has last stored.
    #[must_use]
    pub const fn head(&self) -> &Head {
        &self.head
    }

    /// Whether the head must be checked by a linearizable read or a write, even if nothing changes.
    #[must_use]
    pub const fn must_confirm(&self) -> bool {
        self.must_confirm
    }

    /// The random number that identifies the claims of this step. A store keeps it in [`Status::token`] of each job that it claims.
    ///
    /// A job that is deleted and added again has the same id and counts its attempts from 1, so only the token tells its attempts
    /// from the earlier ones.
    #[must_use]
    pub const fn token(&self) -> u64 {
        self.random
    }

    /// The attempts that have ended.
    #[must_use]
    pub fn ended(&self) -> &[Ended] {
        &self.ended
    }

    /// The functions that workers have free slots for, each with the most jobs that may be picked.
    #[must_use]
    pub fn wanted(&self) -> BTreeMap<&str, usize> {
        let mut wanted = BTreeMap::new();
        for offer in self.offers.iter().filter(|_| self.room > 0) {
            for function in offer.functions.iter() {
                let count = wanted.entry(function.as_str()).or_default();
                *count = self.room.min(*count + offer.free);
            }
        }
        wanted
    }

    /// The most jobs that may be picked of all functions together, including those to prefetch.
    #[must_use]
    pub fn picks_max(&self) -> usize {
        self.room.min(self.offers.iter().map(|offer| offer.free).sum())
    }

    /// Whether the store may pick from jobs that it has read for a very recent step, and so overlook those added since.
    ///
    /// That is allowed only if all workers that want jobs prefetch, because they have accepted a weaker order. No worker
    /// prefetches from a queue with a `limit` or a `rate`.
    #[must_use]
    pub fn allows_read_ahead(&self) -> bool {
        let prefetching: BTreeSet<_> =
            self.offers.iter().filter(|it| it.is_prefetch).map(|it| &it.worker).collect();
        self.lease == Lease::Keep
            && !prefetching.is_empty()
            && self.offers.iter().all(|it| prefetching.contains(&it.worker))
    }

    /// Picks jobs. `lanes_of` returns the due jobs of a function, in any number of sorted lanes.
    pub fn plan<'a>(
        &self,
        now: Duration,
        controls: Controls,
        lanes_of: impl FnMut(&str) -> Vec<Lane<'a>>,
    ) -> Plan {
        let mut head = Head {
            answered: controls.requests,
            is_leaving: self.is_leaving,
            peer_count: controls.spans_partitions.then_some(self.peer_count),
            ..self.head.clone()
        };
        let mut room = if controls.is_paused { 0 } else { self.room };
        if let Some(rate) = self.rate {
            // This changes the head only if the clock has gone back.
            head.bucket_full_at = head.bucket_full_at.min(rate.clamp(head.bucket_full_at, now));
            room = room.min(rate.available(head.bucket_full_at, now));
        }
        match self.lease {
            Lease::Keep => {}
            Lease::Renew => head.bucket_full_at += 1,
            Lease::Release => head.serial = 0,
        }
        Plan { picks: pick(&self.offers, room, self.random, lanes_of), head, now, rate: self.rate }
    }

    /// Returns the status of a job whose current attempt has ended, or `None` if the job is to be deleted. A job that dies or
    /// is deleted frees its key. `is_replaced` says that it has a key, but another job has taken that.
    #[must_use]
    pub fn status_after(
        &self,
        Ended { attempt, outcome }: &Ended,
        now: Duration,
        before: &Status,
        options: &Options,
        is_replaced: bool,
    ) -> Option<Status> {
        let periodic = outcome.recurrence();
        let outcome = periodic.as_ref().map_or(outcome, |(outcome, _)| outcome);
        let recurrence = match &options.schedule {
            _ if is_replaced => Ok(Recurrence::Over),
            Some(schedule) => schedule.next_after(before.due).map(Recurrence::Next),
            None => Ok(periodic.as_ref().map_or(Recurrence::Once, |it| Recurrence::Next(it.1))),
        };
        let now = micros(now);
        let random = splitmix64(&mut (self.random ^ attempt.job.random_part()));
        let circumstances = |recurrence| Circumstances {
            now,
            failures_max: options.failures_max,
            recurrence,
            random,
        };
        match recurrence {
            Ok(recurrence) => before.after(outcome, circumstances(recurrence)),
            // The schedule has ended, or a newer build has stored one that this build cannot read.
            Err(error) => before
                .after(outcome, circumstances(Recurrence::Once))
                .or_else(|| Some(before.dead(now, &error))),
        }
    }
}

impl Plan {
    /// A step claims no more jobs once their arguments have this many bytes.
    pub const ARGUMENT_BYTES: usize = MESSAGE_BYTES;

    /// The head to store if this many jobs are claimed.
    #[must_use]
    pub fn head_after(&self, claim_count: usize) -> Head {
        let mut head = self.head.clone();
        if let Some(rate) = self.rate.filter(|_| claim_count > 0) {
            head.bucket_full_at = rate.take(head.bucket_full_at, self.now, claim_count);
        }
        head
    }
}

impl Stepped {
    /// The result of a step that has changed no job.
    #[must_use]
    pub const fn new(head: Head, now: Duration) -> Self {
        Self {
            head,
            now,
            claims: Vec::new(),
            died: Vec::new(),
            cancelled: Vec::new(),
            next_due: None,
            version: 0,
        }
    }
}

impl Claim {
    /// The job that was claimed.
    #[must_use]
    pub const fn job(&self) -> JobId {
        self.assignment.attempt.job
    }

    /// Adds the [names of the job's arguments](super::Addition::parameters).
    #[must_use]
    pub fn with_parameters(mut self, parameters: &str) -> Self {
        if !parameters.is_empty() {
            self.assignment.function.push(NAMES_SEPARATOR);
            self.assignment.function.push_str(parameters);
        }
        self
    }

    /// Describes a job that was just claimed. Returns `None` unless its status is `Running`.
    #[must_use]
    pub fn new(job: JobId, status: Status, Spec { options, args }: Spec) -> Option<Self> {
        let attempt = status.running_attempt(job)?;
        let Phase::Running { worker, .. } = status.phase else { return None };
        let claimed = ClaimedJob {
            attempt,
            worker,
            function: status.function,
            failures: status.failures,
            runs: status.runs,
            timeout_ms: options.timeout_ms,
            args,
        };
        Some(Self::from(claimed).with(options.key, status.error.as_deref()))
    }

    /// Adds the job's [key](Options::key) and [error](Status::error) to a claim that was made from a [`ClaimedJob`].
    ///
    /// The error tells whether the job may be what kills its workers, so that it must not run beside another such job.
    #[must_use]
    pub fn with(self, key: Option<Key>, error: Option<&str>) -> Self {
        Self { key, is_suspect: is_suspect(error), ..self }
    }
}

impl From<ClaimedJob> for Claim {
    fn from(job: ClaimedJob) -> Self {
        let ClaimedJob { attempt, worker, function, failures, runs, timeout_ms, args } = job;
        let run = runs.wrapping_add(1);
        let assignment = Assignment { attempt, function, args, run, failures, timeout_ms };
        Self { worker, assignment, key: None, is_suspect: false }
    }
}
