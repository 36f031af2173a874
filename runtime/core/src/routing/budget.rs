//! The limits on the casts that the routers of one namespace have queued.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The limit for all routers of a namespace. It equals that of a mailbox.
const LIMIT: Usage = Usage { casts: 65_536, bytes: 64 << 20 };

/// A queue counts as long once it holds 1/256 of the limit: 256 casts, or 256 KiB.
const LONG_DIVISOR: usize = 256;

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
    freed: Notify,
}

/// The part of a [`Budget`] that one router uses.
#[derive(Debug)]
pub(super) struct Share {
    budget: Arc<Budget>,
    used: Mutex<Usage>,
}

/// Reserves room for one cast until it is dropped.
#[derive(Debug)]
pub(super) struct Room {
    share: Arc<Share>,
    bytes: usize,
}

impl Share {
    pub(super) fn of(budget: &Arc<Budget>) -> Arc<Self> {
        Arc::new(Self { budget: Arc::clone(budget), used: Mutex::default() })
    }

    pub(super) fn has_room(&self) -> bool {
        let own = *self.used.lock();
        let all = *self.budget.used.lock();
        if own.has_room(LONG_DIVISOR) {
            return all.has_room(1);
        }
        all.plus(own).plus(RESERVED).has_room(1)
    }

    /// Whether `cast_wait` may add a cast. It waits as soon as the queue is long, to leave room for senders that cannot wait.
    fn has_room_for_waiter(&self) -> bool {
        self.is_short() && self.has_room()
    }

    pub(super) fn is_short(&self) -> bool {
        self.used.lock().has_room(LONG_DIVISOR)
    }

    /// Takes room for a cast, even above the limit.
    pub(super) fn take(self: &Arc<Self>, bytes: usize) -> Room {
        self.used.lock().add(bytes);
        self.budget.used.lock().add(bytes);
        Room { share: Arc::clone(self), bytes }
    }

    pub(super) async fn wait_for_room(&self) {
        loop {
            let freed = self.budget.freed.notified();
            if self.has_room_for_waiter() {
                return;
            }
            freed.await;
        }
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        let Share { budget, used } = &*self.share;
        used.lock().remove(self.bytes);
        budget.used.lock().remove(self.bytes);
        budget.freed.notify_waiters();
    }
}
