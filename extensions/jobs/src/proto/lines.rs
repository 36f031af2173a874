//! The order of each actor's reminders, which the dispatcher keeps in memory.
//!
//! Jobs are claimed by due time, and a claimed reminder joins the *line* of its actor. It stays there until its handler has
//! succeeded or failed. Only the first one gets a worker. The others go back to the store, where they wait to be woken.
//!
//! Any node may delete a waiting job, so the first job of a line is *checked* in the store before it is woken.
//!
//! Invariant: a line is not empty, and has either a running attempt or a check that is scheduled or under way.
//!
//! The lines are not stored. Entries in the actor's record would need a new stored format in every store. A worker
//! could find an actor's jobs by the prefix of their keys, but those sort by name, so each delivery would read all of
//! them. The price of keeping them in memory is that a reminder which has to wait is claimed twice and woken once, and
//! that a takeover scans the queue.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::ordered::{OrdMap, OrdSet};

use super::Micros;
use super::id::JobId;
use super::postponement::Cause;
use super::wire::{Failure, Outcome};

/// How long a line waits for its first job before it checks that the job still exists.
const RECHECK_DELAY: Duration = Duration::from_secs(20);

/// The kind and the key of an actor.
type Actor = Arc<(String, String)>;

#[derive(Debug, Clone)]
pub(crate) struct Place {
    pub(crate) actor: Actor,
    pub(crate) due: Micros,
    /// The first occurrence.
    pub(crate) first: Micros,
    /// It is 0 unless the reminder is periodic.
    pub(crate) period: Micros,
}

/// What a check has found in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Checked {
    /// The job will be claimed, or the store has not answered.
    Coming,
    /// The outcome of its last attempt is not recorded yet.
    Unrecorded,
    /// It holds up no other job.
    Gone,
}

#[derive(Debug, Default)]
pub(crate) struct Lines {
    by_actor: OrdMap<Actor, Line>,
    places: OrdMap<JobId, Place>,
    checks: OrdSet<(Duration, Actor)>,
}

#[derive(Debug, Default)]
struct Line {
    jobs: OrdSet<(Micros, JobId)>,
    /// It has more than one only after a takeover.
    running: OrdSet<JobId>,
    check_at: Option<Duration>,
}

impl Lines {
    /// Takes over a job that an earlier dispatcher had in a line.
    pub(crate) fn inherit(&mut self, job: JobId, place: Place, is_running: bool) {
        let actor = self.join(job, place);
        self.update(actor, Duration::ZERO, |line| line.running.extend(is_running.then_some(job)));
    }

    /// Returns whether the job may run. If not, the caller must end the attempt.
    pub(crate) fn admit(&mut self, now: Duration, job: JobId, place: Place) -> bool {
        let actor = self.join(job, place);
        self.update(actor, now + RECHECK_DELAY, |line| {
            line.running.is_empty() && line.first() == Some(job) && line.running.insert(job)
        })
    }

    /// Takes note of an outcome that the next step records, and completes it: every failure of a periodic reminder names the
    /// next occurrence, and any other reminder that has lost its worker is postponed.
    pub(crate) fn end(&mut self, now: Duration, time: Micros, job: JobId, outcome: &mut Outcome) {
        let Some(Place { actor, due, first, period }) = self.places.get(&job).cloned() else {
            return;
        };
        if period > 0 && matches!(outcome, Outcome::Failed(_)) && outcome.recurrence().is_none() {
            let next = occurrence_at(first, period, time.max(due)).saturating_add(period);
            *outcome = outcome.clone().recurring(next);
        } else if let Outcome::Failed(Failure::WorkerLost(why)) = outcome {
            *outcome = Outcome::Postponed(format!("{}{why}", Cause::WorkerLost.text()));
        }
        let keeps_place = match &*outcome {
            Outcome::Succeeded(_) | Outcome::Failed(_) => false,
            // The check finds out whether it has been interrupted too often.
            Outcome::Postponed(_) => outcome.recurrence().is_none(),
            // The job is due again at once, so it would return to the same place.
            Outcome::NotStarted | Outcome::Interrupted => true,
        };
        if !keeps_place {
            return self.leave(now, job);
        }
        let is_alone = |line: &Line| line.jobs.len() == 1 && line.running.contains(&job);
        let check_at =
            if self.by_actor.get(&actor).is_some_and(is_alone) { now + RECHECK_DELAY } else { now };
        self.update(actor, check_at, |line| line.running.remove(&job));
    }

    /// Takes the jobs to check, with their due times. The result of each must be passed to [`Lines::finish_check`].
    pub(crate) fn take_checks(&mut self, now: Duration, count_max: usize) -> Vec<(Micros, JobId)> {
        let mut jobs = Vec::new();
        while jobs.len() < count_max
            && self.checks.first().is_some_and(|(at, _)| *at <= now)
            && let Some(line) = self.checks.pop_first().and_then(|it| self.by_actor.get_mut(&it.1))
        {
            line.check_at = None;
            jobs.extend(line.jobs.first());
        }
        jobs
    }

    pub(crate) fn finish_check(&mut self, now: Duration, job: JobId, checked: Checked) {
        let Some(Place { actor, .. }) = self.places.get(&job).cloned() else { return };
        match checked {
            Checked::Coming => self.update(actor, now + RECHECK_DELAY, |_| ()),
            Checked::Unrecorded => self.update(actor, now, |_| ()),
            Checked::Gone => self.leave(now, job),
        }
    }

    /// A job that is in a line already keeps its place.
    fn join(&mut self, job: JobId, place: Place) -> Actor {
        let Place { actor, due, .. } = self.places.entry(job).or_insert(place).clone();
        self.by_actor.entry(Arc::clone(&actor)).or_default().jobs.insert((due, job));
        actor
    }

    fn leave(&mut self, now: Duration, job: JobId) {
        let Some(Place { actor, due, .. }) = self.places.remove(&job) else { return };
        self.update(actor, now, |line| (line.jobs.remove(&(due, job)), line.running.remove(&job)));
    }

    /// Changes a line, and restores the invariant. If nothing runs, the line is checked at `check_at` at the latest.
    fn update<T>(
        &mut self,
        actor: Actor,
        check_at: Duration,
        change: impl FnOnce(&mut Line) -> T,
    ) -> T {
        let line = self.by_actor.entry(Arc::clone(&actor)).or_default();
        let result = change(line);
        let earlier = line.check_at.take();
        if let Some(at) = earlier {
            self.checks.remove(&(at, Arc::clone(&actor)));
        }
        if line.jobs.is_empty() {
            self.by_actor.remove(&actor);
        } else if line.running.is_empty() {
            let at = line.check_at.insert(earlier.map_or(check_at, |at| at.min(check_at)));
            self.checks.insert((*at, actor));
        }
        result
    }
}

impl Line {
    fn first(&self) -> Option<JobId> {
        self.jobs.first().map(|(_, job)| *job)
    }
}

/// The latest occurrence up to `time`, or else the first one. A period of 0 means that there is only one.
pub(crate) fn occurrence_at(first: Micros, period: Micros, time: Micros) -> Micros {
    first + time.saturating_sub(first).checked_div(period).unwrap_or(0) * period
}

#[cfg(test)]
mod tests;
