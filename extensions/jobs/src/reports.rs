//! The reports `queues`, `dead_jobs`, `dispatchers` and `workers`. The report `jobs` is in `listing`.
//!
//! The first two are read from the store, so they also show a queue that nobody dispatches. The others show what the
//! dispatchers on this node have published.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_replication::{Cell, Reports, Rows};
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{AnyPid, ExitReason, Node};

use crate::builder::store_of;
use crate::endpoint::Source;
use crate::proto::micros;
use crate::proto::roster::{Totals, WorkerSummary};
use crate::store::QueueSummary;

/// How many of the latest dead jobs of each queue the report shows.
const DEAD_SHOWN_MAX: usize = 1000;

const QUEUES: &[&str] =
    &["queue", "waiting", "lag", "running", "dead", "is_paused", "dispatcher", "oldest_function"];
const DEAD_JOBS: &[&str] = &["queue", "id", "function", "failures", "age", "error"];
const WORKERS: &[&str] = &["name", "kind", "node", "is_remote", "is_connected", "slots", "running"];
const DISPATCHERS: &[&str] = &[
    "name",
    "kind",
    "workers",
    "slots",
    "running",
    "waiting",
    "succeeded",
    "failed",
    "workers_lost",
    "ignored",
];

#[derive(Debug)]
pub(crate) struct Summary {
    pub(crate) workers: Vec<WorkerSummary>,
    pub(crate) totals: Totals,
    /// The calls that wait for a pool.
    pub(crate) waiting: Option<usize>,
}

/// The summaries of a node's dispatchers, by their sources and serials.
#[derive(Debug, Default)]
struct Summaries(Mutex<OrdMap<(Source, u64), Summary>>);

/// The place of one dispatcher in the reports, until this is dropped.
#[derive(Debug)]
pub(crate) struct Listing {
    summaries: Arc<Summaries>,
    key: (Source, u64),
}

impl Listing {
    pub(crate) fn new(node: &Node, source: Source, dispatcher: &AnyPid) -> Self {
        Self { summaries: node.extension(Summaries::default), key: (source, dispatcher.serial()) }
    }

    pub(crate) fn update(&self, summary: Summary) {
        self.summaries.0.lock().insert(self.key.clone(), summary);
    }

    pub(crate) fn clear(&self) {
        self.summaries.0.lock().remove(&self.key);
    }
}

impl Drop for Listing {
    fn drop(&mut self) {
        self.clear();
    }
}

pub(crate) fn add_for_pools(node: &Node) {
    let reports = Reports::of(node);
    reports.add_blocking("dispatchers", DISPATCHERS, dispatchers);
    reports.add_blocking("workers", WORKERS, workers);
}

pub(crate) fn add_for_queues(node: &Node) {
    add_for_pools(node);
    let reports = Reports::of(node);
    reports.add_fallible("queues", QUEUES, queues);
    reports.add_fallible("dead_jobs", DEAD_JOBS, dead_jobs);
    reports.add_fallible("jobs", crate::listing::COLUMNS, crate::listing::report);
}

/// The functions that the workers of a queue have, if this node dispatches it.
pub(crate) fn served_functions(node: &Node, queue: &Source) -> Option<Vec<String>> {
    let summaries = node.extension(Summaries::default);
    let summaries = summaries.0.lock();
    let (_, summary) = summaries.iter().rfind(|((source, _), _)| source == queue)?;
    let functions: OrdSet<_> = summary.workers.iter().flat_map(|it| it.functions.iter()).collect();
    Some(functions.into_iter().cloned().collect())
}

async fn summaries(node: &Node, dead_count: usize) -> Result<Vec<QueueSummary>, ExitReason> {
    store_of(node).summaries(dead_count).await.map_err(ExitReason::error)
}

pub(crate) fn age(node: &Node, time: u64) -> Duration {
    Duration::from_micros(micros(node.platform().wall_clock()).saturating_sub(time))
}

async fn queues(node: Node, mut rows: Rows) -> Result<Rows, ExitReason> {
    for queue in summaries(&node, 0).await? {
        rows.push([
            queue.name.into(),
            queue.waiting.into(),
            queue.earliest_due.map_or(Duration::ZERO, |due| age(&node, due)).into(),
            queue.running.into(),
            queue.dead.into(),
            queue.is_paused.into(),
            queue.head.map(|head| head.node.node.to_string()).into(),
            queue.earliest_function.into(),
        ]);
    }
    Ok(rows)
}

async fn dead_jobs(node: Node, mut rows: Rows) -> Result<Rows, ExitReason> {
    for queue in summaries(&node, DEAD_SHOWN_MAX).await? {
        for (id, status) in queue.dead_jobs {
            rows.push([
                queue.name.as_str().into(),
                id.to_string().into(),
                status.function.into(),
                status.failures.into(),
                age(&node, status.due).into(),
                status.error.into(),
            ]);
        }
    }
    Ok(rows)
}

fn dispatchers(node: &Node, rows: &mut Rows) {
    for ((source, _), summary) in node.extension(Summaries::default).0.lock().iter() {
        let Summary { workers, totals, waiting } = summary;
        let sum =
            |of: fn(&WorkerSummary) -> usize| Cell::from(workers.iter().map(of).sum::<usize>());
        rows.push([
            source.name().into(),
            source.kind().into(),
            sum(|worker| worker.is_connected.into()),
            sum(|worker| worker.slots),
            sum(|worker| worker.running),
            (*waiting).into(),
            totals.succeeded.into(),
            totals.failed.into(),
            totals.workers_lost.into(),
            totals.ignored.into(),
        ]);
    }
}

fn workers(node: &Node, rows: &mut Rows) {
    for ((source, _), summary) in node.extension(Summaries::default).0.lock().iter() {
        for WorkerSummary { id, is_connected, slots, running, .. } in &summary.workers {
            rows.push([
                source.name().into(),
                source.kind().into(),
                id.node.as_str().into(),
                id.is_remote.into(),
                (*is_connected).into(),
                (*slots).into(),
                (*running).into(),
            ]);
        }
    }
}
