//! The pages of a list of jobs.

use starlings_jobs::store::{ATTEMPTED_ARGS_BYTES, JobFilter, Selection, StoredJob};
use starlings_tables::TableError;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::Queue;
use super::rows::{STATUS_COLUMNS, id_in, signed, status_in};
use crate::connection::get;
use crate::parameters::Parameters;
use crate::store::unsigned;

impl Queue {
    pub(super) async fn list(&self, selection: &Selection) -> Result<Vec<StoredJob>, TableError> {
        // The states are literals, so that the partial indexes apply.
        let state = match selection.filter {
            JobFilter::Waiting => "state = 0",
            JobFilter::Retrying => "state = 0 and error is not null",
            JobFilter::Running => "state = 1",
            JobFilter::Dead => "state = 2",
            JobFilter::All | _ => "(state = 0 or state <> 0)",
        };
        // Schema 4 has no `parameters`. That name then refers to the outer column.
        let text = format!(
            "select job.* from (select ''::text as parameters) defaults, lateral (
                select {STATUS_COLUMNS}, form, substring(args for {ATTEMPTED_ARGS_BYTES}) as args, parameters from starlings.jobs
                where queue = $1 and {state} and decision is distinct from 2 and ($2 is null or function = $2)
                    and function <> all ($3) and ($4 is null or (due, id) < ($4, $5))
                order by due desc, id desc limit $6) job"
        );
        let (due, id) =
            selection.before.map(|(due, id)| (signed(due), id.to_bytes().to_vec())).unzip();
        let parameters: &Parameters<'_> = &[
            (&self.name, Type::TEXT),
            (&selection.function, Type::TEXT),
            (&selection.skipped_functions, Type::TEXT_ARRAY),
            (&due, Type::INT8),
            (&id, Type::BYTEA),
            (&signed(selection.count as u64), Type::INT8),
        ];
        let job = |row: &Row| {
            let args = (get(row, "args")?, unsigned(row, "form")?).into();
            Ok(StoredJob {
                id: id_in(row)?,
                status: status_in(row)?,
                args,
                parameters: get::<Option<_>>(row, "parameters")?.unwrap_or_default(),
            })
        };
        self.postgres.read(&text, parameters).await?.iter().map(job).collect()
    }
}
