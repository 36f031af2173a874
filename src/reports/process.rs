//! The report `node`: the node's counters, its process's resource usage, and the scheduling lag of the program's
//! threads.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_replication::internal::reports::RowsForServices;
use starlings_replication::{Cell, Reports};
use starlings_runtime::Node;
use starlings_runtime::internal::inspection::NodeForInspection;
use starlings_runtime::internal::services::NodeForServices;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::node_ext::listen_address;

/// How long the report waits for the program's threads. If they take longer, the next report shows by how much.
const LAG_WAIT_MAX: Duration = Duration::from_millis(100);

/// For how long such a delay is still reported after it has ended. The page polls every 2 s.
const LONG_LAG_SHOWN_FOR: Duration = Duration::from_secs(5);

/// The unit of the times in `/proc`, on every platform that Linux supports.
const TICK: Duration = Duration::from_millis(10);

const NODE: &[&str] = &[
    "actors",
    "spawned",
    "exited",
    "refused",
    "undeliverable",
    "peers",
    "address",
    "messages",
    "overflows",
    "given_up",
    "over_limit",
    "refused_connections",
    "is_leaving",
    "lag",
    "uptime",
    "resident",
    "cpu",
    "timers",
    "awaited",
    "version",
    "has_gossip",
    "discarded",
    "memory_limit",
    "resumptions",
    "detours",
    "refused_recoveries",
    "stalled_lanes",
    "retained",
    "relayed",
    "labels",
];

/// Holds the last probe task that was spawned on the program's threads.
#[derive(Default)]
struct Probe(Mutex<Option<ProbeTask>>);

#[derive(Clone)]
struct ProbeTask {
    spawned_at: Instant,
    /// Its delay, once it has run.
    delay: watch::Receiver<Option<Duration>>,
}

pub(super) fn add(reports: &Reports) {
    let probe = Arc::new(Probe::default());
    reports.add("node", NODE, move |node, rows| {
        let probe = Arc::clone(&probe);
        async move {
            let lag = probe.lag(&node).await;
            rows.aside_on(&node.platform().here(), move |rows| rows.push(row(&node, lag))).await
        }
    });
}

fn row(node: &Node, lag: Duration) -> Vec<Cell> {
    let counts = node.counters().read();
    let mut row = vec![node.actors_count().into()];
    row.extend(
        [counts.spawned, counts.exited, counts.refused, counts.undeliverable].map(Cell::from),
    );
    row.extend([node.nodes().len().into(), listen_address(node).into()]);
    row.extend([counts.messages, counts.overflows, counts.given_up].map(Cell::from));
    row.extend([counts.over_limit, counts.refused_connections].map(Cell::from));
    row.extend([node.is_leaving().into(), lag.into(), node.journal().began().elapsed().into()]);
    row.extend([resident_bytes().into(), processor_time().into()]);
    row.extend([node.timers_count(), node.answers_awaited()].map(Cell::from));
    row.push(env!("CARGO_PKG_VERSION").into());
    #[cfg(feature = "net")]
    row.push(crate::net::transport(node).is_some_and(|it| it.has_gossip()).into());
    #[cfg(not(feature = "net"))]
    row.push(false.into());
    row.extend([counts.discarded.into(), memory_limit().into()]);
    #[cfg(feature = "net")]
    row.extend(crate::net::reports::recovery_cells(node));
    #[cfg(not(feature = "net"))]
    row.resize(NODE.len() - 1, Cell::Count(0));
    row.push(super::text_cell(node.own_labels().to_string()));
    row
}

impl Probe {
    /// Measures how long a new task waits for one of the program's threads. At most one probe task is pending.
    async fn lag(&self, node: &Node) -> Duration {
        let (ended, ProbeTask { spawned_at, mut delay }) = {
            let mut last = self.0.lock();
            let ended = last.take_if(|task| task.delay.has_changed().is_err());
            (ended, last.get_or_insert_with(|| ProbeTask::spawn(node)).clone())
        };
        let waited = timeout(LAG_WAIT_MAX, delay.wait_for(Option::is_some)).await;
        let lag = waited.ok().and_then(|it| *it.ok()?).unwrap_or_else(|| spawned_at.elapsed());
        lag.max(ended.and_then(|task| task.recent_long_delay()).unwrap_or_default())
    }
}

impl ProbeTask {
    fn spawn(node: &Node) -> Self {
        let spawned_at = Instant::now();
        let (done, delay) = watch::channel(None);
        node.run(async move { done.send_replace(Some(spawned_at.elapsed())) });
        Self { spawned_at, delay }
    }

    /// Returns the delay if it was too long for the report that spawned the task.
    fn recent_long_delay(&self) -> Option<Duration> {
        let delay = (*self.delay.borrow())?;
        (delay > LAG_WAIT_MAX && self.spawned_at.elapsed() < delay + LONG_LAG_SHOWN_FOR)
            .then_some(delay)
    }
}

/// Returns `None` on systems without `/proc`.
fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

/// The memory limit of the process's container. Returns `None` if there is no limit, or no cgroup v2.
fn memory_limit() -> Option<u64> {
    std::fs::read_to_string("/sys/fs/cgroup/memory.max").ok()?.trim().parse().ok()
}

/// The CPU time of all threads, in user and system mode. Source: proc_pid_stat(5), fields 14 and 15.
fn processor_time() -> Option<Duration> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The name of the program, the second field, may hold spaces and brackets.
    let ticks = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    let ticks = ticks.map(|ticks| ticks.parse::<u64>().ok()).sum::<Option<u64>>()?;
    Some(TICK.mul_f64(ticks as f64))
}
