//! The timers of one node: the deadlines of calls and of `init`, and the timers of actors.
//!
//! One task sleeps on behalf of all of them. Setting or cancelling a timer takes a short lock and no system call. A
//! pending call therefore needs no tokio timer, which would cost more than the call itself.
//!
//! There is one table under one lock. If the lock shows in a profile of many cores, split the table by
//! thread.

mod deadline;
mod waits;
mod wake_batch;
mod wheel;

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::task::Waker;
use std::time::Duration;

pub(crate) use deadline::{Deadline, DeadlineKey, Timed};
use parking_lot::Mutex;
use wake_batch::DeferredWakes;

use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use waits::{SWEEP, Waits};
pub(crate) use wheel::TimerKey;
use wheel::Wheel;

use crate::actor::cell::AnyCell;
use crate::actor::timers::{self, TimerRef};
use crate::diagnostics::awaiting;
use crate::node::Node;
use crate::node::per_thread::NodeHandle;
use crate::panics::{discard, wake};
use crate::platform::Platform;
use crate::proto::timeouts::FAR_FUTURE;

/// The number of timers that fire before the timer task yields.
const FIRED_PER_YIELD: usize = 1024;

/// Returns `from + after`, or `from` plus [`FAR_FUTURE`] if that would overflow.
pub(crate) fn saturating_add(from: Instant, after: Duration) -> Instant {
    from.checked_add(after).unwrap_or_else(|| from + FAR_FUTURE)
}

/// What happens when a timer is due.
pub(crate) enum TimerAction {
    Wake(Waker),
    Timer(Arc<dyn AnyCell>, TimerRef),
    Run(Box<dyn FnOnce() + Send>),
}

/// All timers of a node. Dropping it stops them.
#[derive(Debug)]
pub(crate) struct Timers {
    shared: Arc<Shared>,
    platform: Platform,
    ticker: OnceLock<AbortHandle>,
}

struct Shared {
    epoch: Instant,
    deferred: DeferredWakes,
    set: Mutex<Pending>,
    earlier: Notify,
    node: OnceLock<Weak<NodeHandle>>,
}

#[derive(Default)]
struct Pending {
    wheel: Wheel<TimerAction>,
    waits: Waits,
}

impl Timers {
    pub(crate) fn new(platform: Platform) -> Self {
        let shared = Shared {
            epoch: Instant::now(),
            deferred: DeferredWakes::default(),
            set: Mutex::default(),
            earlier: Notify::new(),
            node: OnceLock::new(),
        };
        Self { shared: Arc::new(shared), platform, ticker: OnceLock::new() }
    }

    /// Sets a timer. It fires within a millisecond after `at`, on the node's runtime.
    pub(crate) fn set(&self, at: Instant, ring: TimerAction) -> TimerKey {
        self.set_tick(self.tick(at), ring)
    }

    /// Cancels a timer. Returns `false` if it has already fired.
    pub(crate) fn cancel(&self, key: TimerKey) -> bool {
        let cancelled = self.shared.set.lock().wheel.cancel(key);
        cancelled.is_some()
    }

    /// Cancels all `TimerAction::Run` timers, because they keep the node alive.
    pub(crate) fn cancel_acts(&self) {
        let acts =
            self.shared.set.lock().wheel.take_all(|ring| matches!(ring, TimerAction::Run(_)));
        // Drop them outside of the lock, because they hold values of the program.
        for act in acts {
            discard(act);
        }
    }

    /// The number of timers that are set.
    pub(crate) fn len(&self) -> usize {
        let set = self.shared.set.lock();
        set.wheel.len() + set.waits.len()
    }

    /// Converts a time to a tick of one millisecond, rounding up so that a timer never fires early.
    fn tick(&self, at: Instant) -> u64 {
        let after = at.saturating_duration_since(self.shared.epoch);
        let rest_ms = after.subsec_nanos().div_ceil(1_000_000);
        after.as_secs().saturating_mul(1000).saturating_add(rest_ms.into())
    }

    fn set_tick(&self, tick: u64, ring: TimerAction) -> TimerKey {
        let (key, is_first) = self.shared.set.lock().wheel.set(tick, ring);
        if is_first {
            self.wake_task();
        }
        key
    }

    /// Makes the timer task recompute its wake-up time, and starts the task if necessary.
    fn wake_task(&self) {
        let ticker =
            || self.platform.spawn(Box::pin(drive(Arc::clone(&self.shared)))).abort_handle();
        self.ticker.get_or_init(ticker);
        self.shared.earlier.notify_one();
    }
}

impl Drop for Timers {
    fn drop(&mut self) {
        if let Some(ticker) = self.ticker.get() {
            ticker.abort();
        }
    }
}

async fn drive(shared: Arc<Shared>) {
    let mut sweep_at = None;
    loop {
        let (due, next) = {
            let now = Instant::now();
            let is_sweep = sweep_at.is_none_or(|at| at <= now);
            if is_sweep {
                shared.deferred.wake_all();
                if let Some(node) = shared.node.get().and_then(Weak::upgrade) {
                    Node(node).record_noted_waits();
                }
            }
            let ticks = now.saturating_duration_since(shared.epoch).as_millis();
            let mut set = shared.set.lock();
            let mut due = set.wheel.take_due(u64::try_from(ticks).unwrap_or(u64::MAX));
            if is_sweep {
                due.extend(set.waits.sweep(now).into_iter().map(TimerAction::Wake));
                sweep_at = set.waits.is_sweeping().then(|| now + SWEEP);
            }
            let next = set.wheel.next().and_then(|tick| shared.at(tick));
            (due, next.into_iter().chain(sweep_at).min())
        };
        for (fired, ring) in due.into_iter().enumerate() {
            match ring {
                TimerAction::Wake(waker) => wake(waker),
                TimerAction::Timer(cell, timer) => timers::ring(&*cell, timer),
                TimerAction::Run(act) => act(),
            }
            if fired % FIRED_PER_YIELD == FIRED_PER_YIELD - 1 {
                tokio::task::yield_now().await;
            }
        }
        let earlier = shared.earlier.notified();
        match next {
            Some(at) => drop(tokio::time::timeout_at(at, earlier).await),
            None => earlier.await,
        }
    }
}

impl Shared {
    /// Converts a tick to a time. Returns `None` if that would overflow.
    fn at(&self, tick: u64) -> Option<Instant> {
        self.epoch.checked_add(Duration::from_millis(tick))
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("epoch", &self.epoch).finish_non_exhaustive()
    }
}

impl Node {
    /// Lets the sweeps call [`Node::record_noted_waits`].
    pub(super) fn attach_timers(&self) {
        self.timers().shared.node.get_or_init(|| Arc::downgrade(self.original()));
    }

    /// Adds the waits that are only [noted](awaiting::Note) to the records of their actors.
    ///
    /// No actor's record is freed under the lock: a call holds its callee for as long as it has a slot, and the waiting
    /// actors are dropped afterwards.
    pub(crate) fn record_noted_waits(&self) {
        let mut recorded = Vec::new();
        self.timers().shared.set.lock().waits.record_notes(&mut |slot, note| {
            let wait = note.to_wait(self, DeadlineKey::Wait(slot))?;
            recorded.push((Arc::downgrade(&wait), self.cell(note.actor)?));
            Some(wait)
        });
        for (wait, actor) in recorded {
            awaiting::attach(wait, &*actor);
        }
    }

    pub(crate) fn set_timer(&self, at: Instant, ring: TimerAction) -> TimerKey {
        self.timers().set(at, ring)
    }

    pub(crate) fn timers(&self) -> &Arc<Timers> {
        match self.own_peer().timers() {
            Some(timers) => timers,
            None => unreachable!("the own peer has the node's timers"),
        }
    }
}
