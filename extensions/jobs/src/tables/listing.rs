//! The pages of a list of jobs, which are read from the indexes in the local replica.

use starlings_tables::internal::jobs::{Item as _, ReservedSnapshot, Row, Span};

use super::{QueueRows, SpecRow, peek};
use crate::proto::id::JobId;
use crate::store::{ATTEMPTED_ARGS_BYTES, JobFilter, Selection, StoredJob};

impl QueueRows {
    pub(super) fn list(
        &self,
        snapshot: &ReservedSnapshot,
        selection: &Selection,
    ) -> Vec<StoredJob> {
        let job = |row: Row| {
            let id = JobId::at_end_of(row.key())?;
            Some(StoredJob::without_args((id, self.peek_status(snapshot, id)?)))
        };
        // After the prefix, the keys of these indexes are a due time and an id.
        let latest = |index, prefix| {
            let Span { from, to } = Span::beginning_with(prefix);
            let before = selection
                .before
                .map(|(due, id)| [&from[..], &due.to_be_bytes(), &id.to_bytes()].concat());
            let jobs =
                snapshot.within(index, Span { from, to: before.or(to) }).rev().filter_map(job);
            jobs.filter(|job| selection.selects(job)).take(selection.count)
        };
        let running = snapshot.within(&self.running, Span::default()).filter_map(job);
        let mut jobs: Vec<_> = running.filter(|job| selection.selects(job)).collect();
        if matches!(selection.filter, JobFilter::All | JobFilter::Dead) {
            jobs.extend(latest(&self.dead, Vec::new()));
        }
        for (prefix, first) in self.lanes(snapshot) {
            if !matches!(selection.filter, JobFilter::Running | JobFilter::Dead)
                && job(first).is_some_and(|it| selection.has_function(&it.status.function))
            {
                jobs.extend(latest(&self.waiting, prefix));
            }
        }
        let with_args = |job: StoredJob| {
            let SpecRow { spec, parameters } = peek(&self.specs, snapshot, &job.id.to_bytes())?;
            let bytes = spec.args.bytes.iter().take(ATTEMPTED_ARGS_BYTES).copied().collect();
            Some(StoredJob { args: (bytes, spec.args.form).into(), parameters, ..job })
        };
        selection.page(jobs).into_iter().filter_map(with_args).collect()
    }
}
