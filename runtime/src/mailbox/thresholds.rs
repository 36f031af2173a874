//! Two counts of messages, below which the senders and the actor stay on their fast paths.

use super::{AnyMailbox, Overflow, State};
use crate::sync::{AtomicU64, Ordering};

/// A threshold that every count of messages has reached.
const ALWAYS: u64 = 0;

/// A threshold that no count of messages reaches.
const NEVER: u64 = u64::MAX;

/// The count of handled messages from which the actor checks between messages for a stop request and for waiting senders.
pub(super) struct Attention(AtomicU64);

impl Attention {
    #[inline]
    pub(super) fn not_needed() -> Self {
        Self(AtomicU64::new(NEVER))
    }

    #[inline]
    pub(super) fn is_due(&self, handled: u64) -> bool {
        handled >= self.0.load(Ordering::Acquire)
    }

    #[inline]
    pub(super) fn update(&self, state: &State, capacity: u64) {
        let threshold = if state.stopping.is_immediate() || state.pressure.waiting.has_senders() {
            ALWAYS
        } else if state.pressure.waiting.is_empty() {
            NEVER
        } else {
            state.pushed.saturating_sub(capacity / 2)
        };
        self.0.store(threshold, Ordering::Release);
    }
}

/// The room that the last check has found.
pub(super) struct KnownRoom {
    /// The count of `pushed` at which the next check is due.
    pub(super) check_at: u64,
}

impl KnownRoom {
    #[inline]
    pub(super) fn new(capacity: u64) -> Self {
        Self { check_at: capacity }
    }

    /// Sends the next push down the slow path.
    #[inline]
    pub(super) fn forget(&mut self) {
        self.check_at = ALWAYS;
    }
}

impl AnyMailbox {
    /// Whether there is room for a message. This is the slow path, for when the fast check in `push` is inconclusive.
    #[cold]
    pub(super) fn has_room_for(&self, method: Option<usize>, state: &mut State) -> bool {
        !state.is_full(method) && !state.has_call_before(None) && self.has_room(state)
    }

    pub(super) fn has_room(&self, state: &mut State) -> bool {
        state.has_known_room() || self.recheck_room(state)
    }

    /// Checks for room, and sets the count of `pushed` at which the next check is due.
    #[cold]
    pub(super) fn recheck_room(&self, state: &mut State) -> bool {
        let full_at = self.full_at(state);
        // The short path of a waiting cast must leave the reserved room to the senders that came before it.
        let free_until = full_at.saturating_sub(state.pressure.waiting.reserved());
        let checks_all = state.has_full_methods() || !state.pressure.calls.is_empty();
        state.known_room.check_at =
            if checks_all || state.is_watched() { ALWAYS } else { free_until };
        state.pushed < full_at
    }

    /// The count of `pushed` at which the mailbox is full.
    pub(super) fn full_at(&self, state: &State) -> u64 {
        let gone = match self.overflow {
            Overflow::DropOldest => state.taken,
            Overflow::Refuse | Overflow::Wait | Overflow::DropNewest => self.handled(),
        };
        gone.saturating_add(self.capacity)
    }

    /// With `DropOldest`, treats the queued messages as already taken if the actor has finished its batch. Called
    /// before a reply is sent.
    ///
    /// The reply wakes the caller, whose next message can arrive before or after the actor takes the queue. If it
    /// arrives before, it would otherwise evict a message that the actor is ready to handle.
    #[inline]
    pub(crate) fn protect_queued(&self) {
        if !self.overflow.evicts() {
            return;
        }

        let state = &mut self.locked.lock().state;
        let has_finished_batch = self.handled() >= state.taken;
        if has_finished_batch && state.queued() <= self.capacity && !state.is_watched() {
            state.known_room.check_at = state.pushed.saturating_add(self.capacity);
        }
    }
}
