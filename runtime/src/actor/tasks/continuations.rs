//! The closures of `Cx::then` whose futures have finished.
//!
//! They do not queue in the mailbox, because the actor must also run them after it has closed its mailbox. Instead, a numbered
//! [`ReadyMarker`] in the mailbox records when a future has finished, and wakes the actor. Closures share a marker if nothing has
//! arrived between them, so that chains of closures cannot fill the mailbox with markers.
//!
//! The actor finds a closure's place by reading ahead in its mailbox, because recording the position of the last cast would
//! slow every sender. Each turn runs only the closures that were ready, so that a chain cannot starve the mailbox.

pub(crate) mod look_ahead;

use std::cell::Cell;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};

use look_ahead::Scanner;
use parking_lot::Mutex;
use pin_project_lite::pin_project;
use tokio::sync::Notify;

use super::{TaskRef, Tasks};
use crate::actor::context::Continuation;
use crate::actor::events::Info;
use crate::mailbox::AnyMailbox;
use crate::panics::discard;

thread_local! {
    /// Set during the last poll of a future whose actor is out of time.
    static IS_LAST_POLL: Cell<bool> = const { Cell::new(false) };
}

/// When a closure runs, relative to the contents of its actor's mailbox.
#[derive(Clone, Copy)]
pub(crate) enum Order {
    /// After the casts and events that were queued when its future finished, as for `Cx::then`.
    Kept,
    /// Before all queued items, as for `Cx::then_ahead`.
    Ahead,
}

/// What an actor shares with the tasks of its continuations.
pub(crate) struct Continuations {
    /// A task takes the mailbox's lock while it holds this one.
    ready: Mutex<ReadyClosures>,
    /// The number of closures in `ready`, which the actor reads before each message.
    ready_len: AtomicUsize,
    pub(crate) scanner: Scanner,
    /// Wakes a stopping actor when a future has finished, or has been given up.
    pub(crate) progressed: Notify,
    is_expired: AtomicBool,
    /// Whether the actor has called `Cx::stop`, which does not wait for them.
    pub(crate) are_abandoned: AtomicBool,
}

/// The closures of each [`Order`], in the order in which their futures have finished.
#[derive(Default)]
struct ReadyClosures {
    kept: VecDeque<Ready>,
    ahead: VecDeque<Ready>,
    latest_marker: ReadyMarker,
}

pub(crate) struct Ready {
    pub(crate) task: TaskRef,
    pub(crate) continuation: Continuation,
    marker: ReadyMarker,
}

/// The event that follows everything that was queued when a future finished. An actor's markers are numbered from 1.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReadyMarker(u64);

impl ReadyClosures {
    const fn of(&mut self, order: Order) -> &mut VecDeque<Ready> {
        match order {
            Order::Kept => &mut self.kept,
            Order::Ahead => &mut self.ahead,
        }
    }
}

impl Continuations {
    pub(crate) fn new(scanner: Scanner) -> Self {
        Self {
            ready: Mutex::default(),
            ready_len: AtomicUsize::new(0),
            scanner,
            progressed: Notify::new(),
            is_expired: AtomicBool::new(false),
            are_abandoned: AtomicBool::new(false),
        }
    }

    /// Queues a closure, and wakes the actor.
    pub(crate) fn push(
        &self,
        order: Order,
        task: TaskRef,
        continuation: Continuation,
        mailbox: &AnyMailbox,
    ) {
        let mut ready = self.ready.lock();
        // An actor that finds the marker must also find this count. It then waits for the lock, and so finds the closure.
        self.ready_len.fetch_add(1, Ordering::SeqCst);

        let next = ReadyMarker(ready.latest_marker.0 + 1);
        if mailbox.push_info_unless(Info::new(next), &|queue| self.scanner.ends_with_marker(queue))
        {
            ready.latest_marker = next;
        }

        let marker = ready.latest_marker;
        ready.of(order).push_back(Ready { task, continuation, marker });
    }

    /// Whether any closure is ready, even a cancelled one.
    #[inline]
    pub(crate) fn has_ready(&self) -> bool {
        self.ready_len.load(Ordering::SeqCst) > 0
    }

    pub(crate) fn count_ready(&self, order: Order) -> usize {
        self.ready.lock().of(order).len()
    }

    /// Counts the closures that keep their order, and whose marker is `last` or an earlier one.
    pub(crate) fn count_kept_until(&self, last: ReadyMarker) -> usize {
        self.ready.lock().kept.partition_point(|ready| ready.marker <= last)
    }

    pub(crate) fn take_oldest(&self, order: Order) -> Option<Ready> {
        let oldest = self.ready.lock().of(order).pop_front()?;
        self.ready_len.fetch_sub(1, Ordering::SeqCst);
        Some(oldest)
    }

    /// Gives each running future its last poll. No further future begins.
    pub(crate) fn expire(&self, tasks: &Tasks) {
        if !self.is_expired.swap(true, Ordering::SeqCst) {
            tasks.wake_continuations();
        }
    }

    /// Runs a future, and returns `None` if it is still pending after its last poll. The future must not panic.
    pub(crate) fn until_expired<F>(self: &Arc<Self>, work: F) -> UntilExpired<F> {
        UntilExpired { work, shared: Arc::clone(self), has_begun: false }
    }
}

pin_project! {
    /// See [`Continuations::until_expired`].
    pub(crate) struct UntilExpired<F> {
        #[pin]
        work: F,
        shared: Arc<Continuations>,
        has_begun: bool,
    }
}

impl<F: Future> Future for UntilExpired<F> {
    type Output = Option<F::Output>;

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        if !this.shared.is_expired.load(Ordering::SeqCst) {
            *this.has_begun = true;
            return this.work.poll(task).map(Some);
        }
        if !*this.has_begun {
            return Poll::Ready(None);
        }

        IS_LAST_POLL.set(true);
        let polled = this.work.poll(task);
        IS_LAST_POLL.set(false);
        match polled {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending => Poll::Ready(None),
        }
    }
}

impl Drop for Continuations {
    fn drop(&mut self) {
        let ReadyClosures { kept, ahead, .. } = self.ready.get_mut();
        for ready in ahead.drain(..).chain(kept.drain(..)) {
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
