//! The timers of one actor, which send it events later.
//!
//! Each timer has an entry in the actor's table, which holds its event. The node's timers only put a notice into the
//! mailbox that a timer is due, and the actor looks up the event when it takes that notice. The actor therefore never
//! sees the event of a cancelled timer, even if the notice was already in the mailbox, and a slow actor has at most one
//! notice waiting for each periodic timer.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::actor::cell::AnyCell;
use crate::actor::events::{Concern, Event, Info, WaitingEvent};
use crate::hosting::effects::{Scheduled, note_scheduled};
use crate::hosting::handoff::Busy;
use crate::node::Node;
use crate::node::timers::{TimerAction, TimerKey, saturating_add};
use crate::ordered::SmallMap;
use crate::panics::discard;
use crate::proto::retry::RECHECK_INTERVAL;

/// The shortest period of a periodic timer. A shorter period is rounded up to this value.
pub const INTERVAL_MIN: Duration = Duration::from_millis(1);

/// Identifies a timer of an actor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TimerRef {
    actor: u64,
    number: TimerNumber,
}

/// Identifies a timer within its actor. Each actor numbers its own timers, so that it shares no counter with others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct TimerNumber(u64);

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

/// The timers of one actor. They are cancelled when the actor exits.
pub(crate) struct ActorTimers {
    node: Node,
    cell: Arc<dyn AnyCell>,
    serial: u64,
    next_number: AtomicU64,
    set: Mutex<SmallMap<TimerNumber, Timer>>,
}

struct Timer {
    due: Instant,
    key: TimerKey,
    kind: TimerKind,
}

enum TimerKind {
    Once { event: WaitingEvent, _busy: Option<Busy> },
    Every(Duration, Box<dyn FnMut() -> Info + Send>),
}

/// The entry in the mailbox for a timer that is due.
#[derive(Debug)]
pub(crate) struct TimerFired(TimerNumber);

impl ActorTimers {
    pub(crate) fn new(node: Node, cell: Arc<dyn AnyCell>) -> Self {
        let serial = cell.core().pid().serial();
        Self { node, cell, serial, next_number: AtomicU64::new(0), set: Mutex::default() }
    }

    pub(crate) fn once(&self, after: Duration, event: impl Event) -> TimerRef {
        let event = WaitingEvent::new(event);
        self.set(after, TimerKind::Once { event, _busy: self.cell.core().busy_guard() })
    }

    pub(crate) fn every<E: Event>(
        &self,
        period: Duration,
        mut make: impl FnMut() -> E + Send + 'static,
    ) -> TimerRef {
        let period = period.max(INTERVAL_MIN);
        self.set(period, TimerKind::Every(period, Box::new(move || Info::new(make()))))
    }

    pub(crate) fn guard(self: &Arc<Self>, timer: TimerRef) -> Timeout {
        Timeout { timers: Arc::downgrade(self), timer }
    }

    /// Cancels a timer, and returns the time at which it was due.
    pub(crate) fn cancel(&self, timer: TimerRef) -> Option<Instant> {
        let timer = self.set.lock().remove(&self.own(timer)?)?;
        Some(self.cancel_entry(timer))
    }

    pub(crate) fn has_any(&self) -> bool {
        !self.set.lock().is_empty()
    }

    pub(crate) fn has_one_shot(&self) -> bool {
        self.set.lock().values().any(|timer| matches!(timer.kind, TimerKind::Once { .. }))
    }

    /// If `info` is the notice of a due timer, makes that timer ring again shortly, and returns `true`.
    pub(crate) fn hold_back(&self, info: &Info) -> bool {
        let Some(&TimerFired(timer)) = info.get() else { return false };
        let mut set = self.set.lock();
        if let Some(entry) = set.remove(&timer) {
            let key = self.schedule(timer, Instant::now() + RECHECK_INTERVAL);
            set.insert(timer, Timer { key, ..entry });
        }
        true
    }

    pub(crate) fn left(&self, timer: TimerRef) -> Option<Duration> {
        let due = self.set.lock().get(&self.own(timer)?)?.due;
        Some(due.saturating_duration_since(Instant::now()))
    }

    pub(crate) fn cancel_all(&self) {
        // Drop the events outside of the lock: they are application values, and may hold a `Timeout` of these timers.
        let mut set = std::mem::take(&mut *self.set.lock());
        while let Some((_, timer)) = set.pop_last() {
            self.cancel_entry(timer);
        }
    }

    /// Returns the number of a timer, unless it belongs to another actor.
    fn own(&self, timer: TimerRef) -> Option<TimerNumber> {
        (timer.actor == self.serial).then_some(timer.number)
    }

    /// Cancels a timer that was removed from the table, and returns the time at which it was due. A panic while
    /// dropping its event does not reach the caller, which may be tearing down the actor.
    fn cancel_entry(&self, Timer { due, key, kind }: Timer) -> Instant {
        self.node.timers().cancel(key);
        discard(kind);
        due
    }

    /// Returns the event of a timer that is due, or `None` if the timer was cancelled.
    fn take(&self, timer: TimerNumber) -> Option<Info> {
        // The closure of a periodic timer is application code, so it runs outside of the lock.
        let (due, kind) = {
            let entry = self.set.lock().remove(&timer)?;
            (entry.due, entry.kind)
        };
        let (period, mut make) = match kind {
            TimerKind::Once { event, .. } => return Some(event.into_info()),
            TimerKind::Every(period, make) => (period, make),
        };
        if let Some(activity) = self.cell.activity() {
            activity.note_tick();
        }

        let info = make().with(Concern::Timer);
        let due = next_due(due, period, Instant::now());
        let mut set = self.set.lock();
        let key = self.schedule(timer, due);
        set.insert(timer, Timer { due, key, kind: TimerKind::Every(period, make) });
        Some(info)
    }

    fn set(&self, after: Duration, kind: TimerKind) -> TimerRef {
        let number = TimerNumber(self.next_number.fetch_add(1, Ordering::Relaxed));
        let timer = TimerRef { actor: self.serial, number };
        note_scheduled(Scheduled::Timer(timer));
        let due = saturating_add(Instant::now(), after);
        let mut set = self.set.lock();
        let key = self.schedule(number, due);
        set.insert(number, Timer { due, key, kind });
        timer
    }

    fn schedule(&self, timer: TimerNumber, due: Instant) -> TimerKey {
        self.node.set_timer(due, TimerAction::Timer(Arc::clone(&self.cell), timer))
    }
}

/// Returns when a periodic timer is next due. That is a whole number of periods after `due`, so that the timer does not
/// drift, and not before `now`, so that the periods which a slow actor has missed are skipped.
fn next_due(due: Instant, period: Duration, now: Instant) -> Instant {
    let behind = now.saturating_duration_since(due).as_nanos() / period.as_nanos().max(1);
    let periods = u32::try_from(behind).unwrap_or(u32::MAX - 1) + 1;
    saturating_add(due, period.saturating_mul(periods))
}

/// Reports to an actor that one of its timers is due.
pub(crate) fn ring(cell: &dyn AnyCell, timer: TimerNumber) {
    cell.push_info(Info::new(TimerFired(timer)));
}

/// Unwraps the event of a timer that is due. Any other event is returned as the error.
pub(crate) fn unwrap_fired(
    info: Info,
    timers: Option<&Arc<ActorTimers>>,
) -> Result<Option<Info>, Info> {
    let TimerFired(timer) = info.downcast::<TimerFired>()?;
    Ok(timers.and_then(|timers| timers.take(timer)))
}

impl fmt::Debug for ActorTimers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActorTimers").field("set", &self.set.lock().len()).finish_non_exhaustive()
    }
}
