//! Whether an actor's start has succeeded, waiting until that is decided, and when its timeout restarts.

use std::sync::atomic::{AtomicU8, Ordering};

use super::{Core, NotifyAt};
use crate::reason::ExitReason;

/// Two bits that are never cleared. They spare a start that nobody awaits from taking a lock.
#[derive(Debug, Default)]
pub(super) struct Start(AtomicU8);

const HAS_SUCCEEDED: u8 = 1;
const IS_AWAITED: u8 = 2;

/// Whether `init` is waiting in one of the node's queues. If so, its timeout starts again when it expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartWait {
    None,
    Queued,
    /// `init` has left the queue since its timeout began.
    Over,
}

impl Core {
    pub(crate) fn set_start_wait(&self, wait: StartWait) {
        self.lifecycle.lock().start_wait = wait;
    }

    /// Called when the timeout of `init` has expired. Returns whether the timeout restarts, which it does if `init` has
    /// spent part of it in a queue.
    pub(crate) fn take_start_wait(&self) -> bool {
        let wait = &mut self.lifecycle.lock().start_wait;
        let has_waited = *wait != StartWait::None;
        if *wait == StartWait::Over {
            *wait = StartWait::None;
        }
        has_waited
    }

    pub(crate) fn has_started(&self) -> bool {
        self.start.0.load(Ordering::Acquire) & HAS_SUCCEEDED != 0
    }

    /// Records that the start has succeeded.
    pub(crate) fn note_started(&self) {
        let before = self.start.0.fetch_or(HAS_SUCCEEDED, Ordering::AcqRel);
        if before & IS_AWAITED != 0 {
            let waiters = self.lifecycle.lock().take_waiters(NotifyAt::Started);
            for waiter in waiters {
                (waiter.notify)(&ExitReason::Normal);
            }
        }
    }

    /// Waits until the actor has started, or has failed to start and has exited. Returns whether it has started.
    pub(crate) async fn until_init_ends(&self) -> bool {
        if self.has_started() {
            return true;
        }

        // The waiter is added first, so either the actor finds it, or this task sees the start.
        let ended = self.when(NotifyAt::Started);
        let before = self.start.0.fetch_or(IS_AWAITED, Ordering::AcqRel);
        if before & HAS_SUCCEEDED == 0 {
            let _ = ended.await;
        }
        self.has_started()
    }
}
