//! The end of a mailbox: when its actor obeys a request to stop, and how the mailbox then closes.
//!
//! A *drain* refuses new messages at once, and takes effect after the queued ones. A *stop* takes effect after the current
//! message, but the mailbox accepts messages until the exiting actor calls `close_with`. The actor does not handle those that
//! are queued then: it discards them, or hands them on.

use super::queue::Queue;
use super::{AnyMailbox, Item, Mailbox, State};
use crate::hosting::final_exit::FinalExit;
use crate::lazy::SmallReason;
use crate::reason::ExitReason;
use crate::sync::Ordering;

/// How far a mailbox has come towards its end.
///
/// ```text
///            asked              close_if_due     close_with
/// a drain    refuses messages   drops events     passes on what is left
/// a stop                        drops events     refuses messages, and passes on what is left
/// ```
///
/// It is `repr(C)`, so that the flags lie next to the queue, which every push touches too.
#[repr(C)]
pub(super) struct Stopping {
    /// The exit reason that came with `request`.
    reason: Option<SmallReason>,
    request: StopRequest,
    refuses_messages: bool,
    is_closed: bool,
    /// Whether the actor has handled everything that was queued.
    is_drained: bool,
    /// Whether the exiting actor has left a cast unhandled.
    has_unhandled_cast: bool,
    /// Whether the actor has stopped with the reason `Normal`.
    is_normal: bool,
    /// Whether a drain is about to run out of time.
    is_overdue: bool,
    final_exit: FinalExit,
}

/// Whether, and when, the actor has been asked to stop.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StopRequest {
    No,
    /// After the queued messages. No more are accepted.
    WhenDone,
    /// After the current batch, regardless of any events that have arrived since.
    AfterBatch,
    /// After the current message.
    Now,
}

impl Stopping {
    pub(super) const NOT_BEGUN: Self = Self {
        reason: None,
        request: StopRequest::No,
        refuses_messages: false,
        is_closed: false,
        is_drained: false,
        has_unhandled_cast: false,
        is_normal: false,
        is_overdue: false,
        final_exit: FinalExit::Never,
    };

    /// Whether new messages are refused. The actor may still be handling the queued ones.
    #[inline]
    pub(super) fn refuses_messages(&self) -> bool {
        self.refuses_messages
    }

    /// Whether the actor takes nothing more from the mailbox, so that new events are dropped.
    #[inline]
    pub(super) fn is_closed(&self) -> bool {
        self.is_closed
    }

    #[inline]
    pub(super) fn is_requested(&self) -> bool {
        self.request != StopRequest::No
    }

    /// Whether the actor must stop after the current message.
    #[inline]
    pub(super) fn is_immediate(&self) -> bool {
        self.request == StopRequest::Now
    }

    #[inline]
    pub(super) fn marks_broadcasts(&self) -> bool {
        self.final_exit != FinalExit::Never
    }

    #[inline]
    fn ask(&mut self, request: StopRequest, reason: ExitReason) {
        self.reason = Some(reason.into());
        self.request = request;
    }

    /// Called when the actor asks for its next batch. If it must exit now, closes the mailbox and returns the exit reason.
    #[cold]
    pub(super) fn close_if_due(&mut self, has_queued: bool) -> Option<SmallReason> {
        match self.request {
            StopRequest::No => return None,
            StopRequest::WhenDone if has_queued => {
                self.request = StopRequest::AfterBatch;
                return None;
            }
            StopRequest::WhenDone | StopRequest::AfterBatch => self.is_drained = true,
            StopRequest::Now => {}
        }

        self.request = StopRequest::No;
        self.is_closed = true;
        self.is_normal = matches!(self.reason.as_deref(), Some(ExitReason::Normal));
        self.reason.take()
    }
}

impl<M: Send + 'static> Mailbox<M> {
    /// Refuses all further messages and events, and passes the queued ones to `take`, unless there are none. Returns how many
    /// accepted messages the actor has not begun.
    pub(crate) fn close_with(&self, take: impl FnOnce(&mut Queue<Item<M>>)) -> u64 {
        let mut locked = self.lock();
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
    /// Asks the actor to stop after the current message. The first reason wins.
    pub(crate) fn stop(&self, reason: ExitReason) {
        let mut locked = self.locked.lock();
        let state = &mut locked.state;
        if !state.stopping.is_closed && !state.stopping.is_immediate() {
            state.stopping.ask(StopRequest::Now, reason);
            self.update_attention(state);
            self.wake(locked);
        }
    }

    /// Stops accepting messages. Returns `false` if the mailbox had already stopped accepting them.
    pub(crate) fn shut(&self) -> bool {
        let mut locked = self.locked.lock();
        let state = &mut locked.state;
        if state.stopping.is_closed || state.stopping.refuses_messages {
            return false;
        }

        state.stopping.refuses_messages = true;
        let wakeups = state.take_waiting();
        drop(locked);

        if let Some(wakeups) = wakeups {
            wakeups.wake(self);
        }
        true
    }

    /// Stops accepting messages, and asks the actor to stop when it has handled the queued ones. The first reason wins.
    pub(crate) fn drain(&self, reason: ExitReason) {
        self.shut();
        let mut locked = self.locked.lock();
        let state = &mut locked.state;
        if !state.stopping.is_closed && !state.stopping.is_requested() {
            state.stopping.ask(StopRequest::WhenDone, reason);
            self.wake(locked);
        }
    }

    /// Whether the actor was asked to stop after the current message.
    pub(crate) fn is_stopping(&self) -> bool {
        self.locked.lock().state.stopping.is_immediate()
    }

    /// Whether the actor is exiting because it has finished draining its mailbox.
    #[cfg(feature = "ractor")]
    pub(crate) fn is_drained(&self) -> bool {
        self.locked.lock().state.stopping.is_drained
    }

    pub(crate) fn note_overdue(&self) {
        self.locked.lock().state.stopping.is_overdue = true;
    }

    pub(crate) fn is_overdue(&self) -> bool {
        self.locked.lock().state.stopping.is_overdue
    }

    /// Records that a handler has returned `Normal` as its error.
    pub(crate) fn note_stopped_normally(&self) {
        self.locked.lock().state.stopping.is_normal = true;
    }

    pub(crate) fn has_stopped_normally(&self) -> bool {
        self.locked.lock().state.stopping.is_normal
    }

    pub(crate) fn set_final_exit(&self, final_exit: FinalExit) {
        self.locked.lock().state.stopping.final_exit = final_exit;
    }

    /// Whether the actor is exiting, and no instance will follow it.
    pub(crate) fn ends_for_good(&self) -> bool {
        let stopping = &self.locked.lock().state.stopping;
        match stopping.final_exit {
            FinalExit::Never => false,
            FinalExit::IfNormal => stopping.is_normal,
            FinalExit::Next => true,
        }
    }

    /// Records a message that the exiting actor leaves. Returns whether it and all before it are calls: a call behind a lost cast
    /// must fail, or its reply would seem to confirm that cast.
    pub(crate) fn note_left(&self, is_call: bool) -> bool {
        let state = &mut self.locked.lock().state;
        if !is_call {
            state.stopping.has_unhandled_cast = true;
        }
        !state.stopping.has_unhandled_cast
    }

    /// Marks the mailbox as closed, and returns how many accepted messages the actor has not begun.
    #[inline]
    fn note_closed(&self, state: &mut State) -> u64 {
        state.stopping.is_closed = true;
        state.stopping.refuses_messages = true;
        state.is_actor_waiting = false;

        let unhandled = state.pushed.saturating_sub(self.handled());
        unhandled + self.postponed.load(Ordering::Relaxed)
    }
}
