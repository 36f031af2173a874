//! Reads of the local replica, outside of transactions. A step that scanned the waiting jobs in its transaction would
//! conflict with every job that is added meanwhile.

use std::cmp::Reverse;

use starlings_tables::internal::jobs::{Item as _, ReservedSnapshot, Row, Span};

use super::{CONTROLS, HEAD, QueueRows, decode, lane_prefix, peek, queues_table};
use crate::proto::id::JobId;
use crate::proto::lifecycle::{Options, Phase, Priority, Status};
use crate::proto::picking::{Lane, Ready};
use crate::proto::{Micros, micros};
use crate::store::{
    ATTEMPTED_ARGS_BYTES, Attempted, Controls, DEAD_MAX, DEAD_TIME, Head, Inherited, QueueSummary,
    Spec,
};

/// A queue refuses new jobs when it has this many, or this many bytes of arguments and settings. Dead jobs expire to make room.
const JOBS_MAX: usize = 1 << 20;
const BYTES_MAX: usize = 256 << 20;

const PRIORITIES: [Priority; 3] = [Priority::High, Priority::Normal, Priority::Low];

/// The bytes of a due time and an id, with which the keys of `waiting` and `dead` end.
const SUFFIX_BYTES: usize = 8 + 16;

pub(crate) fn queue_names(snapshot: &ReservedSnapshot) -> Vec<String> {
    let rows = snapshot.within(&queues_table(), Span::default());
    rows.map(|row| String::from_utf8_lossy(row.key()).into_owned()).collect()
}

fn time_and_id(row: &Row) -> Option<(Micros, JobId)> {
    let suffix = row.key().last_chunk::<SUFFIX_BYTES>()?;
    Some((u64::from_be_bytes(*suffix.first_chunk()?), JobId::at_end_of(suffix)?))
}

impl QueueRows {
    pub(crate) fn peek_head(&self, snapshot: &ReservedSnapshot) -> Option<Head> {
        peek(&self.meta, snapshot, HEAD)
    }

    pub(crate) fn peek_controls(&self, snapshot: &ReservedSnapshot) -> Controls {
        peek(&self.meta, snapshot, CONTROLS).unwrap_or_default()
    }

    pub(crate) fn peek_status(&self, snapshot: &ReservedSnapshot, id: JobId) -> Option<Status> {
        peek(&self.statuses, snapshot, &id.to_bytes())
    }

    pub(crate) fn peek_options(&self, snapshot: &ReservedSnapshot, id: JobId) -> Option<Options> {
        peek(&self.specs, snapshot, &id.to_bytes())
    }

    /// A number that changes with every row that can give the dispatcher something to do.
    pub(crate) fn version(&self, snapshot: &ReservedSnapshot) -> u64 {
        let tables = [&self.waiting, &self.cancelled, &self.meta];
        tables.into_iter().map(|table| snapshot.stats(table).version).fold(0, u64::max)
    }

    pub(crate) fn is_full(&self, snapshot: &ReservedSnapshot) -> bool {
        let specs = snapshot.stats(&self.specs);
        let dead_count = snapshot.stats(&self.dead).rows;
        // Dead jobs have at most `BYTES_MAX` themselves. The dispatcher deletes them, unless it is not running.
        let bytes_max = if dead_count > 0 { 2 * BYTES_MAX } else { BYTES_MAX };
        specs.rows >= JOBS_MAX + dead_count || specs.bytes >= bytes_max
    }

    pub(super) fn summary(&self, snapshot: &ReservedSnapshot, dead_count: usize) -> QueueSummary {
        let [waiting, running, dead] = [&self.waiting, &self.running, &self.dead]
            .map(|table| snapshot.stats(table).rows as u64);
        let with_status = |(_, id)| Some((id, self.peek_status(snapshot, id)?));
        let earliest = self.earliest_job(snapshot);
        QueueSummary {
            name: self.name.clone(),
            waiting,
            running,
            dead,
            earliest_due: earliest.map(|(due, _)| due),
            earliest_function: earliest.and_then(with_status).map(|(_, status)| status.function),
            is_paused: self.peek_controls(snapshot).is_paused,
            head: self.peek_head(snapshot),
            dead_jobs: self
                .peek_dead(snapshot)
                .rev()
                .take(dead_count)
                .filter_map(with_status)
                .collect(),
        }
    }

    pub(super) fn running_attempts(&self, snapshot: &ReservedSnapshot) -> Vec<Inherited> {
        let inherited = |row: Row| {
            let job = JobId::at_end_of(row.key())?;
            let status = self.peek_status(snapshot, job)?;
            let attempt = status.running_attempt(job)?;
            let Phase::Running { worker, .. } = status.phase else { return None };
            let timeout_ms = self.peek_options(snapshot, job)?.timeout_ms;
            Some(Inherited { attempt, worker, timeout_ms })
        };
        snapshot.within(&self.running, Span::default()).filter_map(inherited).collect()
    }

    pub(super) fn attempted_jobs(&self, snapshot: &ReservedSnapshot) -> Vec<Attempted> {
        let is_attempted = |status: &Status| match status.phase {
            Phase::Waiting => status.error.is_some(),
            Phase::Running { .. } => true,
            Phase::Dead => false,
        };
        let attempted = |row: Row| {
            let status = decode(&row).ok().filter(is_attempted)?;
            let Spec { args, .. } = peek(&self.specs, snapshot, row.key())?;
            let bytes = args.bytes.iter().take(ATTEMPTED_ARGS_BYTES).copied().collect();
            Some((JobId::at_end_of(row.key())?, status, (bytes, args.form).into()))
        };
        snapshot.within(&self.statuses, Span::default()).filter_map(attempted).collect()
    }

    pub(crate) fn cancelled_jobs(
        &self,
        snapshot: &ReservedSnapshot,
    ) -> impl Iterator<Item = JobId> + use<> {
        snapshot
            .within(&self.cancelled, Span::default())
            .filter_map(|row| JobId::at_end_of(row.key()))
    }

    fn lane(
        &self,
        snapshot: &ReservedSnapshot,
        prefix: Vec<u8>,
    ) -> impl Iterator<Item = (Micros, JobId)> + use<> {
        let rows = snapshot.within(&self.waiting, Span::beginning_with(prefix));
        rows.filter_map(|row| time_and_id(&row))
    }

    /// The jobs of a function that are due.
    pub(crate) fn due_jobs(
        &self,
        snapshot: &ReservedSnapshot,
        function: &str,
        now: Micros,
    ) -> Vec<Lane<'static>> {
        let mut lanes: Vec<Lane<'static>> = Vec::new();
        for priority in PRIORITIES {
            for is_delayed in [false, true] {
                let jobs = self.lane(snapshot, lane_prefix(function, priority, is_delayed));
                let due = jobs.take_while(move |(due, _)| !is_delayed || *due <= now);
                let priority = Reverse(priority);
                lanes.push(Box::new(due.map(move |(due, job)| Ready { priority, due, job })));
            }
        }
        lanes
    }

    /// The earliest due time of the delayed jobs of a function.
    pub(crate) fn next_due(&self, snapshot: &ReservedSnapshot, function: &str) -> Option<Micros> {
        let first = |priority| self.lane(snapshot, lane_prefix(function, priority, true)).next();
        PRIORITIES.into_iter().filter_map(first).map(|(due, _)| due).min()
    }

    /// The waiting job that is due first, with its due time.
    fn earliest_job(&self, snapshot: &ReservedSnapshot) -> Option<(Micros, JobId)> {
        self.lanes(snapshot).filter_map(|(_, first)| time_and_id(&first)).min()
    }

    /// The prefix and the first row of each lane of `waiting`.
    pub(super) fn lanes(
        &self,
        snapshot: &ReservedSnapshot,
    ) -> impl Iterator<Item = (Vec<u8>, Row)> {
        let mut from = Some(Vec::new());
        std::iter::from_fn(move || {
            let row =
                snapshot.within(&self.waiting, Span { from: from.take()?, to: None }).next()?;
            let (prefix, _) = row.key().split_last_chunk::<SUFFIX_BYTES>()?;
            from = Span::beginning_with(prefix.to_vec()).to;
            Some((prefix.to_vec(), row))
        })
    }

    /// The dead jobs with the times of their deaths, the oldest first.
    pub(crate) fn peek_dead(
        &self,
        snapshot: &ReservedSnapshot,
    ) -> impl DoubleEndedIterator<Item = (Micros, JobId)> + use<> {
        snapshot.within(&self.dead, Span::default()).filter_map(|row| time_and_id(&row))
    }

    /// The dead jobs that are too old or too many, or whose room is needed.
    pub(crate) fn expired_jobs(
        &self,
        snapshot: &ReservedSnapshot,
        now: Micros,
    ) -> impl Iterator<Item = JobId> {
        let surplus = snapshot.stats(&self.dead).rows.saturating_sub(DEAD_MAX);
        let oldest_kept = now.saturating_sub(micros(DEAD_TIME));
        let mut bytes = snapshot.stats(&self.specs).bytes;
        self.peek_dead(snapshot).enumerate().map_while(move |(index, (died_at, id))| {
            let is_expired = index < surplus || died_at < oldest_kept || bytes >= BYTES_MAX;
            let spec = snapshot.get(&self.specs, &id.to_bytes());
            bytes = bytes.saturating_sub(spec.map_or(0, |it| it.value().len()));
            is_expired.then_some(id)
        })
    }
}
