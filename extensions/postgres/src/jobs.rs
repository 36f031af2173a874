//! Jobs and reminders.
//!
//! | file | holds |
//! |---|---|
//! | `snapshot` | what a step reads of the queue |
//! | `listing` | the pages of a list of jobs |
//! | `rows` | jobs as rows, and changes as JSON |
//! | `step` | the step of a dispatcher |

mod listing;
mod rows;
mod snapshot;
mod step;

use std::borrow::Borrow;
use std::sync::Arc;

use parking_lot::Mutex;
use starlings_jobs::store::{
    ATTEMPTED_ARGS_BYTES, Answer, AttemptId, Attempted, Change, Changed, Head, Inheritance,
    Inherited, JobStore, Key, OnKeyTaken, Options, QueueStore, QueueSummary, Selection, Status,
    Step, Stepped, StoredJob, Takeover, Target, WorkerId,
};
use starlings_jobs::{Cancel, Job, JobError, JobId, NewJob};
use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::internal::services::RetryPolicy;
use starlings_tables::store::DatabaseError;
use starlings_tables::{TableError, Tx};
use tokio::time::{Instant, sleep};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::connection::{DURABLY, Failure, TIMEOUT, get, only};
use crate::parameters::Parameters;
use crate::store::{JobChange, unsigned};
use crate::{Postgres, Sql};
use rows::{OPTIONS_COLUMNS, STATUS_COLUMNS, attempt_in, id_in, json_of, options_in, status_in};
use step::Memory;

/// The SQLSTATE of a dispatcher's statement if the queue has another dispatcher.
const REPLACED: &str = "SL003";

const SUMMARIES: &str = "
    select coalesce(name, queue) as name, head, coalesce(is_paused, false) as is_paused, earliest_due, earliest_function,
        coalesce(waiting, 0) as waiting, coalesce(running, 0) as running, coalesce(dead, 0) as dead
    from starlings.queues full join (
        select queue, min(due) filter (where state = 0) as earliest_due,
            (array_agg(function order by due) filter (where state = 0))[1] as earliest_function,
            (sum(count) filter (where state = 0))::bigint as waiting, (sum(count) filter (where state = 1))::bigint as running,
            (sum(count) filter (where state = 2))::bigint as dead
        from (select queue, function, state, min(due) as due, count(*) from starlings.jobs group by 1, 2, 3) by_function
        group by queue
    ) counts on queue = name
    order by 1 limit 256";

/// Like a step, it locks the queue's row against a takeover, and waits for no job's row. It takes no key, because that
/// could wait for a transaction of the program.
const RESUME: &str = "
    update starlings.jobs job set state = 1, worker = $3, error = null, revision = revision + 1
    where exists (select from starlings.queues where name = $1 and head = $2 for share) and id = (
        select id from starlings.jobs where id = $4 and queue = $1 and worker is null and array[attempt, coalesce(token, 0), due] = $5
        for update skip locked)";

#[derive(Debug)]
struct Queue {
    postgres: Postgres,
    name: String,
    memory: Mutex<Memory>,
}

impl Postgres {
    /// The SQLSTATE with which the statement of [`finish`](Self::finish) fails.
    pub const JOB_STALE: &str = "SL002";

    /// Returns a statement that adds a job or a reminder if its transaction commits. Its result is the job's id, as text.
    ///
    /// The job can start within 200 ms of the commit. Uniqueness is checked when the statement runs: if a job already
    /// has the key, none is added, and that job may finish without seeing the transaction's writes. Use `replace` if it
    /// must see them.
    ///
    /// A job that the transaction has replaced, cancelled or finished stays locked until the transaction ends, so keep
    /// it short:
    ///
    /// - Later jobs can overtake the locked job. If its attempt ends, the worker's slot is freed, but it shows as
    ///   running.
    /// - Other calls for the same key wait, and fail with `NoQuorum` after about 5 s. Hundreds of waiting `unique`
    ///   calls delay changes to other queues by seconds.
    /// - The dispatcher rechecks locked jobs up to five times a second, which can cost the queue half of its
    ///   throughput. A recheck reads every locked job that is due before the first free one, so its time grows with their
    ///   number. If one recheck takes more than 5 s, the queue stalls until the transaction ends.
    ///
    /// # Errors
    /// Those of [`NewJob`], and `OtherStore` if the job's node keeps its jobs in the tables.
    #[doc(alias("outbox", "transactional enqueue"))]
    pub fn enqueue(&self, job: impl Borrow<NewJob>) -> Result<Sql, JobError> {
        job.borrow().to_change().map(|(queue, change)| statement(queue, &change))
    }

    /// Returns a statement that cancels a job or a reminder if its transaction commits. Its result is `done` or `nothing`.
    ///
    /// # Errors
    /// Those of [`Cancel`].
    pub fn cancel(&self, cancel: impl Borrow<Cancel>) -> Result<Sql, JobError> {
        cancel.borrow().to_change().map(|(queue, change)| statement(queue, &change))
    }

    /// Returns a statement that marks the running job as done if its transaction commits. Only one such transaction commits for
    /// each job, so its other writes happen exactly once.
    ///
    /// If the job is already finished, was cancelled, or was given to another worker, the statement fails with the SQLSTATE
    /// [`JOB_STALE`](Self::JOB_STALE), which aborts the transaction.
    ///
    /// After this statement, the server ends the transaction if it is idle for longer than the job's timeout.
    #[doc(alias = "exactly once")]
    pub fn finish(&self, job: &Job) -> Sql {
        statement(job.queue(), &job.to_change())
    }
}

fn statement(queue: &str, change: &Change) -> Sql {
    // The condition is `DURABLY`, which a static text cannot include.
    let text = "select starlings.change_queue($1) where case current_setting('synchronous_commit') \
        when 'off' then set_config('synchronous_commit', 'on', true) = 'on' else true end";
    Sql { text, argument: json_of(queue, change) }
}

impl JobStore for Postgres {
    fn queue(&self, name: &str) -> Arc<dyn QueueStore> {
        Arc::new(Queue { postgres: self.clone(), name: name.to_owned(), memory: Mutex::default() })
    }

    fn summaries(&self, dead_count: usize) -> Answer<'_, Vec<QueueSummary>> {
        Box::pin(async move {
            let mut summaries = Vec::new();
            for row in self.read(SUMMARIES, &[]).await? {
                let name: String = get(&row, "name")?;
                let dead = unsigned(&row, "dead")?;
                let dead_jobs = if dead == 0 || dead_count == 0 {
                    Vec::new()
                } else {
                    self.queue(&name).dead_jobs(dead_count).await?
                };
                summaries.push(QueueSummary {
                    name,
                    waiting: unsigned(&row, "waiting")?,
                    running: unsigned(&row, "running")?,
                    dead,
                    earliest_due: get::<Option<i64>>(&row, "earliest_due")?.map(i64::cast_unsigned),
                    earliest_function: get(&row, "earliest_function")?,
                    is_paused: get(&row, "is_paused")?,
                    head: head_in(&row)?,
                    dead_jobs,
                });
            }
            Ok(summaries)
        })
    }
}

impl Postgres {
    async fn read(&self, text: &str, parameters: &Parameters<'_>) -> Result<Vec<Row>, TableError> {
        let rows = self.inner.pool.query(text, parameters).await;
        rows.map_err(|failure| DatabaseError::from(failure).into_read_error())
    }

    async fn write(&self, text: &str, parameters: &Parameters<'_>) -> Result<Vec<Row>, TableError> {
        self.inner.pool.query(text, parameters).await.map_err(error_of_write)
    }
}

/// Repeats a request of the program while the database is unavailable, as the node repeats a save. Dispatchers have their own loop.
async fn insist<T, F: Future<Output = Result<T, TableError>>>(
    request: impl Fn() -> F,
) -> Result<T, TableError> {
    let began = Instant::now();
    let mut pauses = RetryPolicy::TRANSIENT.pauses();
    loop {
        match request().await {
            Err(TableError::NoQuorum(_)) if began.elapsed() < TIMEOUT => {}
            outcome => return outcome,
        }
        sleep(pauses.next_pause()).await;
    }
}

fn error_of_write(failure: Failure) -> TableError {
    if failure.has_code(REPLACED) {
        TableError::Replaced
    } else if failure.has_code(Postgres::JOB_STALE) {
        JobError::Stale.into()
    } else {
        DatabaseError::from(failure).into()
    }
}

fn head_in(row: &Row) -> Result<Option<Head>, TableError> {
    get::<Option<&[u8]>>(row, "head")?.map(Head::decode).transpose()
}

impl Queue {
    fn attach(&self, tx: &mut Tx<'_>, json: String) -> Result<(), TableError> {
        // Arguments are written in hexadecimal.
        let bytes = json.len() / 2;
        tx.attach(Box::new(JobChange { postgres: self.postgres.clone(), json }), bytes)
    }

    /// Reads the status of a job, if its row meets a condition in SQL.
    async fn status_if(&self, id: JobId, condition: &str) -> Result<Option<Status>, TableError> {
        let text = format!(
            "select {STATUS_COLUMNS} from starlings.jobs where id = $1 and queue = $2 and ({condition})"
        );
        let id = id.to_bytes().to_vec();
        let parameters: &Parameters<'_> = &[(&id, Type::BYTEA), (&self.name, Type::TEXT)];
        let rows = insist(|| self.postgres.read(&text, parameters)).await?;
        rows.first().map(status_in).transpose()
    }

    /// The queue and the key, if a change locks the job that has a key.
    fn locked_key(&self, change: &Change) -> Option<Vec<u8>> {
        let key = match change {
            Change::Add(addition) => addition
                .spec
                .options
                .key
                .as_ref()
                .filter(|_| addition.on_key_taken == OnKeyTaken::Replace),
            Change::Cancel(Target::Key(key)) => Some(key),
            Change::Cancel(Target::Id(_))
            | Change::Retry(..)
            | Change::Finish(_)
            | Change::SetPaused(_) => None,
        };
        key.map(|key| [&key.encode(), self.name.as_bytes()].concat())
    }
}

impl QueueStore for Queue {
    fn change<'a>(&'a self, change: &'a Change) -> Answer<'a, Changed> {
        Box::pin(async move {
            let json = json_of(&self.name, change);
            let text = format!("select starlings.change_queue_before($1, $2) as result, {DURABLY}");
            let (pool, parameters): (_, &Parameters<'_>) =
                (&self.postgres.inner.pool, &[(&json, Type::TEXT)]);
            let send = || async {
                pool.change(&text, parameters, self.locked_key(change))
                    .await
                    .map_err(error_of_write)
            };
            let rows = insist(send).await?;
            Ok(match get(&only(rows)?, "result")? {
                "done" => Changed::Done,
                other => other.parse().map_or(Changed::Nothing, Changed::Added),
            })
        })
    }

    fn change_within(&self, tx: &mut Tx<'_>, change: &Change) -> Result<Changed, TableError> {
        self.attach(tx, json_of(&self.name, change)).map(|()| change.expected())
    }

    fn cancel_reminders_within(
        &self,
        tx: &mut Tx<'_>,
        kind: &str,
        key: &str,
    ) -> Result<(), TableError> {
        self.attach(tx, rows::reminders_cancellation(&self.name, kind, key))
    }

    fn job(&self, id: JobId) -> Answer<'_, Option<Status>> {
        Box::pin(self.status_if(id, "true"))
    }

    fn job_unless_replaced(&self, id: JobId) -> Option<Answer<'_, Option<Status>>> {
        Some(Box::pin(self.status_if(id, "has_key or key is null")))
    }

    fn dead_jobs(&self, count: usize) -> Answer<'_, Vec<(JobId, Status)>> {
        Box::pin(async move {
            let rows = self.postgres.read(
                &format!("select {STATUS_COLUMNS} from starlings.jobs where queue = $1 and state = 2 order by due desc limit $2"),
                &[(&self.name, Type::TEXT), (&i64::try_from(count).unwrap_or(i64::MAX), Type::INT8)],
            ).await?;
            rows.iter().map(|row| Ok((id_in(row)?, status_in(row)?))).collect()
        })
    }

    fn jobs<'a>(&'a self, selection: &'a Selection) -> Answer<'a, Vec<StoredJob>> {
        Box::pin(insist(|| self.list(selection)))
    }

    fn head(&self) -> Answer<'_, Option<Head>> {
        Box::pin(async move {
            let text = "select head from starlings.queues where name = $1";
            let rows = self.postgres.read(text, &[(&self.name, Type::TEXT)]).await?;
            rows.first().map_or(Ok(None), head_in)
        })
    }

    fn probe_dispatcher(&self) -> Answer<'_, u64> {
        Box::pin(async move {
            let rows = self
                .postgres
                .write(
                    "update starlings.queues set requests = requests + 1 where name = $1 returning requests",
                    &[(&self.name, Type::TEXT)],
                )
                .await?;
            Ok(unsigned(&only(rows)?, "requests")?)
        })
    }

    fn take_over<'a>(&'a self, takeover: &'a Takeover) -> Answer<'a, Option<Inheritance>> {
        Box::pin(async move {
            let run = only(self.postgres.read("select starlings.server_run()", &[]).await?)?;
            let before = self.head().await?;
            let Some(head) = takeover.head_after(before.as_ref()) else { return Ok(None) };
            let taken = self
                .postgres
                .write(
                    &format!(
                        "select count(*), {DURABLY} from starlings.take_queue_over($1, $2, $3)"
                    ),
                    &[
                        (&self.name, Type::TEXT),
                        (&before.as_ref().map(Head::encode), Type::BYTEA),
                        (&head.encode(), Type::BYTEA),
                    ],
                )
                .await;
            if matches!(taken, Err(TableError::Replaced)) {
                return Ok(None);
            }
            taken?;
            // Under `repeatable read`, the takeover's own snapshot lacks the claims that it has waited for.
            let rows = self.postgres.read(
                "select id, attempt, token, worker, timeout_ms from starlings.jobs where queue = $1 and state = 1",
                &[(&self.name, Type::TEXT)],
            ).await?;
            let inherited = |row: &Row| {
                Ok(Inherited {
                    attempt: attempt_in(row)?,
                    worker: WorkerId::decode(get(row, "worker")?)?,
                    timeout_ms: unsigned(row, "timeout_ms")?,
                })
            };
            let mut attempts =
                rows.iter().map(inherited).collect::<Result<Vec<_>, TableError>>()?;
            let deferred = self.load_deferred().await?;
            let ended: OrdSet<_> = deferred.iter().map(|it| it.attempt).collect();
            attempts.retain(|it| !ended.contains(&it.attempt));
            *self.memory.lock() = Memory::new(get(&run, "server_run")?, deferred);
            Ok(Some(Inheritance { head, attempts }))
        })
    }

    fn attempted_jobs(&self) -> Answer<'_, Option<Vec<Attempted>>> {
        Box::pin(async move {
            let text = format!(
                "select {STATUS_COLUMNS}, form, substring(args for {ATTEMPTED_ARGS_BYTES}) as args from starlings.jobs
                where queue = $1 and (state = 1 or state = 0 and error is not null)"
            );
            let rows = self.postgres.read(&text, &[(&self.name, Type::TEXT)]).await?;
            let attempted = |row: &Row| {
                let args = (get(row, "args")?, unsigned(row, "form")?);
                Ok((id_in(row)?, status_in(row)?, args.into()))
            };
            rows.iter().map(attempted).collect::<Result<_, _>>().map(Some)
        })
    }

    fn running_keys(&self) -> Option<Answer<'_, Vec<(AttemptId, Key)>>> {
        Some(Box::pin(async move {
            let text = "select id, attempt, token, key from starlings.jobs where queue = $1 and state = 1 and key is not null";
            let rows = self.postgres.read(text, &[(&self.name, Type::TEXT)]).await?;
            rows.iter().map(|row| Ok((attempt_in(row)?, Key::decode(get(row, "key")?)?))).collect()
        }))
    }

    fn resume<'a>(
        &'a self,
        head: &'a Head,
        job: JobId,
        lost: &'a Status,
        worker: &'a WorkerId,
    ) -> Answer<'a, Option<Options>> {
        Box::pin(async move {
            let numbers =
                [lost.attempt.into(), lost.token, lost.due].map(u64::cast_signed).to_vec();
            let parameters: &Parameters<'_> = &[
                (&self.name, Type::TEXT),
                (&head.encode(), Type::BYTEA),
                (&worker.encode(), Type::BYTEA),
                (&job.to_bytes().to_vec(), Type::BYTEA),
                (&numbers, Type::INT8_ARRAY),
            ];
            let text = format!("{RESUME} returning {OPTIONS_COLUMNS}, {DURABLY}");
            self.postgres.write(&text, parameters).await?.first().map(options_in).transpose()
        })
    }

    fn step<'a>(&'a self, step: &'a Step) -> Answer<'a, Stepped> {
        Box::pin(self.run_step(step))
    }
}
