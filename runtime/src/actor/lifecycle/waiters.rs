//! Callbacks that wait for an actor to start, to be asked to stop, or to exit. They are called outside of its lock.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{Core, Extras, Lifecycle, Stage};
use crate::panics::send_answer;
use crate::reason::ExitReason;

/// Waiters that have given up are removed only once the list of exit waiters has at least this many entries.
const END_WAITERS_SWEEP: usize = 64;

/// A callback that waits for an actor to stop or exit.
pub(super) struct ExitWaiter {
    pub(super) at: NotifyAt,
    pub(super) notify: Box<dyn FnOnce(&ExitReason) + Send>,
    gave_up: Box<dyn Fn() -> bool + Send>,
}

/// When a waiter is called.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NotifyAt {
    /// When the actor has started, or like `TornDown` if its start fails.
    Started,
    /// When the actor is asked to stop. The callback runs instead of the stop.
    StopRequested,
    /// When the actor has exited, before anyone else is notified.
    Exited,
    /// When the actor has released everything that it held.
    TornDown,
    /// Like `TornDown`, or earlier if the actor is waiting for a child that may be the waiter.
    Unanswerable,
}

impl Core {
    /// Calls `notify` when the actor has exited and is torn down, or immediately if that has already happened.
    /// `gave_up` returns whether the waiter has given up, so that waiters do not accumulate on a long-lived actor.
    pub(crate) fn on_end(
        &self,
        notify: Box<dyn FnOnce(&ExitReason) + Send>,
        gave_up: Box<dyn Fn() -> bool + Send>,
    ) {
        self.wait(ExitWaiter { at: NotifyAt::TornDown, notify, gave_up });
    }

    /// Like [`Core::on_end`], for a call whose `Reply` was dropped. The caller may be a child that the actor waits for.
    pub(crate) fn on_unanswerable(
        &self,
        notify: Box<dyn FnOnce(&ExitReason) + Send>,
        gave_up: Box<dyn Fn() -> bool + Send>,
    ) {
        self.wait(ExitWaiter { at: NotifyAt::Unanswerable, notify, gave_up });
    }

    /// Adds a waiter, or calls it at once if its moment has passed.
    fn wait(&self, waiter: ExitWaiter) {
        let mut lifecycle = self.lifecycle.lock();
        let exit = &lifecycle.exit_state;
        let has_passed = match exit.stage() {
            Stage::TornDown => true,
            Stage::Lingering => exit.has_released_callers && waiter.at == NotifyAt::Unanswerable,
            Stage::Running | Stage::Decided | Stage::Exited => false,
        };

        if has_passed && let Some(reason) = exit.reason().cloned() {
            drop(lifecycle);
            (waiter.notify)(&reason);
        } else {
            lifecycle.add_waiter(waiter);
        }
    }

    /// Calls `act` when the actor has exited, before the exit is reported to others, or immediately if it has already
    /// exited. `gave_up` is as in [`Core::on_end`].
    pub(crate) fn at_end(
        &self,
        act: Box<dyn FnOnce() + Send>,
        gave_up: Box<dyn Fn() -> bool + Send>,
    ) {
        let mut lifecycle = self.lifecycle.lock();
        if lifecycle.exit_state.has_exited() {
            drop(lifecycle);
            return act();
        }

        let notify = Box::new(|_: &ExitReason| act());
        lifecycle.add_waiter(ExitWaiter { at: NotifyAt::Exited, notify, gave_up });
    }

    /// Intercepts the actor's first stop request: `act` is called instead of stopping the actor.
    pub(crate) fn at_stop(&self, act: Box<dyn FnOnce(&ExitReason) + Send>) {
        let mut lifecycle = self.lifecycle.lock();
        if !lifecycle.exit_state.has_exited() {
            let gave_up = Box::new(|| false);
            lifecycle.extras.exit_waiters.push(ExitWaiter {
                at: NotifyAt::StopRequested,
                notify: act,
                gave_up,
            });
        }
    }

    /// Passes a stop request to the callbacks of [`Core::at_stop`]. Returns `true` if there were any, in which case
    /// they have taken over the request.
    pub(crate) fn intercept_stop(&self, reason: &ExitReason) -> bool {
        let waiters = self.lifecycle.lock().take_waiters(NotifyAt::StopRequested);
        let is_intercepted = !waiters.is_empty();
        for waiter in waiters {
            (waiter.notify)(reason);
        }
        is_intercepted
    }

    /// Resolves to the exit reason once the actor has exited and has been torn down.
    pub(crate) fn when_exited(&self) -> oneshot::Receiver<ExitReason> {
        self.when(NotifyAt::TornDown)
    }

    /// See [`Core::on_unanswerable`].
    pub(crate) fn when_unanswerable(&self) -> oneshot::Receiver<ExitReason> {
        self.when(NotifyAt::Unanswerable)
    }

    pub(super) fn when(&self, at: NotifyAt) -> oneshot::Receiver<ExitReason> {
        let (sender, receiver) = oneshot::channel();
        let shared = Arc::new(Mutex::new(Some(sender)));
        let watched = Arc::clone(&shared);
        self.wait(ExitWaiter {
            at,
            notify: Box::new(move |reason| {
                if let Some(sender) = shared.lock().take() {
                    send_answer(sender, reason.clone());
                }
            }),
            gave_up: Box::new(move || {
                watched.lock().as_ref().is_none_or(oneshot::Sender::is_closed)
            }),
        });
        receiver
    }

    /// Fails the calls that a lingering actor has left unanswered. Returns `false` if the actor is not lingering, or has
    /// done so before.
    pub(crate) fn release_callers(&self) -> bool {
        let mut lifecycle = self.lifecycle.lock();
        let exit = &mut lifecycle.exit_state;
        if exit.has_released_callers {
            return false;
        }
        let Some(reason) = exit.reason_if_in(Stage::Lingering).cloned() else { return false };

        exit.has_released_callers = true;
        let waiters = lifecycle.take_waiters(NotifyAt::Unanswerable);
        drop(lifecycle);

        for waiter in waiters {
            (waiter.notify)(&reason);
        }
        true
    }

    /// Records that the actor has released everything that it held, and wakes those who await its exit.
    pub(crate) fn mark_torn_down(&self, reason: &ExitReason) {
        let waiters = {
            let mut lifecycle = self.lifecycle.lock();
            lifecycle.exit_state.mark_torn_down();
            let Some(extras) = lifecycle.extras.if_allocated() else { return };
            std::mem::take(&mut extras.exit_waiters)
        };

        for waiter in waiters {
            // A waiter for a stop request is dropped, because that request can no longer come.
            if waiter.at != NotifyAt::StopRequested {
                (waiter.notify)(reason);
            }
        }
    }
}

impl Lifecycle {
    fn add_waiter(&mut self, waiter: ExitWaiter) {
        let Extras { exit_waiters, swept_len, .. } = &mut *self.extras;
        // Sweeping only when the list has doubled keeps the amortized cost of a waiter constant.
        if exit_waiters.len() >= END_WAITERS_SWEEP.max(2 * *swept_len) {
            exit_waiters.retain(|waiter| !(waiter.gave_up)());
            *swept_len = exit_waiters.len();
        }
        exit_waiters.push(waiter);
    }

    #[inline]
    pub(super) fn take_waiters(&mut self, at: NotifyAt) -> Vec<ExitWaiter> {
        let Some(extras) = self.extras.if_allocated() else { return Vec::new() };
        extras.exit_waiters.extract_if(.., |waiter| waiter.at == at).collect()
    }
}
