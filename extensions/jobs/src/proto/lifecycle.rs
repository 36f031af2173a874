//! The life of a durable job.
//!
//! ```text
//!   waiting ──▶ running ──▶ deleted, after a success or a cancellation
//!      ▲           ├──────▶ dead, after too many failures
//!      └───────────┘ after a failure, an interruption, or any run of a cron job
//! ```
//!
//! The types of this file are stored, so fields and variants may only be added at the end, with a new format.
//!
//! An ordinary crash and a job that kills its process look the same, except that the job does it every time. A job that
//! has lost two workers in a row is therefore a *suspect*, and only its further losses count as failures. The price is
//! that such a job kills two more workers than its `max_failures`. A job with `max_failures(1)` is charged at once,
//! because programs rely on it not being retried.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};
use starlings_runtime::internal::services::RetryPolicy;

use super::id::JobId;
use super::postponement::{Cause, Postponement};
use super::wire::{AttemptId, Failure, Outcome, WorkerId, truncated};
use super::wish::Wish;
use super::{Micros, micros};

/// The delay after the first failure. It doubles with each further one.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60 * 60);

/// Begins the error of a job whose worker was lost. The number of losses in a row, a parenthesis and the cause follow.
const LOST: &str = "lost its worker (";

/// After this many lost workers in a row, a job is a suspect. With 1, the jobs of any crashed node would recover one by one.
const FREE_LOSSES: u32 = 2;

/// Begins a [`Key::Unique`] that coalesces. Keys are stored with this prefix, so it must not change.
pub(crate) const COALESCING: &str = "\0coalesce\0";

/// Which jobs start first. A job starts only if no job of a higher priority is due for its worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum Priority {
    /// Runs when nothing else is due.
    Low,
    /// The default.
    #[default]
    Normal,
    /// Runs before all others.
    High,
}

/// The settings of a job, which its attempts do not change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    /// Its key, which another job may have taken since.
    pub key: Option<Key>,
    /// Set for a cron job.
    pub schedule: Option<Schedule>,
    /// The time limit of each attempt.
    pub timeout_ms: u64,
    /// The number of failures after which it is dead.
    pub failures_max: u32,
}

/// A name that at most one unfinished job of a queue has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Key {
    /// What was passed to `unique` or `replace`, or a prefix and what was passed to `coalesce`.
    Unique(String),
    /// The name of a cron job.
    Cron(String),
    /// A reminder of one actor.
    Reminder {
        /// The actor's kind, which is empty for a singleton.
        kind: String,
        /// The actor's key or name.
        key: String,
        /// The name of the reminder.
        name: String,
    },
}

/// When a cron job runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The cron expression.
    pub expression: String,
    /// The name of the time zone.
    pub zone: String,
}

/// The part of a job that changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The name of its function.
    pub function: String,
    /// Its priority.
    pub priority: Priority,
    /// Whether it is waiting, running or dead.
    pub phase: Phase,
    /// When the job is or was due, or when it died. For a running cron job, the time up to which the run covers occurrences.
    pub due: Micros,
    /// If not set, the job is due whatever the store's clock says, and `due` only orders it.
    pub is_delayed: bool,
    /// The number of the latest attempt.
    pub attempt: u32,
    /// How many attempts have failed.
    pub failures: u32,
    /// The error of the last attempt that has failed.
    pub error: Option<String>,
    /// How many runs of a cron job are over.
    pub runs: u32,
    /// The token of the latest attempt, or 0 if it has none.
    #[serde(deserialize_with = "default_if_absent")]
    pub token: u64,
}

/// Whether a job is waiting, running or dead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It waits for its due time, or for a worker.
    Waiting,
    /// The job keeps its slot until the attempt has ended, even if its result is already decided.
    Running {
        /// The worker that has the attempt.
        worker: WorkerId,
        /// The result, if it is already decided.
        decision: Option<Decision>,
    },
    /// It has failed too often.
    Dead,
}

/// A result that was committed before the attempt ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Decision {
    /// A transaction has finished the job.
    Finished,
    /// The job is cancelled.
    Cancelled,
}

/// Whether a job comes again.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Recurrence {
    Once,
    /// The first occurrence of a cron job or a periodic reminder after [`Status::due`].
    Next(Micros),
    /// Another job has taken its key.
    Over,
}

/// What the end of an attempt depends on, besides the job's status.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Circumstances {
    pub(crate) now: Micros,
    pub(crate) failures_max: u32,
    pub(crate) recurrence: Recurrence,
    pub(crate) random: u64,
}

impl Key {
    /// The whole text of the key, if at most one of its jobs may run at a time.
    pub(crate) fn coalescing(&self) -> Option<&str> {
        let Self::Unique(key) = self else { return None };
        key.starts_with(COALESCING).then_some(key)
    }
}

/// How many workers in a row a job with this error has lost.
fn loss_count(error: Option<&str>) -> u32 {
    error.and_then(|it| it.strip_prefix(LOST)?.split_once(')')?.0.parse().ok()).unwrap_or(0)
}

/// Whether a job with this error may be what kills its workers. A node runs one such job at a time, and only they are charged
/// for a lost worker.
pub(crate) fn is_suspect(error: Option<&str>) -> bool {
    loss_count(error) >= FREE_LOSSES
}

impl Status {
    /// Whether a dispatcher has given this attempt up, and neither another attempt nor another run of a cron job has followed.
    /// A dead job has freed its key, so it resumes only to record a success.
    pub(crate) fn may_resume(&self, attempt: AttemptId, has_succeeded: bool) -> bool {
        (self.attempt, self.token) == (attempt.number, attempt.token)
            && (self.phase == Phase::Waiting || (self.phase == Phase::Dead && has_succeeded))
            && (has_succeeded || loss_count(self.error.as_deref()) > 0)
            && (!self.is_delayed || self.failures > 0)
    }

    /// Returns the attempt that is running, given the job's id. Only that attempt may end or finish the job.
    #[must_use]
    pub fn running_attempt(&self, job: JobId) -> Option<AttemptId> {
        let attempt = AttemptId { job, number: self.attempt, token: self.token };
        matches!(self.phase, Phase::Running { .. }).then_some(attempt)
    }

    /// Why the job was postponed, unless an attempt has succeeded or failed since.
    pub(crate) fn postponement(&self) -> Option<Postponement<'_>> {
        Postponement::read(self.error.as_deref()?)
    }

    pub(crate) fn claimed(&self, worker: WorkerId, token: u64, now: Micros, is_cron: bool) -> Self {
        // A further attempt keeps its run's number, so it must leave the later occurrences to the next run.
        let begins_run = is_cron && self.is_delayed && self.failures == 0;
        Self {
            phase: Phase::Running { worker, decision: None },
            attempt: self.attempt.wrapping_add(1),
            token,
            due: if begins_run { self.due.max(now) } else { self.due },
            ..self.clone()
        }
    }

    /// Returns the status after an attempt, or `None` if the job is to be deleted.
    pub(crate) fn after(&self, outcome: &Outcome, circumstances: Circumstances) -> Option<Self> {
        let Circumstances { now, recurrence, .. } = circumstances;
        let Phase::Running { decision, .. } = self.phase else { return Some(self.clone()) };
        let wished = Wish::of(outcome).map(|wish| match wish {
            // If `due` went back with the clock, an occurrence could come twice.
            Wish::Snooze(delay) => Self {
                // Shows a new schedule that this run has begun, and has used its number.
                error: matches!(recurrence, Recurrence::Next(_)).then(|| "snoozed".to_owned()),
                ..self.waiting_until(now.saturating_add(micros(delay)).max(self.due))
            },
            Wish::GiveUp(why) => Self {
                error: Some(why),
                ..self.failed(Circumstances { failures_max: 0, ..circumstances })
            },
        });
        match (decision, outcome, recurrence) {
            (Some(Decision::Cancelled), _, _) | (_, _, Recurrence::Over) => None,
            (Some(Decision::Finished), _, _) | (None, Outcome::Succeeded(_), _) => {
                let Recurrence::Next(next) = recurrence else { return None };
                Some(Self { error: None, ..self.next_run(next) })
            }
            (None, _, _) if wished.is_some() => wished,
            (None, Outcome::Failed(Failure::WorkerLost(why)), _) => {
                let count = loss_count(self.error.as_deref()).saturating_add(1);
                // A limit of 1 says that the job must not be retried.
                let status = if count > FREE_LOSSES || circumstances.failures_max == 1 {
                    self.failed(circumstances)
                } else {
                    self.interrupted()
                };
                Some(Self {
                    error: Some(truncated(&format_args!("{LOST}{count}): {why}"))),
                    ..status
                })
            }
            (None, Outcome::Failed(failure), _) => {
                Some(Self { error: Some(failure.text()), ..self.failed(circumstances) })
            }
            (None, Outcome::NotStarted, _) => Some(Self { phase: Phase::Waiting, ..self.clone() }),
            (None, Outcome::Interrupted, _) => Some(self.interrupted()),
            (None, Outcome::Postponed(why), _) => {
                let Some(postponement) = Postponement::after(self.error.as_deref(), why) else {
                    return Some(Self {
                        error: Some(truncated(why)),
                        ..self.failed(circumstances)
                    });
                };
                let delay = postponement.delay();
                // Up to a half is taken off, so that jobs which are postponed together do not all return together.
                let delay = micros(delay) - circumstances.random % micros(delay / 2);
                let is_suspect = postponement.cause() == Cause::Suspect;
                let error =
                    if is_suspect { self.error.clone() } else { Some(truncated(&postponement)) };
                Some(Self { error, ..self.waiting_until(now.saturating_add(delay)) })
            }
        }
    }

    fn interrupted(&self) -> Self {
        Self { phase: Phase::Waiting, is_delayed: false, ..self.clone() }
    }

    fn failed(&self, circumstances: Circumstances) -> Self {
        let Circumstances { now, failures_max, recurrence, random } = circumstances;
        let failures = self.failures.saturating_add(1);
        // Up to a quarter is added, so that jobs which fail together do not all return together.
        let delay = micros(RetryPolicy::new(BACKOFF_MIN, BACKOFF_MAX).pause(self.failures));
        let delay = delay + random % (delay / 4);
        if let Recurrence::Next(next) = recurrence {
            // If `due` went back with the clock, an occurrence could come twice.
            let retry_at = now.max(self.due).saturating_add(delay);
            return if failures < failures_max && retry_at < next {
                Self { failures, ..self.waiting_until(retry_at) }
            } else {
                self.next_run(next)
            };
        }
        if failures < failures_max {
            Self { failures, ..self.waiting_until(now.saturating_add(delay)) }
        } else {
            Self { failures, phase: Phase::Dead, due: now, ..self.clone() }
        }
    }

    fn next_run(&self, due: Micros) -> Self {
        Self { failures: 0, runs: self.runs.wrapping_add(1), ..self.waiting_until(due) }
    }

    /// Ends a job that cannot continue for a reason other than its attempts.
    pub(crate) fn dead(&self, now: Micros, why: &dyn std::fmt::Display) -> Self {
        Self { phase: Phase::Dead, due: now, error: Some(truncated(why)), ..self.clone() }
    }

    fn waiting_until(&self, due: Micros) -> Self {
        Self { phase: Phase::Waiting, due, is_delayed: true, ..self.clone() }
    }
}

/// Reads a field that older rows end before, as a status of format 1 ends before the token.
pub(crate) fn default_if_absent<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(T::deserialize(deserializer).unwrap_or_default())
}

#[cfg(test)]
mod tests;
