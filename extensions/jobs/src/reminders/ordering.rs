//! What the dispatcher of the reminders reads and writes for its [lines](crate::proto::lines).
//!
//! The dispatcher postpones the reminders behind the first of a line, so they occupy no slot, and can be cancelled,
//! replaced and paused like any waiting job. Before a step, the dispatcher reads the status of the first job of each
//! line that has become idle, and again every 20 s while the line stays idle. If that job has only waited in the line,
//! the dispatcher makes it due as `retry` does, with its own due time in the tables and with the current time in
//! Postgres, and if it is gone, the next job is checked.

use std::time::Duration;

use starlings_tables::TableError;

use crate::proto::Micros;
use crate::proto::id::JobId;
use crate::proto::lifecycle::Phase;
use crate::proto::lines::{Checked, Lines, Place, occurrence_at};
use crate::proto::postponement::{Cause, Postponement};
use crate::proto::wire::{Assignment, Outcome, Payload};
use crate::store::{Change, Inheritance, QueueStore, decode};

#[derive(Debug)]
pub(crate) struct Ordering {
    pub(crate) lines: Lines,
    /// Whether the next dispatcher can restore the lines. If not, the jobs in them must come back soon by themselves.
    is_restorable: bool,
}

impl Ordering {
    /// Restores the lines of the previous dispatcher.
    pub(crate) async fn load(
        store: &dyn QueueStore,
        inheritance: &Inheritance,
        time: Micros,
    ) -> Result<Self, TableError> {
        let jobs = store.attempted_jobs().await?;
        let mut ordering = Self { lines: Lines::default(), is_restorable: jobs.is_some() };
        let mut running: Vec<_> = inheritance.attempts.iter().map(|it| it.attempt.job).collect();
        running.sort_unstable();
        for (job, status, args) in jobs.into_iter().flatten() {
            if (status.phase != Phase::Waiting
                || status.postponement().is_some_and(Postponement::keeps_place))
                && let Some(place) = place_of(&args, status.failures, time)
            {
                ordering.lines.inherit(job, place, running.binary_search(&job).is_ok());
            }
        }
        Ok(ordering)
    }

    /// Returns the outcome of an attempt that has just been claimed, if the reminder must wait in its line.
    pub(crate) fn refusal(
        &mut self,
        now: Duration,
        time: Micros,
        Assignment { attempt, args, failures, .. }: &Assignment,
    ) -> Option<Outcome> {
        let is_admitted = self.lines.admit(now, attempt.job, place_of(args, *failures, time)?);
        let cause = if self.is_restorable { Cause::InLine } else { Cause::InLineBriefly };
        (!is_admitted).then(|| cause.outcome())
    }
}

/// Checks the first job of a line, and wakes it if it has only waited in the line. With its own due time, it does not
/// wait behind the later reminders of other actors.
pub(crate) async fn check(store: &dyn QueueStore, job: JobId, due: Micros) -> Checked {
    let Ok(status) = store.job(job).await else { return Checked::Coming };
    let Some(status) = status else { return Checked::Gone };
    let cause = status.postponement().filter(|it| it.keeps_place()).map(Postponement::cause);
    match (&status.phase, cause) {
        (Phase::Running { .. }, _) => Checked::Unrecorded,
        (Phase::Waiting, Some(Cause::InLine | Cause::InLineBriefly)) if status.is_delayed => {
            drop(store.change(&Change::Retry(job, due)).await);
            Checked::Coming
        }
        (Phase::Waiting, Some(_)) => Checked::Coming,
        // It backs off, or it was interrupted and has kept its due time, so that it is claimed before the next one.
        (Phase::Waiting | Phase::Dead, _) => Checked::Gone,
    }
}

/// Reads the beginning of a [`Delivery`](super::Delivery). A reminder whose handler has failed goes to the end of the line.
pub(crate) fn place_of(args: &Payload, failures: u32, time: Micros) -> Option<Place> {
    let (kind, key, _name, first): (String, String, String, Micros) = decode(&args.bytes).ok()?;
    let period = args.reminder_period();
    let due = if failures > 0 { time } else { occurrence_at(first, period, time) };
    Some(Place { actor: (kind, key).into(), due, first, period })
}
