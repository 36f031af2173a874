//! A step of a dispatcher. One statement reads the queue and another commits, while a third deletes the jobs that have
//! succeeded. Only failures and cron jobs need their rows to be read. In a backlog, several steps can share one snapshot.
//!
//! The deletion finds each job by the token of its attempt, and a failed job is written only if its `revision` is
//! unchanged. Claiming jobs without reading them was no faster, and lost the order between functions.
//!
//! Rechecks apply deferred outcomes, and a new dispatcher loads them instead of inheriting their attempts. Their jobs do
//! not count towards the queue's `limit`.

use std::collections::VecDeque;
use std::time::Duration;

use serde_json::Value;
use starlings_jobs::store::{
    AttemptId, Claim, ClaimedJob, DEAD_MAX, Ended, Head, Key, Phase, Plan, Step, Stepped, WorkerId,
};
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_tables::TableError;
use tokio::time::Instant;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::Queue;
use super::rows::{
    OPTIONS_COLUMNS, STATUS_COLUMNS, attempt_in, count_in, id_in, options_in, outcome_of, status_in,
};
use super::snapshot::{DEAD_MICROS, Share, Snapshot, array};
use crate::connection::{DURABLY, get, only};
use crate::parameters::Parameters;
use crate::store::unsigned;

/// Schema 4 has no `parameters`. That name then refers to the outer column, so the type of the result is the same.
const COMMIT: &str = "
    select job.* from (select ''::text as parameters) defaults, lateral (
    select parameters, id, attempt, token, worker, function, failures, runs, timeout_ms, form, args, key, error
    from starlings.write_step($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13) order by priority desc, due, id) job";

/// The shortest time between two rechecks of the locked jobs. An idle dispatcher polls at the same interval.
/// A job that was unlocked waits for the next recheck, so jobs that were read ahead may start first.
const RECHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The most deferred outcomes that one recheck tries to apply. The others wait for later ones.
const RETRIED_MAX: usize = 256;

/// For how many steps a dispatcher reads jobs at once while the queue has a backlog.
const STEPS_PER_SNAPSHOT: usize = 6;

/// For how long those jobs may be picked without reading the queue again.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_millis(50);

/// What a dispatcher keeps from step to step.
#[derive(Debug, Default)]
pub(super) struct Memory {
    /// The run of the server in which it has read the running jobs. A failover can bring back jobs that it has seen end.
    server_run: String,
    /// The outcomes whose jobs were locked or had just changed. The queue's row has the same ones, for the next dispatcher.
    deferred: VecDeque<Ended>,
    /// Where the locked jobs at the front of each lane end, as the JSON of `starlings.read_step`. Steps begin behind them.
    locked: Option<String>,
    /// When the locked jobs are due to be rechecked.
    recheck_at: Option<Instant>,
    /// What is left of the latest snapshot, if the next step may pick jobs from it.
    reusable_snapshot: Option<Snapshot>,
}

/// The attempts whose outcomes a commit could not apply.
type Unapplied = OrdSet<AttemptId>;

struct Commit<'a> {
    /// The commit fails unless the queue still has this head.
    before: &'a Head,
    /// The new head for no claim, for one claim, and so on, as far as they differ.
    heads: Vec<Head>,
    outcomes: Vec<Value>,
    shares: Vec<(Share<'a>, i32)>,
    deletes_dead_jobs: bool,
}

impl Memory {
    pub(super) const fn new(server_run: String, deferred: VecDeque<Ended>) -> Self {
        Self { server_run, deferred, locked: None, recheck_at: None, reusable_snapshot: None }
    }

    /// If a recheck is due, forgets which jobs were locked, and returns the deferred outcomes to try again.
    fn begin_recheck(&mut self, now: Instant) -> Option<Vec<Ended>> {
        self.recheck_at.is_none_or(|at| at <= now).then(|| {
            self.locked = None;
            self.deferred.iter().take(RETRIED_MAX).cloned().collect()
        })
    }
}

impl Queue {
    pub(super) async fn run_step(&self, step: &Step) -> Result<Stepped, TableError> {
        let began = Instant::now();
        let recheck = self.memory.lock().begin_recheck(began);
        let locked = self.memory.lock().locked.clone();
        let stepped = self.run_step_with(step, recheck.as_deref().unwrap_or_default()).await?;
        let mut memory = self.memory.lock();
        // A function's lanes are rechecked by the first step that has a free slot for it, which may be a later one.
        if recheck.is_some() || memory.locked != locked {
            // However long a recheck takes, other steps get at least as much time.
            memory.recheck_at = Some(Instant::now() + began.elapsed().max(RECHECK_INTERVAL));
        }
        Ok(stepped)
    }

    async fn run_step_with(&self, step: &Step, retried: &[Ended]) -> Result<Stepped, TableError> {
        let ended = || step.ended().iter().chain(retried);
        let (succeeded, others): (Vec<_>, Vec<_>) = ended().partition(|it| it.has_succeeded());
        let ((mut stepped, mut unapplied), not_deleted) =
            tokio::try_join!(self.record_and_claim(step, &others), self.delete_done(succeeded))?;
        let outcomes = self.outcomes(step, &not_deleted, &mut stepped).await?;
        if !outcomes.is_empty() {
            // These outcomes may reschedule a recurring job that is due at once, which the jobs read ahead do not include.
            self.memory.lock().reusable_snapshot = None;
            let commit = Commit {
                before: &stepped.head,
                heads: vec![stepped.head.clone()],
                outcomes,
                shares: Vec::new(),
                deletes_dead_jobs: !stepped.died.is_empty(),
            };
            unapplied.extend(collect(step, &self.commit(step, &commit).await?, &mut stepped)?);
        }
        let deferred = {
            let deferred = &mut self.memory.lock().deferred;
            deferred.drain(..retried.len().min(deferred.len()));
            deferred.extend(ended().filter(|it| unapplied.contains(&it.attempt)).cloned());
            let has_changed = unapplied != retried.iter().map(|it| it.attempt).collect();
            has_changed.then(|| deferred.iter().map(Ended::encode).collect::<Vec<_>>())
        };
        if let Some(deferred) = deferred {
            self.store_deferred(&stepped.head, &deferred).await?;
        }
        Ok(stepped)
    }

    async fn store_deferred(&self, head: &Head, deferred: &[Vec<u8>]) -> Result<(), TableError> {
        let text = &format!(
            "update starlings.queues set deferred = $3 where name = $1 and head = $2 returning {DURABLY}"
        );
        let parameters: &Parameters<'_> = &[
            (&self.name, Type::TEXT),
            (&head.encode(), Type::BYTEA),
            (&deferred, Type::BYTEA_ARRAY),
        ];
        let rows = self.postgres.write(text, parameters).await?;
        if rows.is_empty() { Err(TableError::Replaced) } else { Ok(()) }
    }

    /// Reads the outcomes that earlier dispatchers have deferred. They can add none once the head is replaced.
    pub(super) async fn load_deferred(&self) -> Result<VecDeque<Ended>, TableError> {
        let text = "select deferred from starlings.queues where name = $1";
        let row = only(self.postgres.read(text, &[(&self.name, Type::TEXT)]).await?)?;
        array::<&[u8]>(&row, "deferred")?.map(Ended::decode).collect()
    }

    /// Deletes the jobs of attempts that have succeeded. Returns the attempts whose jobs recur, or are locked.
    async fn delete_done<'a>(
        &self,
        mut succeeded: Vec<&'a Ended>,
    ) -> Result<Vec<&'a Ended>, TableError> {
        if succeeded.is_empty() {
            return Ok(succeeded);
        }
        let ids = id_array(succeeded.iter().map(|it| it.attempt));
        let tokens: Vec<_> = succeeded.iter().map(|it| it.attempt.token.cast_signed()).collect();
        let parameters: &Parameters<'_> = &[(&ids, Type::BYTEA_ARRAY), (&tokens, Type::INT8_ARRAY)];
        let text = &format!(
            "select id from starlings.delete_succeeded_jobs($1, $2) id where (select {DURABLY})"
        );
        let rows = self.postgres.write(text, parameters).await?;
        let left = rows.iter().map(id_in).collect::<Result<OrdSet<_>, _>>()?;
        succeeded.retain(|it| left.contains(&it.attempt.job));
        Ok(succeeded)
    }

    async fn record_and_claim(
        &self,
        step: &Step,
        ended: &[&Ended],
    ) -> Result<(Stepped, Unapplied), TableError> {
        let requeues_jobs = !ended.is_empty();
        // A step that neither picks jobs nor returns any to the queue leaves the snapshot to the next one.
        let uses_up_snapshot = step.picks_max() > 0 || requeues_jobs;
        let earlier = self.memory.lock().reusable_snapshot.take_if(|_| uses_up_snapshot);
        let earlier = earlier.filter(|snapshot| {
            step.allows_read_ahead()
                && !requeues_jobs
                && snapshot.read_at.elapsed() < SNAPSHOT_AGE_MAX
        });
        let step_count = if earlier.is_some() { STEPS_PER_SNAPSHOT } else { 1 };
        if let Some(snapshot) = earlier
            && let Some(stepped) = self.claim_from(snapshot, step).await?
        {
            return Ok((stepped, Unapplied::new()));
        }

        let snapshot = self.read_snapshot(step, step_count).await?;
        let plan = snapshot.plan(step);
        let shares = snapshot.shares(&plan);
        let claim_count = shares.iter().map(|(_, count)| count.unsigned_abs() as usize).sum();
        let mut stepped = Stepped::new(plan.head_after(0), snapshot.now);
        stepped.cancelled.clone_from(&snapshot.cancelled);

        let outcomes = self.outcomes(step, ended, &mut stepped).await?;
        let is_rate_limited = plan.head_after(1) != stepped.head;
        let commit = Commit {
            before: step.head(),
            heads: (0..=if is_rate_limited { claim_count } else { 0 })
                .map(|count| plan.head_after(count))
                .collect(),
            outcomes,
            shares,
            deletes_dead_jobs: snapshot.has_expired || !stepped.died.is_empty(),
        };
        let has_changes = commit.outcomes.len() + commit.shares.len() > 0;
        let mut unapplied = Unapplied::new();
        if has_changes || commit.deletes_dead_jobs || stepped.head != *step.head() {
            unapplied = collect(step, &self.commit(step, &commit).await?, &mut stepped)?;
            stepped.head = plan.head_after(stepped.claims.len());
        }
        // The snapshot lacks the jobs that this step has returned to the queue, and they may be the next ones due.
        if !requeues_jobs {
            self.keep_rest_of(snapshot, step, &plan, &stepped);
        }
        Ok((stepped, unapplied))
    }

    /// Claims jobs that an earlier step has read. Returns `None` if the step needs a new snapshot, and nothing has changed.
    async fn claim_from(
        &self,
        snapshot: Snapshot,
        step: &Step,
    ) -> Result<Option<Stepped>, TableError> {
        let plan = snapshot.covers(step).then(|| snapshot.plan(step));
        let Some(plan) = plan.filter(|it| it.picks.len() == step.picks_max()) else {
            return Ok(None);
        };
        let commit = Commit {
            before: step.head(),
            heads: vec![step.head().clone()],
            outcomes: Vec::new(),
            shares: snapshot.shares(&plan),
            deletes_dead_jobs: false,
        };
        let mut stepped = Stepped::new(step.head().clone(), snapshot.now);
        collect(step, &self.commit(step, &commit).await?, &mut stepped)?;
        self.keep_rest_of(snapshot, step, &plan, &stepped);
        Ok((!stepped.claims.is_empty()).then_some(stepped))
    }

    /// Keeps the rest of a snapshot for the next step, if the queue has a backlog and the snapshot has proved accurate.
    fn keep_rest_of(&self, snapshot: Snapshot, step: &Step, plan: &Plan, stepped: &Stepped) {
        if step.allows_read_ahead() && plan.picks.len() == step.picks_max() {
            self.memory.lock().reusable_snapshot = snapshot.without_claimed(plan, &stepped.claims);
        }
    }

    /// Reads the queue, with enough jobs for this many steps like the given one.
    async fn read_snapshot(&self, step: &Step, step_count: usize) -> Result<Snapshot, TableError> {
        let wanted = step.wanted().into_iter().map(|(name, it)| (name, it * step_count)).collect();
        let locked = self.memory.lock().locked.clone();
        let snapshot = Snapshot::read(self, wanted, locked.as_deref()).await?;
        let mut memory = self.memory.lock();
        if snapshot.head.as_ref() != Some(step.head()) || snapshot.server_run != memory.server_run {
            return Err(TableError::Replaced);
        }
        memory.locked = snapshot.locked.clone().or(locked);
        Ok(snapshot)
    }

    /// Reads the jobs of these attempts, and returns their new statuses.
    async fn outcomes(
        &self,
        step: &Step,
        ended: &[&Ended],
        stepped: &mut Stepped,
    ) -> Result<Vec<Value>, TableError> {
        if ended.is_empty() {
            return Ok(Vec::new());
        }
        let rows = self.postgres.read(
            &format!("select {STATUS_COLUMNS}, {OPTIONS_COLUMNS}, has_key, revision from starlings.jobs where id = any ($1)"),
            &[(&id_array(ended.iter().map(|it| it.attempt)), Type::BYTEA_ARRAY)],
        ).await?;
        let by_attempt: OrdMap<_, _> = ended.iter().map(|it| (it.attempt, *it)).collect();
        let mut outcomes = Vec::new();
        for row in &rows {
            let (job, before, options) = (id_in(row)?, status_in(row)?, options_in(row)?);
            let Some(ended) = before.running_attempt(job).and_then(|it| by_attempt.get(&it)) else {
                continue;
            };
            let is_replaced = options.key.is_some() && !get::<bool>(row, "has_key")?;
            let after = step.status_after(ended, stepped.now, &before, &options, is_replaced);
            outcomes.push(outcome_of(job, get(row, "revision")?, after.as_ref()));
            stepped
                .died
                .extend(after.filter(|it| it.phase == Phase::Dead).map(|it| (job, it.function)));
        }
        Ok(outcomes)
    }

    async fn commit(&self, step: &Step, commit: &Commit<'_>) -> Result<Vec<Row>, TableError> {
        let Commit { before, heads, outcomes, shares, deletes_dead_jobs } = commit;
        let (first_dues, first_ids): (Vec<_>, Vec<_>) = shares
            .iter()
            .map(|(share, _)| (share.first.due.cast_signed(), share.first.job.to_bytes().to_vec()))
            .unzip();
        self.postgres
            .write(
                &format!("{COMMIT} where (select {DURABLY})"),
                &[
                    (&self.name, Type::TEXT),
                    (&before.encode(), Type::BYTEA),
                    (&heads.iter().map(Head::encode).collect::<Vec<_>>(), Type::BYTEA_ARRAY),
                    (&Value::from(outcomes.clone()).to_string(), Type::TEXT),
                    (
                        &shares.iter().map(|(share, _)| share.function).collect::<Vec<_>>(),
                        Type::TEXT_ARRAY,
                    ),
                    (
                        &shares.iter().map(|(share, _)| share.priority).collect::<Vec<_>>(),
                        Type::INT2_ARRAY,
                    ),
                    (
                        &shares.iter().map(|(share, _)| share.worker.encode()).collect::<Vec<_>>(),
                        Type::BYTEA_ARRAY,
                    ),
                    (&shares.iter().map(|(_, count)| count).collect::<Vec<_>>(), Type::INT4_ARRAY),
                    (&step.token().cast_signed(), Type::INT8),
                    (&deletes_dead_jobs.then_some(DEAD_MAX as i32), Type::INT4),
                    (&DEAD_MICROS, Type::INT8),
                    (&first_dues, Type::INT8_ARRAY),
                    (&first_ids, Type::BYTEA_ARRAY),
                ],
            )
            .await
    }
}

/// Adds the claims among the rows that a commit has returned to `stepped`, and returns the other attempts.
fn collect(step: &Step, rows: &[Row], stepped: &mut Stepped) -> Result<Unapplied, TableError> {
    let mut unapplied = Unapplied::new();
    for row in rows {
        let attempt = attempt_in(row)?;
        if attempt.token == step.token() {
            let claimed = ClaimedJob {
                attempt,
                worker: WorkerId::decode(get(row, "worker")?)?,
                function: get(row, "function")?,
                failures: count_in(row, "failures")?,
                runs: count_in(row, "runs")?,
                timeout_ms: unsigned(row, "timeout_ms")?,
                args: (get(row, "args")?, unsigned(row, "form")?).into(),
            };
            let key = get::<Option<&[u8]>>(row, "key")?.map(Key::decode).transpose()?;
            let error = get::<Option<&[u8]>>(row, "error")?.map(String::from_utf8_lossy);
            let parameters = get::<Option<&str>>(row, "parameters")?.unwrap_or_default();
            stepped
                .claims
                .push(Claim::from(claimed).with(key, error.as_deref()).with_parameters(parameters));
        } else {
            unapplied.insert(attempt);
            stepped.died.retain(|(dead, _)| *dead != attempt.job);
        }
    }
    Ok(unapplied)
}

fn id_array(attempts: impl Iterator<Item = AttemptId>) -> Vec<Vec<u8>> {
    attempts.map(|attempt| attempt.job.to_bytes().to_vec()).collect()
}
