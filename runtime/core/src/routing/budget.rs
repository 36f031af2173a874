//! The limits on the casts that the routers of one namespace have queued, and the senders that wait for room.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The limit for all routers of a namespace. It equals that of a mailbox.
const LIMIT: Usage = Usage { casts: 65_536, bytes: 64 << 20 };

/// A queue counts as long once it holds 1/256 of the limit: 256 casts, or 256 KiB.
const LONG_DIVISOR: usize = 256;

/// While an instance runs `init`, actors that wait for room may fill its queue to 1/4 of the limit.
const STARTING_DIVISOR: usize = 4;

/// The last quarter of the limit is reserved for short queues. A long queue may grow only while it is smaller than the
/// unreserved room that remains. Stuck keys therefore block neither single casts nor bursts to other keys.
const RESERVED: Usage = Usage { casts: LIMIT.casts / 4, bytes: LIMIT.bytes / 4 };

/// An amount of queued casts.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Usage {
    casts: usize,
    bytes: usize,
}

impl Usage {
    /// Whether one more cast fits into this fraction of the limit. A single cast always fits.
    const fn has_room(self, divisor: usize) -> bool {
        self.casts < LIMIT.casts / divisor && self.bytes < LIMIT.bytes / divisor
    }

    const fn plus(self, other: Self) -> Self {
        Self { casts: self.casts + other.casts, bytes: self.bytes + other.bytes }
    }

    const fn add(&mut self, bytes: usize) {
        self.casts += 1;
        self.bytes += bytes;
    }

    const fn remove(&mut self, bytes: usize) {
        self.casts -= 1;
        self.bytes -= bytes;
    }
}

/// The usage of one namespace.
#[derive(Debug, Default)]
pub(super) struct Budget {
    used: Mutex<Usage>,
    /// Holds the first waiting sender of each router whose own queue is short.
    line: Line,
}

/// The part of a [`Budget`] that one router uses.
#[derive(Debug)]
pub(super) struct Share {
    budget: Arc<Budget>,
    used: Mutex<Usage>,
    /// Allocated when a sender first waits.
    lines: OnceLock<Box<Lines>>,
}

#[derive(Debug, Default)]
struct Lines {
    senders: Line,
    /// See [`Share::wait_for_extra_room`].
    actors: Line,
}

/// Senders in their order of arrival. Only the first watches for room, so a change wakes one task.
#[derive(Debug, Default)]
struct Line {
    len: AtomicUsize,
    front: tokio::sync::Mutex<()>,
    changed: Notify,
}

/// A sender's place in a [`Line`].
struct Place<'a> {
    line: &'a Line,
    front: Option<tokio::sync::MutexGuard<'a, ()>>,
}

/// Holds back later senders until it is dropped, so that they cannot take the room that this sender has waited for.
pub(super) struct Turn<'a> {
    _router: Option<Place<'a>>,
    _namespace: Option<Place<'a>>,
}

/// Reserves room for one cast until it is dropped.
#[derive(Debug)]
pub(super) struct Room {
    share: Arc<Share>,
    bytes: usize,
}

impl Share {
    pub(super) fn of(budget: &Arc<Budget>) -> Arc<Self> {
        Arc::new(Self {
            budget: Arc::clone(budget),
            used: Mutex::default(),
            lines: OnceLock::new(),
        })
    }

    pub(super) fn has_room(&self) -> bool {
        let own = *self.used.lock();
        let all = *self.budget.used.lock();
        if own.has_room(LONG_DIVISOR) {
            return all.has_room(1);
        }
        all.plus(own).plus(RESERVED).has_room(1)
    }

    pub(super) fn has_waiters(&self) -> bool {
        self.lines.get().is_some_and(|lines| !lines.senders.is_empty())
    }

    fn is_short(&self) -> bool {
        self.used.lock().has_room(LONG_DIVISOR)
    }

    /// Takes room for a cast, even above the limit.
    pub(super) fn take(self: &Arc<Self>, bytes: usize) -> Room {
        self.used.lock().add(bytes);
        self.budget.used.lock().add(bytes);
        Room { share: Arc::clone(self), bytes }
    }

    /// Waits for a sender's turn. A sender waits as soon as the queue is long, to leave room for those that cannot wait.
    pub(super) async fn wait_for_room(&self) -> Turn<'_> {
        let has_shared_room = || self.budget.used.lock().has_room(1);
        let is_namespace_free = || self.budget.line.is_empty() && has_shared_room();
        if !self.has_waiters() && self.is_short() && is_namespace_free() {
            return Turn { _router: None, _namespace: None };
        }

        let router = self.lines().senders.wait_until(&|| self.is_short()).await;
        let namespace = if is_namespace_free() {
            None
        } else {
            Some(self.budget.line.wait_until(&has_shared_room).await)
        };
        Turn { _router: Some(router), _namespace: namespace }
    }

    /// Waits for the room that actors get while an instance is starting. Its `init` may be waiting for such an actor, so
    /// holding that actor back until the start could deadlock.
    pub(super) async fn wait_for_extra_room(
        &self,
        is_starting: &(dyn Fn() -> bool + Sync),
    ) -> Turn<'_> {
        let has_room = || {
            let own = *self.used.lock();
            own.has_room(STARTING_DIVISOR) && self.has_room() && is_starting()
        };
        Turn { _router: Some(self.lines().actors.wait_until(&has_room).await), _namespace: None }
    }

    pub(super) fn note_starting(&self) {
        self.lines().actors.changed.notify_waiters();
    }

    fn lines(&self) -> &Lines {
        self.lines.get_or_init(Box::default)
    }
}

impl Line {
    fn is_empty(&self) -> bool {
        self.len.load(Ordering::Relaxed) == 0
    }

    async fn wait_until(&self, has_room: &(dyn Fn() -> bool + Sync)) -> Place<'_> {
        self.len.fetch_add(1, Ordering::Relaxed);
        let mut place = Place { line: self, front: None };
        place.front = Some(self.front.lock().await);

        loop {
            let changed = self.changed.notified();
            if has_room() {
                return place;
            }
            changed.await;
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.line.len.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        let Share { budget, used, lines } = &*self.share;
        used.lock().remove(self.bytes);
        budget.used.lock().remove(self.bytes);

        // A waiter joins its line before it takes those locks, so either it sees the room, or it is seen here.
        if let Some(lines) = lines.get().filter(|lines| !lines.senders.is_empty()) {
            lines.senders.changed.notify_waiters();
        }
        if !budget.line.is_empty() {
            budget.line.changed.notify_waiters();
        }
    }
}
