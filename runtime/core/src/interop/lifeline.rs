//! The part of a relay that has no message type: whether it has a backlog, and why it has ended.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

use super::work::Work;
use crate::reason::ExitReason;

#[derive(Default)]
pub(super) struct Lifeline {
    pub(super) work: Arc<Work>,
    /// Why nothing more can be sent: the pid has exited, or one of the two nodes is gone.
    end: OnceLock<ExitReason>,
    has_backlog: AtomicBool,
    changed: Notify,
}

impl Lifeline {
    pub(super) fn end(&self) -> Option<&ExitReason> {
        self.end.get()
    }

    /// Makes the relay exit. The first reason wins.
    pub(super) fn end_with(&self, reason: ExitReason) {
        self.end.get_or_init(|| reason);
        self.changed.notify_waiters();

        // Unlike a stop, this lets the queued messages pass, so that they are counted.
        if let Some(relay) = self.work.actor() {
            let _ = relay.drain();
        }
    }

    pub(super) fn set_backlog(&self, has_backlog: bool) {
        self.has_backlog.store(has_backlog, Ordering::Release);
        self.changed.notify_waiters();
    }

    /// Waits until the relay has no backlog.
    pub(super) async fn until_sent(&self) {
        loop {
            let changed = self.changed.notified();
            if !self.has_backlog.load(Ordering::Acquire) {
                return;
            }
            changed.await;
        }
    }

    pub(super) async fn until_ended(&self) -> ExitReason {
        loop {
            let changed = self.changed.notified();
            if let Some(reason) = self.end() {
                return reason.clone();
            }
            changed.await;
        }
    }
}
