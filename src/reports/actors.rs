//! The reports `actors` and `types`: one look at each actor, compared with the look before.
//!
//! Nothing is counted while nobody looks. So a rate, and the time for which an actor has been at one message, are known
//! from the second look on.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use starlings_replication::{Cell, Reports, Rows};
use starlings_runtime::{Node, Seen};
use tokio::time::Instant;

/// Least time over which a rate is measured. 500 ms: looks that come sooner repeat it.
const RATE_OVER_MIN: Duration = Duration::from_millis(500);

/// How long a look is kept. 5 min: longer than the interval of a scraper.
const KEPT_FOR: Duration = Duration::from_secs(5 * 60);

const ACTORS: &[&str] = &[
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
    "bytes",
];
const TYPES: &[&str] = &["type", "actors", "mailbox", "oldest", "busy", "rate", "bytes", "dropped"];

/// The last look of a node. Its lock also makes looks take turns, so that they use one core at most.
#[derive(Default)]
struct Earlier(Mutex<Option<Look>>);

struct Look {
    at: Instant,
    /// By serial; without those that have never done anything.
    actors: HashMap<u64, Progress, foldhash::fast::RandomState>,
}

/// How far an actor had come.
#[derive(Clone, Copy, Default)]
struct Progress {
    handled: u64,
    /// Messages a second since the look before.
    rate: u64,
    /// The first look that found it at its present message.
    busy_since: Option<Instant>,
}

/// What two looks tell of an actor, or of all of a type.
#[derive(Clone, Copy, Default)]
struct Pace {
    rate: Option<u64>,
    busy: Option<Duration>,
}

#[derive(Default)]
struct Sums {
    actors: u64,
    mailbox: u64,
    oldest: Option<Duration>,
    pace: Pace,
    bytes: u64,
    dropped: u64,
}

pub(super) fn add(reports: &Reports) {
    let earlier = Arc::new(Earlier::default());
    let of_types = Arc::clone(&earlier);
    reports.add_blocking("actors", ACTORS, move |node, rows| {
        earlier.look(node, |seen, pace| {
            actor_row(seen, pace).into_iter().for_each(|it| rows.push(it));
        });
    });
    reports.add_blocking("types", TYPES, move |node, rows| types(&of_types, node, rows));
}

fn actor_row(seen: &Seen<'_>, pace: Pace) -> Option<Vec<Cell>> {
    let actor = seen.info()?;
    let names = (!actor.names.is_empty()).then(|| actor.names.join(" "));
    Some(vec![
        actor.pid.into(),
        actor.type_name.into(),
        names.into(),
        actor.mailbox_len.into(),
        actor.oldest.into(),
        actor.handled.into(),
        actor.postponed.into(),
        actor.dropped.into(),
        actor.links.len().into(),
        pace.busy.into(),
        pace.rate.into(),
        seen.bytes.into(),
    ])
}

fn types(earlier: &Arc<Earlier>, node: &Node, rows: &mut Rows) {
    let mut types: BTreeMap<&str, Sums> = BTreeMap::new();
    earlier.look(node, |seen, pace| {
        let sums = types.entry(seen.type_name).or_default();
        sums.actors += 1;
        sums.mailbox += seen.mailbox_len;
        sums.bytes += seen.bytes;
        sums.dropped += seen.dropped;
        sums.oldest = sums.oldest.max(seen.oldest);
        sums.pace.busy = sums.pace.busy.max(pace.busy);
        sums.pace.rate = pace.rate.map(|rate| rate + sums.pace.rate.unwrap_or(0));
    });
    for (name, Sums { actors, mailbox, oldest, pace, bytes, dropped }) in types {
        let (busy, rate) = (pace.busy.into(), pace.rate.into());
        let (bytes, dropped) = (bytes.into(), dropped.into());
        rows.push([
            name.into(),
            actors.into(),
            mailbox.into(),
            oldest.into(),
            busy,
            rate,
            bytes,
            dropped,
        ]);
    }
}

impl Earlier {
    fn look(self: &Arc<Self>, node: &Node, mut visit: impl FnMut(&Seen<'_>, Pace)) {
        let mut earlier = self.0.lock();
        let now = Instant::now();
        let passed = earlier.as_ref().map(|look| now.saturating_duration_since(look.at));
        let is_new = passed.is_none_or(|passed| passed >= RATE_OVER_MIN);
        let mut actors = HashMap::default();
        node.each_actor(|seen| {
            let has_begun = seen.is_busy || seen.handled > 0;
            let before =
                earlier.as_ref().filter(|_| has_begun).and_then(|it| it.actors.get(&seen.serial));
            let mut progress = before.copied().unwrap_or_default();
            let count = seen.handled.saturating_sub(progress.handled);
            let since = progress.busy_since.filter(|_| seen.is_busy && count == 0);
            if is_new && has_begun {
                let rate = passed.map_or(0.0, |passed| count as f64 / passed.as_secs_f64());
                let busy_since = since.or_else(|| seen.is_busy.then_some(now));
                progress =
                    Progress { handled: seen.handled, rate: rate.round() as u64, busy_since };
                actors.insert(seen.serial, progress);
            }
            let busy = since.map(|since| now.saturating_duration_since(since));
            let busy = busy.filter(|busy| *busy >= RATE_OVER_MIN);
            visit(&seen, Pace { rate: passed.map(|_| progress.rate), busy });
        });
        if is_new && earlier.replace(Look { at: now, actors }).is_none() {
            node.service_platform().spawn(Box::pin(forget(Arc::downgrade(self))));
        }
    }
}

/// Frees the last look once nobody looks any more.
async fn forget(earlier: Weak<Earlier>) {
    loop {
        tokio::time::sleep(KEPT_FOR).await;
        let Some(earlier) = earlier.upgrade() else { return };
        let Some(mut look) = earlier.0.try_lock() else { continue };
        if look.take_if(|look| look.at.elapsed() >= KEPT_FOR).is_some() {
            return;
        }
    }
}
