//! The changes that any node may make to a queue, within any transaction. The dispatcher sees them in its replica.

use starlings_tables::internal::jobs::{TablesForJobs as _, TxForJobs as _};
use starlings_tables::{TableError, Tables, Tx};

use super::{CONTROLS, FORMAT, QueueRows};
use crate::error::JobError;
use crate::proto::Micros;
use crate::proto::id::JobId;
use crate::proto::lifecycle::{Decision, Key, Phase, Status};
use crate::proto::wire::AttemptId;
use crate::store::{Addition, Change, Changed, Controls, OnKeyTaken, Target, encode};

/// The most queues that a cluster may ever have used. A further one fails with `TooLarge`.
const QUEUES_MAX: usize = 256;

impl QueueRows {
    pub(super) fn apply(&self, tx: &mut Tx<'_>, change: &Change) -> Result<Changed, TableError> {
        self.check_format(tx)?;
        Ok(match change {
            Change::Add(addition) => Changed::Added(self.add(tx, addition)?),
            Change::Cancel(target) => {
                let id = match target {
                    Target::Id(id) => Some(*id),
                    Target::Key(key) => self.holder(tx, key)?,
                };
                Changed::if_done(id.map_or(Ok(false), |id| self.cancel(tx, id))?)
            }
            Change::Retry(id, now) => Changed::if_done(self.retry(tx, *id, *now)?),
            Change::Finish(attempt) => self.finish(tx, *attempt).map(|()| Changed::Done)?,
            Change::SetPaused(is_paused) => {
                self.set_paused(tx, *is_paused).map(|()| Changed::Done)?
            }
        })
    }

    pub(super) fn cancel_reminders(
        &self,
        tx: &mut Tx<'_>,
        kind: &str,
        key: &str,
    ) -> Result<(), TableError> {
        self.check_format(tx)?;
        let mut prefix = encode(&Key::Reminder {
            kind: kind.to_owned(),
            key: key.to_owned(),
            name: String::new(),
        });
        // The last byte is the length of the name.
        prefix.pop();

        let rows = self.keys.prefix(tx, prefix)?;
        rows.iter()
            .filter_map(|row| JobId::at_end_of(row.value()))
            .try_for_each(|id| self.cancel(tx, id).map(drop))
    }

    /// Creates the queue, or raises its format, so that an older build cannot drop the fields that it does not know.
    pub(super) fn register(&self, tx: &mut Tx<'_>) -> Result<(), TableError> {
        match self.check_format(tx)? {
            Some(FORMAT) => return Ok(()),
            Some(_) => {}
            None => {
                let count = self.queues.last(tx, QUEUES_MAX)?.len() + 1;
                JobError::check_size("queues", count, QUEUES_MAX)?;
            }
        }
        self.queues.set(tx, self.name.as_bytes(), Some(encode(&FORMAT)))
    }

    /// Returns the id of the new job, or of the job that has its key. Reads no row that the dispatcher writes often, unless
    /// the key is taken.
    fn add(&self, tx: &mut Tx<'_>, addition: &Addition) -> Result<JobId, TableError> {
        let Addition { id, ref spec, ref status, on_key_taken, .. } = *addition;
        self.register(tx)?;
        match self.status(tx, id)?.map(|earlier| earlier.phase) {
            Some(Phase::Running { decision: Some(Decision::Cancelled), .. }) => {
                return Err(JobError::Stale.into());
            }
            Some(_) => return Ok(id),
            None => {}
        }
        let key = spec.options.key.as_ref();
        let other = key.map(|key| self.holder_with_status(tx, key)).transpose()?.flatten();
        match other {
            Some((other, _)) if on_key_taken == OnKeyTaken::KeepOther => return Ok(other),
            Some((other, before)) if spec.options.schedule.is_some() => {
                return self.redeclare(tx, other, &before, addition).map(|()| other);
            }
            Some((other, before)) if before.phase == Phase::Waiting => {
                self.delete(tx, other, &before)?;
            }
            // A running job is deleted when its attempt ends. Its successor is not refused, since a job may schedule its own.
            Some(_) => {}
            None => self.check_room(tx)?,
        }
        if let Some(key) = key {
            self.keys.set(tx, &encode(key), Some(id.to_bytes().to_vec()))?;
        }
        self.specs.set(tx, &id.to_bytes(), Some(encode(&(spec, &addition.parameters))))?;
        self.set_status(tx, id, None, Some(status)).map(|()| id)
    }

    fn holder_with_status(
        &self,
        tx: &mut Tx<'_>,
        key: &Key,
    ) -> Result<Option<(JobId, Status)>, TableError> {
        let Some(id) = self.holder(tx, key)? else { return Ok(None) };
        Ok(self.status(tx, id)?.map(|status| (id, status)))
    }

    /// Updates a cron job in place, so that its runs do not overlap. With the same schedule it keeps its due time, so a restart
    /// neither skips nor repeats a run.
    fn redeclare(
        &self,
        tx: &mut Tx<'_>,
        id: JobId,
        before: &Status,
        addition: &Addition,
    ) -> Result<(), TableError> {
        let Addition { spec, status, created_at, .. } = addition;
        let function = status.function.clone();
        let mut after = Status { function, priority: status.priority, ..before.clone() };
        let is_too_late = addition.latest_kept_due().is_some_and(|latest| latest < before.due);
        if self.options(tx, id)?.schedule != spec.options.schedule || is_too_late {
            if before.phase == Phase::Waiting {
                // A run that may have begun is dropped, and its number with it.
                let runs = before
                    .runs
                    .wrapping_add(u32::from(before.error.is_some() || !before.is_delayed));
                after = Status { due: status.due, is_delayed: true, failures: 0, runs, ..after };
            } else {
                after.due = *created_at;
            }
        }
        self.specs.set(tx, &id.to_bytes(), Some(encode(&(spec, &addition.parameters))))?;
        self.set_status(tx, id, Some(before), Some(&after))
    }

    fn check_room(&self, tx: &mut Tx<'_>) -> Result<(), TableError> {
        let is_full = match Tables::of(tx.node()).reserved_snapshot() {
            Some(snapshot) => self.is_full(&snapshot),
            None => self.controls(tx)?.is_full,
        };
        if is_full { Err(JobError::Full(self.name.clone()).into()) } else { Ok(()) }
    }

    /// Returns `false` if there is no such job, or if its result is already decided. A cron job is always cancelled.
    fn cancel(&self, tx: &mut Tx<'_>, id: JobId) -> Result<bool, TableError> {
        let Some(status) = self.status(tx, id)? else { return Ok(false) };
        let Phase::Running { decision, .. } = status.phase else {
            return self.delete(tx, id, &status).map(|()| true);
        };
        let options = self.options(tx, id)?;
        let comes_again = decision == Some(Decision::Finished) && options.schedule.is_some();
        if decision.is_some() && !comes_again {
            return Ok(false);
        }
        self.release_key(tx, id, &options)?;
        self.decide(tx, id, status, Decision::Cancelled)?;
        self.cancelled.set(tx, &id.to_bytes(), Some(Vec::new())).map(|()| true)
    }

    /// Marks a job as done, if the attempt is its current one.
    fn finish(&self, tx: &mut Tx<'_>, attempt: AttemptId) -> Result<(), TableError> {
        let is_current = |status: &Status| {
            status.running_attempt(attempt.job) == Some(attempt)
                && matches!(status.phase, Phase::Running { decision: None, .. })
        };
        let status = self.status(tx, attempt.job)?.filter(is_current).ok_or(JobError::Stale)?;
        let options = self.options(tx, attempt.job)?;
        if options.schedule.is_none() {
            self.release_key(tx, attempt.job, &options)?;
        }
        self.decide(tx, attempt.job, status, Decision::Finished)
    }

    fn decide(
        &self,
        tx: &mut Tx<'_>,
        id: JobId,
        mut status: Status,
        new: Decision,
    ) -> Result<(), TableError> {
        if let Phase::Running { decision, .. } = &mut status.phase {
            *decision = Some(new);
        }
        self.statuses.set(tx, &id.to_bytes(), Some(encode(&status)))
    }

    /// Makes a waiting or dead job due at once. Returns `false` if there is no such job, if it is running, or if
    /// another job has taken its coalescing key.
    fn retry(&self, tx: &mut Tx<'_>, id: JobId, now: Micros) -> Result<bool, TableError> {
        let Some(before) = self.status(tx, id)? else { return Ok(false) };
        let mut after = Status { phase: Phase::Waiting, is_delayed: false, ..before.clone() };
        match before.phase {
            Phase::Running { .. } => return Ok(false),
            Phase::Waiting => after.due = before.due.min(now),
            Phase::Dead => after = Status { due: now, failures: 0, ..after },
        }
        // A waiting job has its key, unless it is a reminder that `clear_state` has cancelled by removing the key.
        if before.phase == Phase::Dead && !self.take_key_back(tx, id)? {
            return Ok(false);
        }
        self.set_status(tx, id, Some(&before), Some(&after)).map(|()| true)
    }

    /// If another job has the key by now, this job continues without one. Otherwise it would count as replaced.
    /// Returns `false` if it must not, because the two jobs must not overlap.
    fn take_key_back(&self, tx: &mut Tx<'_>, id: JobId) -> Result<bool, TableError> {
        let Some(key) = self.options(tx, id)?.key else { return Ok(true) };
        if self.holder(tx, &key)?.is_none_or(|holder| holder == id) {
            return self.keys.set(tx, &encode(&key), Some(id.to_bytes().to_vec())).map(|()| true);
        }
        if key.coalescing().is_some() {
            return Ok(false);
        }
        let super::SpecRow { mut spec, parameters } = self.spec(tx, id)?;
        spec.options.key = None;
        spec.options.schedule = None;
        self.specs.set(tx, &id.to_bytes(), Some(encode(&(spec, parameters)))).map(|()| true)
    }

    fn set_paused(&self, tx: &mut Tx<'_>, is_paused: bool) -> Result<(), TableError> {
        self.register(tx)?;
        let controls = Controls { is_paused, ..self.controls(tx)? };
        self.meta.set(tx, CONTROLS, Some(encode(&controls)))
    }

    /// Raises the number of requests, which the dispatcher copies into its head.
    pub(crate) fn probe_dispatcher(&self, tx: &mut Tx<'_>) -> Result<u64, TableError> {
        let mut controls = self.controls(tx)?;
        controls.requests += 1;
        self.meta.set(tx, CONTROLS, Some(encode(&controls))).map(|()| controls.requests)
    }

    /// The dead jobs, the latest first.
    pub(crate) fn dead_jobs(
        &self,
        tx: &mut Tx<'_>,
        count: usize,
    ) -> Result<Vec<(JobId, Status)>, TableError> {
        use starlings_tables::internal::jobs::Item as _;
        let rows = self.dead.last(tx, count)?;
        let ids = rows.iter().filter_map(|row| JobId::at_end_of(row.key()));
        // All rows are read before the first error, so that a node without a replica fetches them together.
        let statuses: Vec<_> = ids.map(|id| Ok(self.status(tx, id)?.map(|it| (id, it)))).collect();
        statuses.into_iter().filter_map(Result::transpose).collect()
    }
}
