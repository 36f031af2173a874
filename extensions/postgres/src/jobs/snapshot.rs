//! What a step reads of a queue with one statement: the server's clock, the controls, and the first due jobs.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::time::Duration;

use starlings_jobs::JobId;
use starlings_jobs::store::{Claim, Controls, DEAD_TIME, Head, Pick, Plan, Ready, Step, WorkerId};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_tables::TableError;
use tokio::time::Instant;
use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, Type};

use super::rows::{id_of, number_of, priority_of};
use super::{Queue, head_in};
use crate::connection::{get, only};
use crate::parameters::Parameters;
use crate::store::unsigned;

pub(super) const DEAD_MICROS: i64 = DEAD_TIME.as_micros() as i64;

#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) head: Option<Head>,
    pub(super) server_run: String,
    /// The time on the server's clock.
    pub(super) now: Duration,
    pub(super) read_at: Instant,
    controls: Controls,
    pub(super) has_expired: bool,
    pub(super) cancelled: Vec<JobId>,
    /// Where the locked jobs at the front of each lane end, if that has changed.
    pub(super) locked: Option<String>,
    by_function: OrdMap<String, DueJobs>,
}

/// The first due jobs of one function.
#[derive(Debug)]
struct DueJobs {
    /// How many jobs were asked for, less those that have been claimed.
    covered_count: usize,
    /// In the order in which they start.
    jobs: Vec<DueJob>,
}

#[derive(Debug)]
struct DueJob {
    ready: Ready,
    bytes: usize,
}

/// The jobs that one worker gets of one function and priority.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Share<'a> {
    pub(super) function: &'a str,
    pub(super) priority: i16,
    pub(super) worker: &'a WorkerId,
    /// The first job of this function and priority that is not locked.
    pub(super) first: Ready,
}

impl Snapshot {
    /// Reads up to the wanted number of due jobs for each function and priority.
    pub(super) async fn read(
        queue: &Queue,
        wanted: OrdMap<&str, usize>,
        locked: Option<&str>,
    ) -> Result<Self, TableError> {
        let functions: Vec<_> = wanted.keys().collect();
        let counts: Vec<_> =
            wanted.values().map(|count| i32::try_from(*count).unwrap_or(i32::MAX)).collect();
        let text = "select * from starlings.read_step($1, $2, $3, $4, $5)";
        let parameters: &Parameters<'_> = &[
            (&queue.name, Type::TEXT),
            (&functions, Type::TEXT_ARRAY),
            (&counts, Type::INT4_ARRAY),
            (&DEAD_MICROS, Type::INT8),
            (&locked.unwrap_or("{}"), Type::TEXT),
        ];
        let row = only(queue.postgres.read(text, parameters).await?)?;
        let by_function = wanted.into_iter().zip(due_jobs_in(&row, counts.len())?);
        Ok(Self {
            head: head_in(&row)?,
            server_run: get(&row, "server_run")?,
            now: Duration::from_micros(unsigned(&row, "clock")?),
            read_at: Instant::now(),
            controls: Controls {
                is_paused: get(&row, "is_paused")?,
                is_full: false,
                requests: unsigned(&row, "requests")?,
                spans_partitions: true,
            },
            has_expired: get(&row, "has_expired")?,
            cancelled: array(&row, "cancelled")?.map(id_of).collect::<Result<_, _>>()?,
            locked: get(&row, "locked")?,
            by_function: by_function
                .map(|((function, count), jobs)| {
                    (function.to_owned(), DueJobs { covered_count: count, jobs })
                })
                .collect(),
        })
    }

    /// Removes the jobs that a step has claimed. Returns `None` if they are not the picked ones, since the queue has then changed.
    pub(super) fn without_claimed(mut self, plan: &Plan, claims: &[Claim]) -> Option<Self> {
        let claimed: HashSet<_> = claims.iter().map(Claim::job).collect();
        if !plan.picks.iter().all(|pick| claimed.contains(&pick.job)) {
            return None;
        }
        for DueJobs { covered_count, jobs } in self.by_function.values_mut() {
            let len = jobs.len();
            jobs.retain(|job| !claimed.contains(&job.ready.job));
            *covered_count = covered_count.saturating_sub(len - jobs.len());
        }
        Some(self)
    }

    /// Whether enough jobs were read for this step. Otherwise a job that was not read could be due before a picked one.
    pub(super) fn covers(&self, step: &Step) -> bool {
        let count_of = |function| self.by_function.get(function).map_or(0, |it| it.covered_count);
        step.wanted().into_iter().all(|(function, count)| count <= count_of(function))
    }

    pub(super) fn plan(&self, step: &Step) -> Plan {
        step.plan(self.now, self.controls, |function| {
            let jobs = self.by_function.get(function).into_iter().flat_map(|it| &it.jobs);
            vec![Box::new(jobs.map(|job| job.ready))]
        })
    }

    /// The commit claims a number of jobs instead of particular ones, so it can pass over rows that are locked.
    pub(super) fn shares<'a>(&'a self, plan: &'a Plan) -> Vec<(Share<'a>, i32)> {
        let mut by_id = HashMap::new();
        for (function, DueJobs { jobs, .. }) in &self.by_function {
            let candidates = jobs.iter().take(plan.picks.len());
            by_id.extend(candidates.map(|job| (job.ready.job, (function.as_str(), job))));
        }
        let mut shares = OrdMap::new();
        let mut firsts = OrdMap::new();
        let mut bytes = 0;
        for Pick { job, worker } in &plan.picks {
            if let Some(&(function, job)) = by_id.get(job).filter(|_| bytes < Plan::ARGUMENT_BYTES)
            {
                bytes += job.bytes;
                let priority = number_of(job.ready.priority.0);
                // The jobs of a lane are picked in order.
                let first = *firsts.entry((function, priority)).or_insert(job.ready);
                *shares.entry(Share { function, priority, worker, first }).or_default() += 1;
            }
        }
        Vec::from_iter(shares)
    }
}

/// Returns the sorted due jobs of each wanted function.
fn due_jobs_in(row: &Row, function_count: usize) -> Result<Vec<Vec<DueJob>>, TableError> {
    let mut by_function: Vec<_> = (0..function_count).map(|_| Vec::new()).collect();
    let lanes = array::<i64>(row, "ready_functions")?.zip(array::<i16>(row, "ready_priorities")?);
    let details = array::<i64>(row, "ready_dues")?.zip(array::<i32>(row, "ready_sizes")?);
    for (id, ((number, priority), (due, size))) in array(row, "ready_ids")?.zip(lanes.zip(details))
    {
        let priority = Reverse(priority_of(priority));
        let ready = Ready { priority, due: due.cast_unsigned(), job: id_of(id)? };
        if let Some(jobs) = usize::try_from(number - 1).ok().and_then(|it| by_function.get_mut(it))
        {
            jobs.push(DueJob { ready, bytes: size.unsigned_abs() as usize });
        }
    }
    for jobs in &mut by_function {
        jobs.sort_by_key(|job| job.ready);
    }
    Ok(by_function)
}

/// An aggregate of no rows is null.
pub(super) fn array<'a, T: FromSql<'a>>(
    row: &'a Row,
    column: &str,
) -> Result<std::vec::IntoIter<T>, TableError> {
    Ok(get::<Option<Vec<T>>>(row, column)?.unwrap_or_default().into_iter())
}
