//! Failed attempts, and work that no node can do, as problems of the node and in its log.
//!
//! Every occurrence is counted as a problem. The log has one line for each subject every few minutes, so its size does not depend
//! on the number of failures.
//!
//! A failed attempt is not among the node's errors, which raise an alert at their first occurrence, because retries are
//! normal. Work that no node can do is an error, and every node that uses a queue looks for it once a minute, since a
//! misspelt queue has no dispatcher that could.

use std::sync::Once;
use std::time::Duration;

use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::internal::services::{LogRate, NodeForServices, Problem};
use starlings_runtime::{Escaped, Node};
use tokio::time::timeout;

use crate::attached::leaving;
use crate::builder::{is_in_database, store_of};
use crate::endpoint::{Endpoint, Source};
use crate::proto::id::JobId;
use crate::proto::micros;
use crate::proto::wire::Outcome;
use crate::proto::wish::Wish;
use crate::reports::{age, served_functions};
use crate::store::{Head, JobFilter, QueueSummary, Selection};

/// How often a node looks for work that no node can do.
const INTERVAL: Duration = Duration::from_secs(60);

/// The most functions without a worker that are named for one queue. Each costs a query.
const UNSERVED_MAX: usize = 16;

/// Starts a node's search for work that no node can do.
struct Watching(Once);

/// The error of an attempt, if it has failed.
pub(crate) fn error_of(outcome: &Outcome) -> Option<String> {
    let Outcome::Failed(failure) = outcome else { return None };
    match (Wish::of(outcome), outcome.recurrence()) {
        (Some(Wish::GiveUp(why)), _) => Some(why),
        (_, Some((periodic, _))) => error_of(&periodic),
        _ => Some(failure.text()),
    }
}

pub(crate) fn report_failure(node: &Node, queue: &str, function: &str, job: JobId, error: &str) {
    let (about, error) = (format!("{queue}/{function}"), Escaped(error));
    let problem = Problem::failed_call("JobFailed", &about, &error.0);
    node.report_problem(problem.described("an attempt of a job has failed"));
    if let Some(line) = node.admit_log_line(LogRate::CONDITION, "job failed", &about) {
        tracing::warn!(node = %node.name(), queue, function, %job, %error, omitted = line.omitted,
            "an attempt of a job has failed; not every failure is logged: the report `problems` counts them, and `jobs` lists them");
    }
}

/// Makes the node look for work that no node can do, until it shuts down.
pub(crate) fn watch_for_unserved_work(node: &Node) {
    let drive = |node: Node| async move {
        let mut earlier = OrdSet::new();
        while timeout(INTERVAL, leaving(node.clone())).await.is_err() {
            let mut found = OrdSet::new();
            for queue in store_of(&node).summaries(0).await.unwrap_or_default() {
                found.extend(unserved_work(&node, &queue).await);
            }
            // Work that is found only once may have met a failover or a restart.
            for (about, why) in found.intersection(&earlier) {
                node.report_problem(
                    Problem::error("JobsUnserved", about, why)
                        .described("jobs are due, but no node can run them"),
                );
                if let Some(line) = node.admit_log_line(LogRate::CONDITION, "jobs unserved", about)
                {
                    tracing::warn!(node = %node.name(), jobs = %Escaped(about), why, omitted = line.omitted, "jobs are due, but no node can run them");
                }
            }
            earlier = found;
        }
    };
    let watching = node.extension(|| Watching(Once::new()));
    watching.0.call_once(|| drop(node.platform().spawn(Box::pin(drive(node.clone())))));
}

/// Returns the queue if it has no dispatcher. On the dispatcher's node, returns the functions that have no worker.
async fn unserved_work(node: &Node, queue: &QueueSummary) -> Vec<(String, &'static str)> {
    let QueueSummary { name, head, earliest_due, earliest_function, is_paused, .. } = queue;
    if *is_paused || earliest_due.is_none_or(|due| age(node, due).is_zero()) {
        return Vec::new();
    }
    let source = Source::Queue(name.clone());
    let Some(served) = served_functions(node, &source) else {
        // Nodes that share a database need not be connected.
        let would_be_seen = |Head { node: it, .. }: &Head| {
            !is_in_database(node) || it.node == *node.name() || node.nodes().contains(&it.node)
        };
        let is_unserved =
            head.as_ref().is_none_or(would_be_seen) && Endpoint::find(node, &source).is_none();
        let why = "no node runs this queue: correct its name, or start a `Queue` for it";
        return Vec::from_iter(is_unserved.then(|| (name.clone(), why)));
    };
    let (store, served_len) = (store_of(node).queue(name), served.len());
    let mut selection = Selection {
        filter: JobFilter::Waiting,
        skipped_functions: served,
        before: Some((micros(node.platform().wall_clock()), JobId::new(0, 0))),
        count: 1,
        allows_stale: true,
        ..Selection::default()
    };
    // The summary names one function even if the store cannot list jobs.
    let oldest = earliest_function.clone().filter(|it| selection.has_function(it));
    selection.skipped_functions.extend(oldest);
    while selection.skipped_functions.len() < served_len + UNSERVED_MAX
        && let Some(job) = store.jobs(&selection).await.unwrap_or_default().pop()
    {
        selection.skipped_functions.push(job.status.function);
    }
    let why =
        "no worker of the queue has this function: pass it to `job` or to `discard` on a `Worker`";
    let unserved = selection.skipped_functions.iter().skip(served_len);
    unserved.map(|it| (format!("{name}/{it}"), why)).collect()
}
