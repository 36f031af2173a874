//! Whether an actor's start has succeeded, waiting until that is decided, and when its timeout restarts.

use super::{Core, Milestone, NotifyAt};
use crate::reason::ExitReason;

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
        self.milestones.has(Milestone::Started)
    }

    /// Records that the start has succeeded.
    pub(crate) fn note_started(&self) {
        let before = self.milestones.record(Milestone::Started);
        if before.has(Milestone::StartAwaited) {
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
        let before = self.milestones.record(Milestone::StartAwaited);
        if !before.has(Milestone::Started) {
            let _ = ended.await;
        }
        self.has_started()
    }
}
