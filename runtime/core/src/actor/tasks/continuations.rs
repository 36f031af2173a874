//! The closures of `Cx::then` whose futures have finished.
//!
//! The mailbox holds only a marker for each, because a stopping actor closes its mailbox before it runs the last closures.

use std::cell::Cell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::TaskRef;
use crate::actor::context::Continuation;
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

/// The result of a continuation's task.
#[derive(Debug)]
pub(crate) struct ReadyMarker;

impl Continuations {
    pub(crate) fn push(&self, ready: Ready) {
        self.ready.lock().push_back(ready);
    }

    pub(super) fn take(&self, task: TaskRef) -> Option<Continuation> {
        let mut all = self.ready.lock();
        let index = all.iter().position(|ready| ready.task == task)?;
        Some(all.remove(index)?.continuation)
    }

    pub(super) fn take_oldest(&self) -> Option<Ready> {
        self.ready.lock().pop_front()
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
