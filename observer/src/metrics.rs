//! The metrics of this node, which are columns of its reports under Prometheus-style names.
//!
//! No label holds a pid, a peer, a registered name or the text of a reason, so the number of series stays small.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use starlings::inspection::{Cell, Query, Report, ReportError};

use crate::answers::Answers;
use crate::health::Health;

/// Most values of a label that get their own series. The rest are summed as `other`.
const LABEL_VALUES_MAX: usize = 50;

/// Most rows that are read from a report. A node has fewer types, caches and tables than this.
const ROWS_MAX: usize = 10_000;

/// How long a scrape waits for the reports, which themselves time out after 5 s.
const WAIT_MAX: Duration = Duration::from_secs(6);

/// A metric. One whose name ends in `_total` is a counter.
#[derive(Debug)]
struct Metric {
    name: &'static str,
    report: &'static str,
    column: &'static str,
    aggregation: Aggregation,
    help: &'static str,
}

/// How the rows of a report become series.
#[derive(Debug, Clone, Copy)]
enum Aggregation {
    Sum,
    Greatest,
    /// The sum over the rows in which this column is false.
    Unless(&'static str),
    /// One series for each distinct text in this column. The column's name is the label.
    By(&'static str),
    /// For the report `totals`: one series for each kind of this topic, with the label `kind`.
    Topic(&'static str),
}

use Aggregation::{By, Greatest, Sum, Topic, Unless};

macro_rules! metrics {
    ($($name:literal = $report:literal $column:literal $rows:expr, $help:literal;)*) => {
        &[$(Metric { name: $name, report: $report, column: $column, aggregation: $rows, help: $help }),*]
    };
}

#[rustfmt::skip]
const METRICS: &[Metric] = metrics! {
    "starlings_actors" = "types" "actors" By("type"), "Actors that are alive.";
    "starlings_actors_spawned_total" = "node" "spawned" Sum, "Actors that were started.";
    "starlings_actors_ended_total" = "node" "exited" Sum, "Actors that have exited, for any reason.";
    "starlings_actors_failed_total" = "totals" "count" Topic("failures"), "Actors that have exited abnormally.";
    "starlings_actor_busy_seconds" = "types" "busy" Greatest, "The longest time that any actor has spent so far on the message that it is handling now.";
    "starlings_child_events_total" = "totals" "count" Topic("children"), "Supervision events, by kind: a child failed, restarted or did not start, or a supervisor gave up.";
    "starlings_messages_handled_total" = "node" "messages" Sum, "Messages that actors have handled. Each actor adds to this counter after every 64 messages, and when the actor exits.";
    "starlings_messages_refused_total" = "node" "refused" Sum, "Casts from other nodes that were dropped because they could not be decoded or the mailbox was full.";
    "starlings_messages_undeliverable_total" = "node" "undeliverable" Sum, "Casts from other nodes that were dropped because the receiving actor had exited.";
    "starlings_mailbox_overflows_total" = "node" "overflows" Sum, "Messages that arrived when the receiver's mailbox was full.";
    "starlings_calls_given_up_total" = "node" "given_up" Sum, "Calls that were not handled because the caller had already stopped waiting for the reply.";
    "starlings_mailbox_messages" = "types" "mailbox" By("type"), "Messages waiting in mailboxes.";
    "starlings_mailbox_bytes" = "types" "bytes" Sum, "Size of the messages waiting in mailboxes. For messages sent on this node, heap allocations are not counted.";
    "starlings_mailbox_oldest_seconds" = "types" "oldest" Greatest, "How long the oldest message in any mailbox has been waiting.";
    "starlings_peers" = "node" "peers" Sum, "Connected nodes that are not hidden.";
    "starlings_session_events_total" = "totals" "count" Topic("sessions"), "Sessions with other nodes that were opened or closed. Closed sessions are counted by reason.";
    "starlings_connections_refused_total" = "node" "refused_connections" Sum, "Incoming connections that were rejected.";
    "starlings_sent_bytes_total" = "lanes" "sent" By("lane"), "Bytes that were written to other nodes.";
    "starlings_received_bytes_total" = "lanes" "received" By("lane"), "Bytes that were read from other nodes.";
    "starlings_sent_messages_total" = "lanes" "messages" By("lane"), "Messages, replies and signals sent to other nodes.";
    "starlings_queued_bytes" = "lanes" "queued" By("lane"), "Bytes waiting to be written to other nodes.";
    "starlings_answers_awaited" = "node" "awaited" Sum, "Calls, spawns and remote function calls that other nodes have not answered yet.";
    "starlings_timers" = "node" "timers" Sum, "Timers that are currently pending.";
    "starlings_name_events_total" = "totals" "count" Topic("names"), "Cluster name events, by kind: a supervisor started a singleton, a name moved to another actor, an actor lost a name conflict, or a strong name was not granted.";
    "starlings_service_facts" = "services" "own" By("service"), "Names, group memberships and cache entries that originate from this node.";
    "starlings_cache_entries" = "caches" "entries" By("cache"), "Entries of a cache on this node.";
    "starlings_cache_bytes" = "caches" "bytes" By("cache"), "Size of a cache's keys and values on this node, plus 64 bytes per entry.";
    "starlings_table_rows" = "tables" "rows" By("table"), "Rows of a table on this node.";
    "starlings_table_bytes" = "tables" "bytes" By("table"), "Size of a table's keys and values on this node.";
    "starlings_tables_leaders" = "voters" "leads" Sum, "1 if this node knows the current leader of the tables' Raft group, otherwise 0.";
    "starlings_tables_voters_down" = "voters" "votes" Unless("is_up"), "Voting members of the tables' Raft group that are disconnected from this node or not participating.";
    "starlings_tables_voters_missing" = "voters" "is_listed" Unless("votes"), "Nodes that are configured as voters, but are not currently voting members of the Raft group.";
    "starlings_store_up" = "store" "is_up" By("name"), "1 if this node's database answers and is the one that the cluster uses, otherwise 0.";
    "starlings_store_latency_seconds" = "store" "latency" By("name"), "How long the database took for the latest renewal of this node's lease.";
    "starlings_store_operations_total" = "store" "operations" By("name"), "Operations on saved state and locks that were sent to the database.";
    "starlings_store_failures_total" = "store" "failures" By("name"), "Operations on the database that have failed, including those that were retried.";
    "starlings_store_busy_seconds_total" = "store" "busy" By("name"), "The sum of the durations of all operations on the database.";
    "starlings_store_gauge" = "store_gauges" "value" By("name"), "Figures about the database's health, such as its dead rows and its oldest transaction.";
    "starlings_jobs_waiting" = "queues" "waiting" By("queue"), "Jobs that wait for their due time or for a worker. Every node that runs the queue reports the same jobs.";
    "starlings_jobs_running" = "queues" "running" By("queue"), "Jobs that are running, in the whole cluster.";
    "starlings_jobs_dead" = "queues" "dead" By("queue"), "Jobs that have failed too often, and run again only when they are retried by hand.";
    "starlings_jobs_lag_seconds" = "queues" "lag" By("queue"), "How long the oldest due job has been waiting.";
    "starlings_jobs_paused" = "queues" "is_paused" By("queue"), "1 if the queue is paused, otherwise 0.";
    "starlings_jobs_succeeded_total" = "dispatchers" "succeeded" By("name"), "Attempts that have succeeded since this node began to dispatch the queue or pool.";
    "starlings_jobs_failed_total" = "dispatchers" "failed" By("name"), "Attempts that have failed since this node began to dispatch the queue or pool.";
    "starlings_job_workers" = "dispatchers" "workers" By("name"), "Connected workers of a queue or pool that this node dispatches.";
    "starlings_job_workers_lost_total" = "dispatchers" "workers_lost" By("name"), "Workers that were lost while they ran jobs.";
    "starlings_process_resident_memory_bytes" = "node" "resident" Sum, "Resident memory of the process.";
    "starlings_process_cpu_seconds_total" = "node" "cpu" Sum, "CPU time used by the process.";
    "starlings_uptime_seconds" = "node" "uptime" Sum, "Time since the node started.";
};

/// Kinds whose series start at 0, because Prometheus' `increase` misses the first increment of a new series.
const KINDS: &[(&str, &[&str])] = &[
    ("failures", &["Panic", "Error", "Killed"]),
    ("children", &["Failed", "Restarted", "NotStarted", "GaveUp"]),
    ("sessions", &["Up", "Shutdown", "Closed", "HeartbeatTimeout", "Overflow", "ProtocolError"]),
    ("names", &["Taken", "Moved", "Conflict", "NotGranted"]),
];

/// What one scrape has read.
#[derive(Debug)]
struct Scrape {
    reports: BTreeMap<&'static str, Report>,
    failed: u32,
    blocked: Duration,
}

pub(crate) async fn text(answers: &Answers, health: &Health) -> String {
    let me = answers.node().name();
    let mut asked = BTreeMap::new();
    for Metric { report, .. } in METRICS {
        asked
            .entry(*report)
            .or_insert_with(|| answers.ask(me, Query::new(*report).limit(ROWS_MAX)));
    }
    let mut reports = BTreeMap::new();
    let mut failed = 0;
    for (name, asked) in asked {
        match asked.within(WAIT_MAX).await.last.map(|answer| answer.report.clone()) {
            Some(Ok(report)) => drop(reports.insert(name, report)),
            Some(Err(ReportError::NoReport { .. })) => {}
            Some(Err(_)) | None => failed += 1,
        }
    }
    if answers.is_outside() {
        // An outside observer is not part of the cluster, and must not look like a node that has lost its peers.
        reports.remove("node");
    }
    let mut registry =
        Registry::with_labels([(Cow::from("node"), me.to_string().into())].into_iter());
    let help = "How long a new task waits for one of the program's threads, sampled every second";
    registry.register("starlings_lag_seconds", help, health.lags().clone());
    registry.register_collector(Box::new(Scrape {
        reports,
        failed,
        blocked: health.blocked_for(),
    }));
    let mut text = String::new();
    // Writing to a string does not fail.
    let _ = prometheus_text::encode(&mut text, &registry);
    text
}

impl Collector for Scrape {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "How long all of the program's threads have been blocked at the same time.";
        let blocked = [(None, self.blocked.as_secs_f64())];
        encode_metric(&mut encoder, "starlings_blocked_seconds", help, &blocked)?;
        let help = "Internal reports that could not be collected for this scrape. The metrics based on those reports are missing.";
        encode_metric(
            &mut encoder,
            "starlings_reports_failed",
            help,
            &[(None, self.failed.into())],
        )?;
        let build = [(Some(("version", env!("CARGO_PKG_VERSION"))), 1.0)];
        encode_metric(
            &mut encoder,
            "starlings_build_info",
            "Always 1. The version label is the Starlings release that this node runs.",
            &build,
        )?;
        for metric in METRICS {
            let series = self.reports.get(metric.report).map(|report| metric.series(report));
            if let Some(series) = series.filter(|series| !series.is_empty()) {
                encode_metric(&mut encoder, metric.name, metric.help, &series)?;
            }
        }
        Ok(())
    }
}

/// The label of a series, if it has one, and its value.
type Series<'a> = (Option<(&'static str, &'a str)>, f64);

fn encode_metric(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    all: &[Series<'_>],
) -> fmt::Result {
    let counter = name.strip_suffix("_total");
    let kind = if counter.is_some() { MetricType::Counter } else { MetricType::Gauge };
    let mut family = encoder.encode_descriptor(counter.unwrap_or(name), help, None, kind)?;
    for (label, value) in all {
        let labels = Vec::from_iter(*label);
        let mut series = family.encode_family(&labels)?;
        match counter {
            Some(_) => series.encode_counter::<NoLabelSet, _, f64>(value, None)?,
            None => series.encode_gauge(value)?,
        }
    }
    Ok(())
}

impl Metric {
    fn series<'a>(&self, report: &'a Report) -> Vec<Series<'a>> {
        let values = report.column(self.column).map(number);
        let texts = |column| {
            report.column(column).map(|it| if let Cell::Text(text) = it { &**text } else { "" })
        };
        let (label, mut sums) = match self.aggregation {
            // A sum over no values is unknown and is omitted, like the memory of a process without `/proc`.
            Sum => {
                return Vec::from_iter(values.flatten().reduce(|a, b| a + b).map(|it| (None, it)));
            }
            Greatest => return vec![(None, values.flatten().fold(0.0, f64::max))],
            Unless(column) => {
                let rows =
                    values.zip(report.column(column)).filter(|(_, is)| **is == Cell::Flag(false));
                return vec![(None, rows.filter_map(|(value, _)| value).fold(0.0, |a, b| a + b))];
            }
            By(column) => (column, texts(column).zip(values).collect::<Vec<_>>()),
            Topic(topic) => {
                let usual =
                    KINDS.iter().filter(|(of, _)| *of == topic).flat_map(|(_, kinds)| *kinds);
                let counted =
                    texts("topic").zip(texts("kind").zip(values)).filter(|(of, _)| *of == topic);
                ("kind", usual.map(|kind| (*kind, None)).chain(counted.map(|(_, it)| it)).collect())
            }
        };
        sums.sort_by(|(_, one), (_, other)| other.unwrap_or(0.0).total_cmp(&one.unwrap_or(0.0)));
        let mut series: BTreeMap<&str, f64> = BTreeMap::new();
        for (at, (text, value)) in sums.into_iter().enumerate() {
            *series.entry(if at < LABEL_VALUES_MAX { text } else { "other" }).or_default() +=
                value.unwrap_or(0.0);
        }
        series.into_iter().map(|(text, value)| (Some((label, text)), value)).collect()
    }
}

fn number(cell: &Cell) -> Option<f64> {
    match cell {
        Cell::Count(count) => Some(*count as f64),
        Cell::Flag(flag) => Some(u8::from(*flag).into()),
        Cell::Time(time) => Some(time.as_secs_f64()),
        Cell::Empty | Cell::Text(_) | Cell::Pid(_) => None,
    }
}
