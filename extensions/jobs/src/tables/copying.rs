//! The move of jobs and reminders from the tables to a database, and the check that no reminder was left behind.
//!
//! A queue has a head in a database only once a dispatcher has run there. From then on, its rows in the tables are obsolete.

use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{BoxFuture, Node};
use starlings_tables::internal::jobs::{
    Item as _, ReservedSnapshot, Row, Span, TablesForJobs as _,
};
use starlings_tables::store::Store;
use starlings_tables::{TableError, Tables, Tx};

use super::planning::queue_names;
use super::{FORMAT, QueueRows, decode, missing_spec, peek};
use crate::builder::is_in_database;
use crate::error::JobError;
use crate::proto::id::JobId;
use crate::proto::lifecycle::{Decision, Phase, Status};
use crate::proto::{micros, postponement::Postponement};
use crate::reminders::{Reminders, ordering::place_of};
use crate::store::{Addition, Change, JobStore, OnKeyTaken, QueueStore, Target, encode};

/// How many of the latest reminders are searched for one that is waiting.
const SEARCHED_MAX: usize = 1024;

/// Adds methods to [`Tables`] that copy jobs and reminders into a database.
///
/// Call them on a node with a replica, while no node runs a queue or an actor that saves state. The tables keep their rows,
/// and a copy that has failed or was killed can be repeated.
///
/// Jobs keep their ids, keys and due times, and paused queues stay paused. A job that was running is run again. Dead jobs
/// are not copied, and a database may count the attempts, failures and cron runs of a job from zero.
#[doc(alias("migrate", "export"))]
pub trait CopyJobs {
    /// Copies saved states, kept keys, jobs and reminders. Returns how many states and jobs it has copied.
    ///
    /// # Errors
    /// Those of [`Tables::copy_states_only_to`] and [`CopyJobs::copy_jobs_to`].
    fn copy_all_to(&self, store: impl Store + JobStore) -> BoxFuture<'_, Result<u64, TableError>>;

    /// Copies only jobs and reminders, for a program that keeps its saved state in another store. Returns how many it has copied.
    ///
    /// # Errors
    /// `WrongStore` names a queue that has already run in the database, or has jobs there that the tables do not have, as after
    /// a rehearsal. Nothing was copied then. After any other error, such as a job that is added meanwhile, some may have been copied.
    fn copy_jobs_to(&self, store: impl JobStore) -> BoxFuture<'_, Result<u64, TableError>>;
}

impl CopyJobs for Tables {
    fn copy_all_to(&self, store: impl Store + JobStore) -> BoxFuture<'_, Result<u64, TableError>> {
        Box::pin(async move {
            let snapshot = check_target(self, &store).await?;
            self.copy_states_with(&store, copy_queues(self, &snapshot, &store)).await
        })
    }

    fn copy_jobs_to(&self, store: impl JobStore) -> BoxFuture<'_, Result<u64, TableError>> {
        Box::pin(async move { copy_queues(self, &check_target(self, &store).await?, &store).await })
    }
}

/// Fails with `WrongStore` if the queue is new in the node's database, and the copy is incomplete or outdated, or the queue is
/// that of the reminders and lacks the latest reminder of the tables. A copy adds that reminder last.
pub(crate) async fn check_queue_moved(
    node: &Node,
    queue: &str,
    store: &dyn QueueStore,
) -> Result<(), TableError> {
    if !is_in_database(node) || store.head().await?.is_some() {
        return Ok(());
    }
    let tables = Tables::of(node);
    tables.check_copy().await?;
    if queue != Reminders::QUEUE || !tables.are_configured() {
        return Ok(());
    }
    let rows = QueueRows::new(queue);
    let Some(id) = tables.transaction(|tx| rows.latest_waiting(tx)).await? else {
        return Ok(());
    };
    // Another node may have begun to deliver the reminders meanwhile.
    if store.job(id).await?.is_some() || store.head().await?.is_some() {
        return Ok(());
    }
    Err(TableError::WrongStore(format!(
        "the tables have reminders that the database lacks, such as the job {id}: copy them with `copy_jobs_to` of `starlings_jobs::CopyJobs`, or set STARLINGS_COPY_TO for the runner"
    )))
}

/// Fails unless each queue of the tables has only jobs of the tables in the database, none of which may have run there.
async fn check_target(from: &Tables, store: &dyn JobStore) -> Result<ReservedSnapshot, TableError> {
    let snapshot = from.fresh_reserved_snapshot().await?;
    let names = queue_names(&snapshot);
    for summary in store.summaries(0).await?.iter().filter(|it| names.contains(&it.name)) {
        let (rows, target) = (QueueRows::new(&summary.name), store.queue(&summary.name));
        let (mut copied, mut is_in_use) = (0, false);
        for row in snapshot.within(&rows.statuses, Span::default()) {
            if let Some(job) = rows.addition_for(&snapshot, &row)? {
                copied += u64::from(target.job(job.id).await?.is_some());
                is_in_use = summary.head.is_some();
            }
        }
        if is_in_use || summary.waiting + summary.running > copied {
            return Err(TableError::WrongStore(format!(
                "the queue {:?} has run in the database, or has other jobs there than in the tables: nothing was copied; unless the move is already complete, copy into an empty database",
                summary.name
            )));
        }
    }
    Ok(snapshot)
}

async fn copy_queues(
    from: &Tables,
    snapshot: &ReservedSnapshot,
    store: &dyn JobStore,
) -> Result<u64, TableError> {
    let (mut count, now) = (0, micros(from.node().platform().wall_clock()));
    for name in queue_names(snapshot) {
        let (rows, target) = (QueueRows::new(&name), store.queue(&name));
        let format = peek(&rows.queues, snapshot, name.as_bytes()).unwrap_or(FORMAT);
        if format > FORMAT {
            return Err(JobError::NewerFormat(format).into());
        }
        target.change(&Change::SetPaused(rows.peek_controls(snapshot).is_paused)).await?;
        for row in snapshot.within(&rows.statuses, Span::default()) {
            let Some(mut job) = rows.addition_for(snapshot, &row)? else { continue };
            // No dispatcher in the database would wake a reminder that waits in a line.
            if name == Reminders::QUEUE
                && job.status.postponement().is_some_and(Postponement::keeps_place)
                && let Some(place) = place_of(&job.spec.args, job.status.failures, now)
            {
                job.status.due = place.due;
            }
            // Since an earlier copy, a cron job may have run or been declared again.
            let is_copied = target.job(job.id).await?.is_some();
            if is_copied {
                target.change(&Change::Cancel(Target::Id(job.id))).await?;
            }
            target.change(&Change::Add(Box::new(job))).await?;
            count += u64::from(!is_copied);
        }
    }
    let ids = |of: &ReservedSnapshot| -> Vec<_> {
        let rows = |name: &String| of.within(&QueueRows::new(name).statuses, Span::default());
        queue_names(of).iter().flat_map(rows).map(|row| JobId::at_end_of(row.key())).collect()
    };
    if ids(&from.fresh_reserved_snapshot().await?) != ids(snapshot) {
        let why = "a job was added or has ended during the copy: stop the queues and whatever adds jobs, and repeat the copy";
        return Err(TableError::WrongStore(why.to_owned()));
    }
    Ok(count)
}

impl QueueRows {
    /// The latest waiting job that a copy includes.
    fn latest_waiting(&self, tx: &mut Tx<'_>) -> Result<Option<JobId>, TableError> {
        for row in self.statuses.last(tx, SEARCHED_MAX)? {
            let is_waiting =
                decode(&row).is_ok_and(|status: Status| status.phase == Phase::Waiting);
            if is_waiting
                && let Some(id) = JobId::at_end_of(row.key())
                && !self.has_lost_key(tx, id)?
            {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// The job with this row in `statuses` as a new job, or `None` if it will not run again.
    fn addition_for(
        &self,
        snapshot: &ReservedSnapshot,
        row: &Row,
    ) -> Result<Option<Addition>, TableError> {
        let Some(id) = JobId::at_end_of(row.key()) else { return Ok(None) };
        let status: Status = decode(row)?;
        let super::SpecRow { spec, parameters } =
            decode(snapshot.get(&self.specs, row.key()).ok_or_else(|| missing_spec(id))?)?;
        let has_key = spec.options.key.as_ref().is_none_or(|key| {
            snapshot.get(&self.keys, &encode(key)).is_some_and(|it| it.value() == row.key())
        });
        let due = match (&status.phase, &spec.options.schedule) {
            (Phase::Waiting | Phase::Running { decision: None, .. }, _) if has_key => {
                Some(status.due)
            }
            (Phase::Running { decision: Some(Decision::Finished), .. }, Some(schedule))
                if has_key =>
            {
                schedule.next_after(status.due).ok()
            }
            (Phase::Waiting | Phase::Running { .. } | Phase::Dead, _) => None,
        };
        Ok(due.map(|due| {
            let is_delayed = status.is_delayed || due != status.due;
            let status = Status { phase: Phase::Waiting, due, is_delayed, ..status };
            Addition {
                id,
                created_at: due,
                spec,
                parameters,
                status,
                on_key_taken: OnKeyTaken::KeepOther,
            }
        }))
    }
}
