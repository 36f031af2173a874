//! The state that a router's first cast creates, and the events that wake the senders and the driver that wait on it.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Router;
use crate::diagnostics::dead_letters::DeadLetterReason;
use crate::routing::budget::Share;
use crate::routing::wait_clock::WaitClock;

/// The state that a router needs only for casts.
pub(in crate::routing) struct CastState {
    /// Identifies the router in a [`ReturnAddress`](crate::remote::returns::ReturnAddress).
    pub(super) id: u64,
    /// This router's part of the limit on queued casts.
    pub(super) share: Arc<Share>,
    /// Measures how long the address has had neither an instance nor a supervisor. Casts expire by this clock.
    pub(in crate::routing) clock: Mutex<WaitClock>,
    /// Tells the driver to check again whether its casts may keep waiting.
    pub(in crate::routing) supervision_changed: Notify,
    /// Notified when the driver begins to wait for an `init`.
    pub(super) starting: Notify,
    /// How often the queue was dropped because its child was removed. Each time, the waiting senders fail.
    pub(in crate::routing) removal_count: AtomicU64,
}

impl Router {
    /// Returns the state for casts. Its creation lists the router, so that returned casts and a shutdown can find it.
    pub(in crate::routing) fn cast_state(self: &Arc<Self>) -> &CastState {
        self.cast_state.get_or_init(|| CastState {
            id: self.context.register(Arc::downgrade(self)),
            share: Share::of(&self.context.budget),
            clock: Mutex::default(),
            supervision_changed: Notify::new(),
            starting: Notify::new(),
            removal_count: AtomicU64::new(0),
        })
    }

    /// Wakes the actors that wait at this router, because the `init` that has begun may in turn wait for one of them.
    ///
    /// To avoid that deadlock, an actor that waits for room may queue extra casts. An actor that only asks for the pid
    /// skips the queue, and so does the starting instance itself.
    pub(in crate::routing) fn note_starting(self: &Arc<Self>) {
        self.cast_state().starting.notify_waiters();
    }

    /// Wakes the senders that still wait for room after the queue has emptied. Each cast that leaves the queue wakes only one
    /// sender, so some remain if there were more senders than casts.
    pub(in crate::routing) async fn wake_remaining_senders(&self) {
        if let Some(cast_state) = self.cast_state.get() {
            cast_state.share.wake_remaining().await;
        }
    }

    /// Makes the driver check again whether its casts may keep waiting.
    pub(in crate::routing) fn wake_driver(&self) {
        if let Some(cast_state) = self.cast_state.get() {
            cast_state.supervision_changed.notify_waiters();
        }
    }

    /// Makes the accepted casts expire as soon as the address has neither an instance nor a supervisor.
    pub(in crate::routing) fn on_child_removed(&self) {
        if let Some(cast_state) = self.cast_state.get() {
            cast_state.clock.lock().note_removal();
        }
        self.wake_driver();
    }

    /// Drops the queued casts and callers, because the node shuts down.
    pub(in crate::routing) fn abandon(&self) {
        let casts = self.route.lock().take_casts();
        // Dropping a caller wakes it to try again. Holding the callers until the end does that outside of the lock, and
        // after the casts have become dead letters.
        let _callers = self.route.lock().take_callers();
        self.drop_casts(casts, &DeadLetterReason::Shutdown);

        self.wake_driver();
        if let Some(cast_state) = self.cast_state.get() {
            cast_state.share.wake_all();
        }
    }
}
