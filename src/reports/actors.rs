//! The reports `actors`, `keys` and `types`, which sample every actor and compare the result with the previous sample.
//!
//! An actor's rate, which counts the handlers of messages and events alike, is therefore known only from the second sample on.
//! So is the time that it has spent in its current handler, unless that handler is being timed.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use starlings_replication::{Cell, Reports, Rows};
use starlings_runtime::Node;
use starlings_runtime::internal::inspection::{HandlerRuns, NodeForInspection, Seen};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::Instant;

use super::cluster_names::{ActorRows, ClusterNames};
use super::doing;

/// Shortest interval over which a rate is measured. A report that comes sooner repeats the previous rate.
const RATE_INTERVAL_MIN: Duration = Duration::from_millis(500);

/// How long a sample is kept. Five minutes is longer than the interval of a metrics scraper.
const SAMPLE_TTL: Duration = Duration::from_secs(5 * 60);

/// Most rows of the library's own actors that are held back until the program's have been pushed. A node has about thirty
/// such actors, and more with each peer, cache and supervisor.
const HELD_BACK_MAX: usize = 4096;

const ACTORS: &[&str] = doing::columns_after![
    "pid",
    "type",
    "names",
    "mailbox",
    "oldest",
    "handled",
    "postponed",
    "dropped",
    "links",
    "busy",
    "rate",
    "bytes";
    "cluster_names"
];
const TYPES: &[&str] = &[
    "type",
    "actors",
    "mailbox",
    "oldest",
    "busy",
    "rate",
    "bytes",
    "dropped",
    "slowest",
    "slowest_key",
    "slowest_name",
    "slowest_method",
    "busiest_key",
    "busiest_rate",
];

/// Holds a node's last sample. The lock also serializes sampling, so that it uses at most one core.
#[derive(Default)]
struct Sampler(Mutex<Option<Sample>>);

struct Sample {
    at: Instant,
    /// Keyed by serial. Actors that have never begun a handler are omitted.
    actors: HashMap<u64, Progress, foldhash::fast::RandomState>,
}

/// An actor's progress at the time of a sample.
#[derive(Clone, Copy, Default)]
struct Progress {
    /// It also counts the messages that are postponed or skipped, which is progress without a handler.
    handled: u64,
    runs: HandlerRuns,
    /// Handlers per second since the previous sample.
    rate: u64,
    /// The time of the first sample that found the actor in its current handler.
    busy_since: Option<Instant>,
}

/// What two samples reveal about an actor, or about all actors of a type.
#[derive(Clone, Copy, Default)]
struct Activity {
    rate: Option<u64>,
    busy: Option<Duration>,
}

#[derive(Default)]
struct Sums {
    actors: u64,
    mailbox: u64,
    oldest: Option<Duration>,
    activity: Activity,
    bytes: u64,
    dropped: u64,
    /// The actor that has been busy for longest, or whose oldest message has waited longest: that time, and its serial.
    slowest: Option<(Duration, u64)>,
    /// The actor with the highest rate: that rate, and its serial.
    busiest: Option<(u64, u64)>,
}

pub(super) fn add(reports: &Reports) {
    let sampler = Arc::new(Sampler::default());
    let of_types = Arc::clone(&sampler);
    let of_keys = Arc::clone(&sampler);
    reports.add_blocking("keys", ACTORS, move |node, rows| keys(&of_keys, node, rows));
    reports.add_blocking("actors", ACTORS, move |node, rows| actors(&sampler, node, rows));
    reports.add_blocking("types", TYPES, move |node, rows| types(&of_types, node, rows));
}

fn keys(sampler: &Arc<Sampler>, node: &Node, rows: &mut Rows) {
    let mut rows = ActorRows::new(node, rows);
    sampler.sample(node, |seen, activity| {
        if seen.key().is_some()
            && let Some(row) = actor_row(seen, activity)
        {
            rows.push(row);
        }
    });
    rows.finish();
}

/// Pushes the program's actors before the library's, so that a limit keeps the program's among rows that sort equally.
fn actors(sampler: &Arc<Sampler>, node: &Node, rows: &mut Rows) {
    let mut rows = ActorRows::new(node, rows);
    let mut held_back = Vec::new();
    sampler.sample(node, |seen, activity| {
        let Some(row) = actor_row(seen, activity) else { return };
        if is_internal_type(seen.type_name) && held_back.len() < HELD_BACK_MAX {
            held_back.push(row);
        } else {
            rows.push(row);
        }
    });

    for row in held_back {
        rows.push(row);
    }
    rows.finish();
}

/// Whether an actor type belongs to the library, by its declared name or the path of its Rust type.
#[must_use]
pub fn is_internal_type(type_name: &str) -> bool {
    type_name.strip_prefix("starlings").is_some_and(|rest| rest.starts_with(['.', '_', ':']))
}

/// Returns a row whose cell `cluster_names` is still empty.
fn actor_row(seen: &Seen<'_>, activity: Activity) -> Option<Vec<Cell>> {
    let actor = seen.info()?;
    let names = (!actor.names.is_empty()).then(|| actor.names.join(" "));
    let mut row = vec![
        actor.pid.into(),
        actor.type_name.into(),
        names.into(),
        actor.mailbox_len.into(),
        actor.oldest.into(),
        actor.handled.into(),
        actor.postponed.into(),
        actor.dropped.into(),
        actor.links.len().into(),
        activity.busy.into(),
        activity.rate.into(),
        seen.bytes.into(),
    ];
    row.extend(doing::cells(seen));
    row.push(Cell::Empty);
    Some(row)
}

fn types(sampler: &Arc<Sampler>, node: &Node, rows: &mut Rows) {
    let mut types: OrdMap<&str, Sums> = OrdMap::new();
    sampler.sample(node, |seen, activity| {
        let sums = types.entry(seen.type_name).or_default();
        sums.actors += 1;
        sums.mailbox += seen.mailbox_len;
        sums.bytes += seen.bytes;
        sums.dropped += seen.dropped;
        sums.oldest = sums.oldest.max(seen.oldest);
        sums.activity.busy = sums.activity.busy.max(activity.busy);
        sums.activity.rate = activity.rate.map(|rate| rate + sums.activity.rate.unwrap_or(0));
        let delay = seen.oldest.max(activity.busy);
        sums.slowest = sums.slowest.max(delay.map(|delay| (delay, seen.serial)));
        let rate = activity.rate.filter(|rate| *rate > 0);
        sums.busiest = sums.busiest.max(rate.map(|rate| (rate, seen.serial)));
    });
    for (name, sums) in types {
        rows.push(type_row(node, name, &sums));
    }
}

fn type_row(node: &Node, name: &str, sums: &Sums) -> Vec<Cell> {
    let mut row = vec![
        name.into(),
        sums.actors.into(),
        sums.mailbox.into(),
        sums.oldest.into(),
        sums.activity.busy.into(),
        sums.activity.rate.into(),
        sums.bytes.into(),
        sums.dropped.into(),
    ];
    let describe = |seen: Seen<'_>| {
        let local_name = seen.info().and_then(|info| info.names.into_iter().next());
        let name = local_name.or_else(|| ClusterNames::on(node).of(seen.pid(), 1).pop());
        [seen.pid().clone().into(), seen.key().into(), name.into(), seen.method().into()]
    };
    let slowest = sums.slowest.and_then(|(_, serial)| node.visit_actor(serial, describe));
    row.extend(slowest.unwrap_or([const { Cell::Empty }; 4]));
    if let Some((rate, serial)) = sums.busiest
        && let Some(key) = node.visit_actor(serial, |seen| seen.key()).flatten()
    {
        row.extend([key.into(), rate.into()]);
    }
    row
}

impl Sampler {
    fn sample(self: &Arc<Self>, node: &Node, mut visit: impl FnMut(&Seen<'_>, Activity)) {
        let mut previous = self.0.lock();
        let now = Instant::now();
        let passed = previous.as_ref().map(|sample| now.saturating_duration_since(sample.at));
        let is_new = passed.is_none_or(|passed| passed >= RATE_INTERVAL_MIN);
        let mut actors = HashMap::default();
        node.each_actor(|seen| {
            let runs = seen.handler_runs();
            let has_begun =
                seen.is_busy || seen.handled > 0 || runs.count_since(&HandlerRuns::default()) > 0;
            let before =
                previous.as_ref().filter(|_| has_begun).and_then(|it| it.actors.get(&seen.serial));
            let mut progress = before.copied().unwrap_or_default();

            let has_moved =
                runs.has_moved_since(&progress.runs) || seen.handled != progress.handled;
            let since = if seen.is_busy && !has_moved { progress.busy_since } else { None };
            if is_new && has_begun {
                let count = runs.count_since(&progress.runs);
                let rate = passed.map_or(0.0, |passed| count as f64 / passed.as_secs_f64());
                let busy_since = since.or_else(|| seen.is_busy.then_some(now));
                let rate = rate.round() as u64;
                progress = Progress { handled: seen.handled, runs, rate, busy_since };
                actors.insert(seen.serial, progress);
            }

            let observed = since.map(|since| now.saturating_duration_since(since));
            let busy =
                seen.time_without_progress(observed).filter(|busy| *busy >= RATE_INTERVAL_MIN);
            visit(&seen, Activity { rate: passed.map(|_| progress.rate), busy });
        });
        if is_new && previous.replace(Sample { at: now, actors }).is_none() {
            node.service_platform().spawn(Box::pin(expire_sample(Arc::downgrade(self))));
        }
    }
}

/// Frees the last sample once reports are no longer requested.
async fn expire_sample(sampler: Weak<Sampler>) {
    loop {
        tokio::time::sleep(SAMPLE_TTL).await;
        let Some(sampler) = sampler.upgrade() else { return };
        let Some(mut sample) = sampler.0.try_lock() else { continue };
        if sample.take_if(|sample| sample.at.elapsed() >= SAMPLE_TTL).is_some() {
            return;
        }
    }
}
