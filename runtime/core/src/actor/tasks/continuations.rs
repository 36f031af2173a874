//! The closures of `Cx::then` whose futures have finished.
//!
//! They do not queue in the mailbox: the actor takes them between two messages, and after it has closed its mailbox.
//! The mailbox holds at most one marker for all of them, which wakes the actor.

use std::cell::Cell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::Poll;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::TaskRef;
use crate::actor::context::Continuation;
use crate::actor::events::Info;
use crate::drain::work_tracking::Incoming;
use crate::mailbox::AnyMailbox;
use crate::panics::discard;

thread_local! {
    /// Set during the last poll of a future whose actor is out of time.
    static IS_LAST_POLL: Cell<bool> = const { Cell::new(false) };
}

/// What an actor shares with the tasks of its continuations.
#[derive(Default)]
pub(crate) struct Continuations {
    /// In the order in which the futures have finished.
    ready: Mutex<VecDeque<Ready>>,
    /// The length of `ready`, which the actor reads before each message.
    ready_len: AtomicUsize,
    /// Whether a [`ReadyMarker`] is on its way to the actor.
    has_marker: AtomicBool,
    /// Wakes a stopping actor when a future has finished, or has been given up.
    pub(crate) progressed: Notify,
    is_expired: AtomicBool,
    expired: Notify,
    /// Whether the actor has called `Cx::stop`, which does not wait for them.
    pub(crate) are_abandoned: AtomicBool,
}

pub(crate) struct Ready {
    pub(crate) task: TaskRef,
    pub(crate) continuation: Continuation,
}

/// The event that wakes an actor for its closures.
#[derive(Debug)]
pub(crate) struct ReadyMarker;

impl Continuations {
    /// Queues a closure, and wakes the actor.
    pub(crate) fn push(&self, closure: Ready, mailbox: &AnyMailbox) {
        let mut ready = self.ready.lock();
        ready.push_back(closure);
        self.ready_len.store(ready.len(), Ordering::SeqCst);
        drop(ready);

        if self.has_marker.swap(true, Ordering::SeqCst) {
            // A drain must still learn that the actor has new work.
            mailbox.report(Incoming::Local);
        } else {
            mailbox.push_info(Info::new(ReadyMarker));
        }
    }

    /// Called before the actor counts the ready closures, so that a closure which that count misses sends a new marker.
    pub(crate) fn note_marker_taken(&self) {
        self.has_marker.store(false, Ordering::SeqCst);
    }

    #[inline]
    pub(super) fn ready_len(&self) -> usize {
        self.ready_len.load(Ordering::SeqCst)
    }

    pub(super) fn take_oldest(&self) -> Option<Ready> {
        let mut ready = self.ready.lock();
        let oldest = ready.pop_front();
        self.ready_len.store(ready.len(), Ordering::SeqCst);
        oldest
    }

    /// Gives each running future its last poll. No further future begins.
    pub(crate) fn expire(&self) {
        self.is_expired.store(true, Ordering::SeqCst);
        self.expired.notify_waiters();
    }

    /// Runs a future, and returns `None` if it is still pending after its last poll. The future must not panic.
    pub(crate) async fn until_expired<T>(
        &self,
        mut work: Pin<&mut (dyn Future<Output = T> + Send)>,
    ) -> Option<T> {
        let mut expired = pin!(self.expired.notified());
        if self.is_expired.load(Ordering::SeqCst) {
            return None;
        }

        poll_fn(|task| {
            if expired.as_mut().poll(task).is_pending() {
                return work.as_mut().poll(task).map(Some);
            }

            IS_LAST_POLL.set(true);
            let polled = work.as_mut().poll(task);
            IS_LAST_POLL.set(false);
            match polled {
                Poll::Ready(output) => Poll::Ready(Some(output)),
                Poll::Pending => Poll::Ready(None),
            }
        })
        .await
    }
}

impl Drop for Continuations {
    fn drop(&mut self) {
        for ready in self.ready.get_mut().drain(..) {
            discard(ready);
        }
    }
}

/// Whether a pending call must time out, so that a closure gets its error instead of being dropped.
///
/// Only a call that `was_pending` before this poll does, because a loop that retries would otherwise never yield.
#[inline]
pub(crate) fn must_time_out(was_pending: bool) -> bool {
    if !was_pending {
        // The new call may be polled twice.
        IS_LAST_POLL.set(false);
    }
    IS_LAST_POLL.get()
}
