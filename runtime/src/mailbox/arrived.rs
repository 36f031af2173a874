//! Appends messages from another node to a mailbox. For messages that have arrived together, the mailbox is locked only once,
//! and the actor is woken at most once.

use super::{Arrival, Item, Locked, Mailbox, Verdict};
use crate::mailbox::queue::Queue;
use crate::panics::discard;

/// Decoded messages that are about to enter a mailbox.
///
/// The first message is stored inline, so that a call, which is always delivered alone, needs no allocation here. As in a
/// [`Queue`], a panic in the `Drop` of a message is caught.
pub(crate) struct Arrived<M> {
    first: Option<Item<M>>,
    rest: Queue<Item<M>>,
}

impl<M: Send + 'static> Mailbox<M> {
    /// Moves messages from another node into the mailbox, even if there is no room. They stay in `messages` if the mailbox
    /// has stopped accepting messages.
    ///
    /// The [`Verdict`] says what to do about the sending node: nothing (`Go`), pause it, or close its session for ignoring a pause.
    pub(crate) fn push_arrived(&self, messages: &mut Arrived<M>, arrival: &Arrival<'_>) -> Verdict {
        let mut locked = self.shared.locked.lock();
        let Locked { state, queue } = &mut *locked;
        let count = messages.len();
        if state.stopping.refuses_messages() || count == 0 {
            // Nothing is queued, so there is no reason to pause the sender. The caller refuses what stays in `messages`.
            return Verdict::Go;
        }

        // A method can have a guard, which postpones its messages until a condition holds. The method is *full* once no more
        // of its messages may be postponed. The sending node must then pause that method, even if the mailbox has room.
        let has_full_methods = state.has_full_methods();
        let mut full_methods = Vec::new();
        while let Some(item) = messages.pop() {
            if has_full_methods && let Some(message) = item.message() {
                state.note_if_full((self.guarded_method_of)(message), &mut full_methods);
            }
            queue.push_back(item);
        }

        let verdict = self.note_arrived(state, count, full_methods, arrival);
        let was_waiting = std::mem::take(&mut state.is_actor_waiting);
        drop(locked);
        self.wake_if(was_waiting);
        verdict
    }
}

impl<M> Arrived<M> {
    #[inline]
    pub(crate) fn with_capacity(len: usize) -> Self {
        let rest = if len > 1 { Queue::with_capacity(len - 1) } else { Queue::default() };
        Self { first: None, rest }
    }

    /// Must not be called after [`Arrived::pop`].
    #[inline]
    pub(crate) fn push(&mut self, message: Item<M>) {
        match self.first {
            None => self.first = Some(message),
            Some(_) => self.rest.push_back(message),
        }
    }

    #[inline]
    pub(crate) fn pop(&mut self) -> Option<Item<M>> {
        if self.first.is_some() { self.first.take() } else { self.rest.pop_front() }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.rest.len()
    }
}

impl<M> Drop for Arrived<M> {
    #[inline]
    fn drop(&mut self) {
        if let Some(first) = self.first.take() {
            discard(first);
        }
    }
}
