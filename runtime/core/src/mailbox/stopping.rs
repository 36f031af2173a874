//! The end of a mailbox: when its actor obeys a request to stop, and how the mailbox then closes.

use super::queue::Queue;
use super::sync::Ordering;
use super::{AnyMailbox, Item, Mailbox, State};
use crate::lazy::SmallReason;

/// Whether, and when, the actor has been asked to stop.
pub(super) enum StopRequest {
    No,
    /// After the queued messages. No more are accepted.
    WhenDone(SmallReason),
    /// After the current batch, regardless of any events that have arrived since.
    AfterBatch(SmallReason),
    /// After the current message.
    Now(SmallReason),
}

impl State {
    #[inline]
    pub(super) fn is_asked_to_stop(&self) -> bool {
        !matches!(self.stop_request, StopRequest::No)
    }

    /// Called when the actor asks for its next batch, which is the whole queue. Returns the exit reason if the actor
    /// must exit now.
    #[cold]
    pub(super) fn take_exit_reason(&mut self, has_queued: bool) -> Option<SmallReason> {
        match std::mem::replace(&mut self.stop_request, StopRequest::No) {
            StopRequest::No => None,
            StopRequest::WhenDone(reason) if has_queued => {
                self.stop_request = StopRequest::AfterBatch(reason);
                None
            }
            StopRequest::WhenDone(reason) | StopRequest::AfterBatch(reason) => {
                self.is_drained = true;
                Some(reason)
            }
            StopRequest::Now(reason) => Some(reason),
        }
    }
}

impl<M: Send + 'static> Mailbox<M> {
    /// Refuses all further messages and events, and passes the queued ones to `take`, unless there are none. Returns how many
    /// accepted messages the actor has not begun.
    pub(crate) fn close_with(&self, take: impl FnOnce(&mut Queue<Item<M>>)) -> u64 {
        let mut locked = self.shared.locked.lock();
        let unhandled = self.note_closed(&mut locked.state);
        let wakeups = locked.state.take_waiting();
        let mut queue = std::mem::take(&mut locked.queue);
        drop(locked);

        if !queue.is_empty() {
            take(&mut queue);
        }
        if let Some(wakeups) = wakeups {
            wakeups.wake(self);
        }
        unhandled
    }
}

impl AnyMailbox {
    /// Marks the mailbox as closed, and returns how many accepted messages the actor has not begun.
    #[inline]
    fn note_closed(&self, state: &mut State) -> u64 {
        state.is_closed = true;
        state.refuses_messages = true;
        state.is_actor_waiting = false;

        let unhandled = state.pushed.saturating_sub(self.handled());
        unhandled + self.postponed.load(Ordering::Relaxed)
    }
}
