//! The senders that wait for room in the queues of routers, or in a lane of the transport.
//!
//! Senders are woken in order of arrival, and then check for room themselves. A woken sender holds no lock, because its
//! future can be kept without being polled. The next sender that is woken then overtakes it.

use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use parking_lot::Mutex;

use crate::ordered::OrdMap;
use crate::panics::wake;

/// A queue of senders that wait for room, and are woken a few at a time.
#[derive(Debug, Default)]
pub struct WaitList {
    /// The senders that have not been woken, by their number.
    wakers: Mutex<OrdMap<u64, Waker>>,
    next_number: AtomicU64,
    len: AtomicUsize,
    /// Identifies the latest call of [`WaitList::wake_while`].
    sweep_count: AtomicU64,
}

/// Removes a sender from its list when it is dropped.
struct Waiter<'a> {
    list: &'a WaitList,
    number: u64,
}

impl WaitList {
    /// The number of senders, including those that were woken and have not run since.
    pub(super) fn len(&self) -> usize {
        self.len.load(Ordering::Relaxed)
    }

    /// Waits until `has_room` holds. Its argument is the number of other senders for which this one must leave room.
    pub async fn wait_until(&self, has_room: &(dyn Fn(usize) -> bool + Sync)) {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let mut ahead = self.len.fetch_add(1, Ordering::Relaxed);
        let _waiter = Waiter { list: self, number };

        poll_fn(|task| {
            let mut wakers = self.wakers.lock();
            if !wakers.contains_key(&number) && has_room(ahead) {
                return Poll::Ready(());
            }

            ahead = 0;
            let earlier = wakers.insert(number, task.waker().clone());
            drop(wakers);
            drop(earlier);
            Poll::Pending
        })
        .await;
    }

    /// Wakes up to `count` senders.
    pub fn wake_first(&self, count: usize) {
        // A sender is counted before it checks for room, so either it sees the room, or it is seen here.
        for _ in 0..count.min(self.len()) {
            let Some((_, waker)) = self.wakers.lock().pop_first() else { return };
            wake(waker);
        }
    }

    /// Wakes senders for as long as room stays unused, or until a later call takes over. The batches begin with one
    /// sender and double, so few senders are woken in vain.
    pub async fn wake_while(&self, has_room: &(dyn Fn() -> bool + Sync)) {
        let sweep = self.sweep_count.fetch_add(1, Ordering::Relaxed) + 1;
        let mut count = 1_usize;
        while self.has_sleepers() {
            tokio::task::yield_now().await;
            if self.sweep_count.load(Ordering::Relaxed) != sweep || !has_room() {
                return;
            }
            self.wake_first(count);
            count = count.saturating_mul(2);
        }
    }

    /// Whether any sender has yet to be woken.
    pub fn has_sleepers(&self) -> bool {
        self.len() > 0 && !self.wakers.lock().is_empty()
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let _waker = self.list.wakers.lock().remove(&self.number);
        self.list.len.fetch_sub(1, Ordering::Relaxed);
    }
}
