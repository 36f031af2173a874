//! The limits on the casts that the routers of one namespace have queued, and the senders that wait for room.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::wait_list::WaitList;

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

    /// Like [`Usage::has_room`], after `ahead` further casts of the average size. An empty queue always has room, because
    /// nothing would wake a sender that waited for it.
    const fn has_room_after(self, ahead: usize, divisor: usize) -> bool {
        let Some(average) = self.bytes.checked_div(self.casts) else { return true };
        let casts = self.casts + ahead;
        let bytes = self.bytes.saturating_add(average.saturating_mul(ahead));
        Self { casts, bytes }.has_room(divisor)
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
    /// The senders that wait although the queue of their own router is short.
    waiters: WaitList,
}

/// The part of a [`Budget`] that one router uses.
#[derive(Debug)]
pub(super) struct Share {
    budget: Arc<Budget>,
    used: Mutex<Usage>,
    /// Allocated when a sender first waits.
    waiters: OnceLock<Box<WaitList>>,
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
            waiters: OnceLock::new(),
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

    /// Whether an actor may add a cast while an instance is starting. Its `init` may be waiting for that actor, so holding
    /// the actor back until the start could deadlock.
    pub(super) fn has_room_during_init(&self) -> bool {
        let own = *self.used.lock();
        own.has_room(STARTING_DIVISOR) && self.has_room()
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
    pub(super) async fn wait_for_room(&self) {
        let has_own_room = |ahead| self.used.lock().has_room_after(ahead, LONG_DIVISOR);
        let has_shared_room = |ahead| self.budget.used.lock().has_room_after(ahead, 1);
        loop {
            if !has_own_room(self.waiters.get().map_or(0, |waiters| waiters.len())) {
                self.waiters.get_or_init(Box::default).wait_until(&has_own_room).await;
            }
            if has_shared_room(self.budget.waiters.len()) {
                return;
            }

            let _wake_next = WakeNext(&self.budget);
            self.budget.waiters.wait_until(&has_shared_room).await;
            if self.is_short() {
                return;
            }
        }
    }

    /// Wakes the senders that still wait after the queue has emptied. Until then, each cast that leaves it wakes one.
    pub(super) async fn wake_remaining(&self) {
        if let Some(waiters) = self.waiters.get() {
            waiters.wake_while(&|| self.is_short()).await;
        }
        self.budget.waiters.wake_while(&|| self.budget.has_room()).await;
    }

    pub(super) fn wake_all(&self) {
        self.wake_first(usize::MAX);
    }

    fn wake_first(&self, count: usize) {
        if let Some(waiters) = self.waiters.get()
            && self.is_short()
        {
            waiters.wake_first(count);
        }
        if self.budget.waiters.len() > 0 && self.budget.has_room() {
            self.budget.waiters.wake_first(count);
        }
    }
}

impl Budget {
    fn has_room(&self) -> bool {
        self.used.lock().has_room(1)
    }
}

/// Wakes the next sender when one stops waiting for the namespace, because that one may leave its room unused.
struct WakeNext<'a>(&'a Budget);

impl Drop for WakeNext<'_> {
    fn drop(&mut self) {
        if self.0.has_room() {
            self.0.waiters.wake_first(1);
        }
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        self.share.used.lock().remove(self.bytes);
        self.share.budget.used.lock().remove(self.bytes);
        self.share.wake_first(1);
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn room_that_a_woken_sender_does_not_use_goes_to_the_next() {
        let budget = Arc::default();
        let [stuck, healthy] = [Share::of(&budget), Share::of(&budget)];
        let room = stuck.take(LIMIT.bytes);
        let task = &mut Context::from_waker(Waker::noop());
        let [mut first, mut second] = [(); 2].map(|()| Box::pin(healthy.wait_for_room()));
        assert!(first.as_mut().poll(task).is_pending());
        assert!(second.as_mut().poll(task).is_pending());

        drop(room);
        drop(first);
        assert!(second.as_mut().poll(task).is_ready());
    }
}
