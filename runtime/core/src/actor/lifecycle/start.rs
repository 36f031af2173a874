//! Whether an actor's start has succeeded, and waiting until that is decided.

use std::sync::atomic::{AtomicU8, Ordering};

use super::{Core, NotifyAt};
use crate::reason::ExitReason;

/// Two bits that are never cleared. They spare a start that nobody awaits from taking a lock.
#[derive(Debug, Default)]
pub(super) struct Start(AtomicU8);

const HAS_SUCCEEDED: u8 = 1;
const IS_AWAITED: u8 = 2;

impl Core {
    pub(crate) fn has_started(&self) -> bool {
        self.start.0.load(Ordering::Acquire) & HAS_SUCCEEDED != 0
    }

    /// Records that the start has succeeded.
    pub(crate) fn note_started(&self) {
        if self.start.0.fetch_or(HAS_SUCCEEDED, Ordering::AcqRel) & IS_AWAITED != 0 {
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
        if self.start.0.fetch_or(IS_AWAITED, Ordering::AcqRel) & HAS_SUCCEEDED == 0 {
            let _ = ended.await;
        }
        self.has_started()
    }
}
