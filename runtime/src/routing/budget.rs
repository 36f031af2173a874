//! The limits on the casts that the routers of one namespace have queued.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The limit for all routers of a namespace. It equals that of a mailbox. One router may use half of it, so that a key
/// that is stuck does not block the others.
const LIMIT: Usage = Usage { casts: 65_536, bytes: 64 << 20 };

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

/// The room for one cast, until this is dropped.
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
        let has_own_room = self.used.lock().has_room(2);
        has_own_room && self.budget.used.lock().has_room(1)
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
            if self.has_room() {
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
