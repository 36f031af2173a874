//! Timers of one actor: events that are sent to it later.
//!
//! Each timer has an entry in a table here, which holds its event. The node's timers only report to the
//! actor's mailbox that a timer is due; the actor looks the event up when it takes that report. So the event
//! of a cancelled timer is never seen, even if the report was in the mailbox already, and a slow actor has at
//! most one report of each interval waiting.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::actor::info::{Event, Info};
use crate::life::cell::AnyCell;
use crate::life::handoff::Busy;
use crate::node::Node;
use crate::node::timers::{Ring, TimerKey, moment};
use crate::panics::discard;

/// The shortest period of a periodic timer. A shorter period is rounded up to this value.
pub const INTERVAL_MIN: Duration = Duration::from_millis(1);

/// Identifies a timer of an actor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TimerRef(u64);

/// A timer that is cancelled when this value is dropped.
///
/// Store it in the part of the actor's state that it applies to, so that replacing that part cancels the timer.
/// Erlang's `gen_statem` calls this a state timeout.
#[must_use = "dropping a `Timeout` cancels its event"]
pub struct Timeout {
    timers: Weak<ActorTimers>,
    timer: TimerRef,
}

impl Drop for Timeout {
    fn drop(&mut self) {
        if let Some(timers) = self.timers.upgrade() {
            timers.cancel(self.timer);
        }
    }
}

impl fmt::Debug for Timeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Timeout").field(&self.timer).finish()
    }
}

/// The timers of one actor. They are cancelled when the actor ends.
pub(crate) struct ActorTimers {
    node: Node,
    cell: Arc<dyn AnyCell>,
    set: Mutex<BTreeMap<TimerRef, Timer>>,
}

struct Timer {
    due: Instant,
    key: TimerKey,
    what: What,
}

enum What {
    Once { event: Info, _busy: Option<Busy> },
    Every(Duration, Box<dyn FnMut() -> Info + Send>),
}

/// The entry in the mailbox for a timer that is due.
#[derive(Debug)]
struct Rung(TimerRef);

impl ActorTimers {
    pub(crate) fn new(node: Node, cell: Arc<dyn AnyCell>) -> Self {
        Self { node, cell, set: Mutex::default() }
    }

    pub(crate) fn once(&self, after: Duration, event: impl Event) -> TimerRef {
        self.set(after, What::Once { event: Info::new(event), _busy: self.cell.core().busy() })
    }

    pub(crate) fn every<E: Event>(
        &self,
        period: Duration,
        mut make: impl FnMut() -> E + Send + 'static,
    ) -> TimerRef {
        let period = period.max(INTERVAL_MIN);
        self.set(period, What::Every(period, Box::new(move || Info::new(make()))))
    }

    pub(crate) fn guard(self: &Arc<Self>, timer: TimerRef) -> Timeout {
        Timeout { timers: Arc::downgrade(self), timer }
    }

    /// Cancels a timer; gives the time that was left.
    pub(crate) fn cancel(&self, timer: TimerRef) -> Option<Duration> {
        let timer = self.set.lock().remove(&timer)?;
        Some(self.give_up(timer).saturating_duration_since(Instant::now()))
    }

    pub(crate) fn left(&self, timer: TimerRef) -> Option<Duration> {
        let due = self.set.lock().get(&timer)?.due;
        Some(due.saturating_duration_since(Instant::now()))
    }

    pub(crate) fn cancel_all(&self) {
        // Without the lock: the dropped events are the program's, and may hold a `Timeout` of these timers.
        let set = std::mem::take(&mut *self.set.lock());
        for timer in set.into_values() {
            self.give_up(timer);
        }
    }

    /// Cancels a timer that was taken out of the table; gives the time at which it was due. A panic in the
    /// drop of its event does not reach the caller, which may be at the end of the actor.
    fn give_up(&self, Timer { due, key, what }: Timer) -> Instant {
        self.node.timers().cancel(key);
        discard(what);
        due
    }

    /// The event of a timer that is due; `None` if the timer was cancelled.
    fn take(&self, timer: TimerRef) -> Option<Info> {
        // The closure of an interval is the program's code, so it runs without the lock.
        let (due, what) = {
            let entry = self.set.lock().remove(&timer)?;
            (entry.due, entry.what)
        };
        let (period, mut make) = match what {
            What::Once { event, .. } => return Some(event),
            What::Every(period, make) => (period, make),
        };
        let info = make();
        let due = next_due(due, period, Instant::now());
        let mut set = self.set.lock();
        let key = self.ring_at(timer, due);
        set.insert(timer, Timer { due, key, what: What::Every(period, make) });
        Some(info)
    }

    fn set(&self, after: Duration, what: What) -> TimerRef {
        let timer = TimerRef(self.node.next_ref());
        let due = moment(Instant::now(), after);
        let mut set = self.set.lock();
        let key = self.ring_at(timer, due);
        set.insert(timer, Timer { due, key, what });
        timer
    }

    fn ring_at(&self, timer: TimerRef, due: Instant) -> TimerKey {
        self.node.set_timer(due, Ring::Timer(Arc::clone(&self.cell), timer))
    }
}

/// When an interval is due next: a whole number of periods after it was due last, so that it does not drift,
/// and not before `now`, so that periods which a slow actor missed are skipped.
fn next_due(due: Instant, period: Duration, now: Instant) -> Instant {
    let behind = now.saturating_duration_since(due).as_nanos() / period.as_nanos().max(1);
    let periods = u32::try_from(behind).unwrap_or(u32::MAX - 1) + 1;
    moment(due, period.saturating_mul(periods))
}

/// Reports to an actor that one of its timers is due.
pub(crate) fn ring(cell: &dyn AnyCell, timer: TimerRef) {
    cell.push_info(Info::new(Rung(timer)));
}

/// Takes the event of a timer that is due; any other info comes back.
pub(crate) fn unwrap_ring(
    info: Info,
    timers: Option<&Arc<ActorTimers>>,
) -> Result<Option<Info>, Info> {
    let Rung(timer) = info.downcast::<Rung>()?;
    Ok(timers.and_then(|timers| timers.take(timer)))
}

impl fmt::Debug for ActorTimers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActorTimers").field("set", &self.set.lock().len()).finish_non_exhaustive()
    }
}
