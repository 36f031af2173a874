//! The part of a relay that has no message type: whether it has a backlog, and why it has ended.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

use super::work::{Work, is_exiting, until_quiet};
use crate::reason::ExitReason;

#[derive(Default)]
pub(super) struct Lifeline {
    pub(super) work: Arc<Work>,
    /// Why nothing more can be sent: the pid has exited, or one of the two nodes is gone.
    end: OnceLock<ExitReason>,
    has_backlog: AtomicBool,
    /// Whether the relay has taken its last message.
    is_closed: AtomicBool,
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

    pub(super) fn note_closed(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.changed.notify_waiters();
    }

    /// Waits until the relay has taken the messages that were cast to it so far.
    pub(super) async fn until_taken(&self) {
        until_quiet(vec![Arc::clone(&self.work)]).await;

        // A relay that is draining answers no probe, but still takes its messages.
        if self.work.actor().is_some_and(is_exiting) {
            self.until(|| self.is_closed.load(Ordering::Acquire)).await;
        }
    }

    /// Waits until the relay has no backlog.
    pub(super) async fn until_sent(&self) {
        self.until(|| !self.has_backlog.load(Ordering::Acquire)).await;
    }

    async fn until(&self, condition: impl Fn() -> bool) {
        loop {
            let changed = self.changed.notified();
            if condition() {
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
