//! The reports `queues`, `dead_jobs`, `dispatchers` and `workers`.
//!
//! The first two are read from the node's replica, so they also show a queue that nobody dispatches. The others show what the
//! dispatchers on this node have published.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_replication::{Cell, Reports, Rows};
use starlings_runtime::{AnyPid, Node};
use starlings_tables::{ReservedSnapshot, Tables};

use crate::endpoint::Source;
use crate::proto::micros;
use crate::proto::roster::{Totals, WorkerSummary};
use crate::store::{Counts, Store, queue_names};

/// How many of the latest dead jobs of each queue the report shows.
const DEAD_SHOWN_MAX: usize = 1000;

const QUEUES: &[&str] = &["queue", "waiting", "lag", "running", "dead", "is_paused", "dispatcher"];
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
struct Summaries(Mutex<BTreeMap<(Source, u64), Summary>>);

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
    reports.add_blocking("queues", QUEUES, |node, rows| for_each_queue(node, rows, queue));
    reports
        .add_blocking("dead_jobs", DEAD_JOBS, |node, rows| for_each_queue(node, rows, dead_jobs));
}

fn for_each_queue(
    node: &Node,
    rows: &mut Rows,
    fill: fn(&Node, &Store, &ReservedSnapshot, &mut Rows),
) {
    let Some(snapshot) = Tables::of(node).reserved_snapshot() else { return };
    for name in queue_names(&snapshot) {
        fill(node, &Store::new(&name), &snapshot, rows);
    }
}

fn age(node: &Node, time: u64) -> Duration {
    Duration::from_micros(micros(node.platform().wall_clock()).saturating_sub(time))
}

fn queue(node: &Node, store: &Store, snapshot: &ReservedSnapshot, rows: &mut Rows) {
    let Counts { waiting, running, dead } = store.counts(snapshot);
    let lag = store.earliest_due(snapshot).map_or(Duration::ZERO, |due| age(node, due));
    rows.push([
        store.name().into(),
        waiting.into(),
        lag.into(),
        running.into(),
        dead.into(),
        store.peek_controls(snapshot).is_paused.into(),
        store.peek_head(snapshot).map(|head| head.node.node.to_string()).into(),
    ]);
}

fn dead_jobs(node: &Node, store: &Store, snapshot: &ReservedSnapshot, rows: &mut Rows) {
    for (died_at, id) in store.peek_dead(snapshot).rev().take(DEAD_SHOWN_MAX) {
        let Some(status) = store.peek_status(snapshot, id) else { continue };
        rows.push([
            store.name().into(),
            id.to_string().into(),
            status.function.into(),
            status.failures.into(),
            age(node, died_at).into(),
            status.error.into(),
        ]);
    }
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
        for WorkerSummary { id, is_connected, slots, running } in &summary.workers {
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
