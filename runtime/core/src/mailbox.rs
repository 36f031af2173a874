//! The bounded queue of one actor.
//!
//! Senders push under a short lock, and wake the actor only if it is waiting. The actor takes the whole queue at once,
//! and handles that batch outside of the lock. Whether it is waiting is recorded under the same lock as the queue,
//! so no wake-up can be lost, and correctness does not depend on the ordering of atomics.
//!
//! Messages count against the capacity. Events (an [`Info`], such as a down, an exit, a timer or a node event) do not,
//! because there are never more of them than the actor has asked for. Exit signals that are sent with `exit` are the
//! exception, and have their own limit.
//!
//! Events share the queue with messages, so a `Down` follows the messages that were sent before it. A bounded tokio channel
//! would need a semaphore operation for each message, and a second queue for events.
//!
//! Start with [`typed`], which declares the mailbox and moves its messages. This file has the operations that need no message type.

mod arrived;
mod contention;
mod guards;
mod item;
pub(crate) mod leftovers;
pub(crate) mod postponed;
mod pressure;
pub(crate) mod queue;
mod remote_backpressure;
mod remote_casts;
mod stopping;
mod sync;
mod typed;
mod waiting_calls;
mod waiting_senders;

pub(crate) use arrived::Arrived;
pub use item::Overflow;
pub(crate) use item::{AnyQueue, Baggage, Dropped, Fill, Item, Origin, Refused, Traced};
pub(crate) use remote_backpressure::{Arrival, Verdict};
use stopping::StopRequest;
use sync::{MutexGuard, Ordering};
use typed::{ALWAYS, Locked, State};
pub(crate) use typed::{AnyMailbox, Mailbox};

use crate::actor::events::Info;
use crate::drain::work_tracking::{Incoming, Inlet};
use crate::reason::ExitReason;

/// How many messages a mailbox holds, unless the actor or the spawn sets another capacity.
///
/// 65,536 small messages take a few megabytes, and leave room for any burst that an actor can handle within a second.
pub const CAPACITY_DEFAULT: usize = 65_536;

/// How many bytes of encoded messages from other nodes a mailbox holds.
///
/// Above this limit, the mailbox counts as full for messages from other nodes, however few it holds. A single message
/// is always accepted. The limit is 64 MiB, which is half the size of the largest message.
pub const REMOTE_BYTES_MAX: usize = 64 << 20;

/// How many entries the queue may hold beyond its capacity before events that the actor did not ask for are dropped.
const UNASKED_MAX: u64 = 65_536;

type LockedQueue<'a> = MutexGuard<'a, Locked<dyn AnyQueue>>;

impl AnyMailbox {
    /// Appends an event. A closed mailbox drops the event, because its actor has exited.
    pub(crate) fn push_info(&self, info: Info) {
        self.push_info_waking_if(info, &|| true);
    }

    /// Like `push_info`, but wakes the actor only if `is_urgent` returns `true`. `is_urgent` is called under
    /// the lock.
    pub(crate) fn push_info_waking_if(&self, info: Info, is_urgent: &dyn Fn() -> bool) {
        let mut locked = self.locked.lock();
        if locked.state.is_closed {
            return;
        }

        locked.state.tell_watches(Incoming::Event(&info));
        locked.queue.push_info(info);
        if is_urgent() {
            self.wake(locked);
        }
    }

    /// Like `push_info`, for an event that the actor did not ask for. Returns `false` if the queue is too
    /// long.
    pub(crate) fn push_unasked(&self, info: Info) -> bool {
        let mut locked = self.locked.lock();
        let has_room = self.takes_unasked(&locked);
        if has_room && !locked.state.is_closed {
            locked.state.tell_watches(Incoming::Event(&info));
            locked.queue.push_info(info);
            self.wake(locked);
        }
        has_room
    }

    /// Whether `push_unasked` would accept an event.
    pub(crate) fn has_room_unasked(&self) -> bool {
        self.takes_unasked(&self.locked.lock())
    }

    fn takes_unasked(&self, locked: &LockedQueue<'_>) -> bool {
        (locked.queue.len() as u64) < self.capacity.saturating_add(UNASKED_MAX)
    }

    /// Asks the actor to stop after the current message. The first reason wins.
    pub(crate) fn stop(&self, reason: ExitReason) {
        let mut locked = self.locked.lock();
        let state = &mut locked.state;
        if !state.is_closed && !matches!(state.stop_request, StopRequest::Now(_)) {
            state.stop_request = StopRequest::Now(reason.into());
            self.update_attention(state);
            self.wake(locked);
        }
    }

    /// Stops accepting messages. Returns `false` if the mailbox had already stopped accepting them.
    pub(crate) fn shut(&self) -> bool {
        let mut locked = self.locked.lock();
        let state = &mut locked.state;
        if state.is_closed || state.refuses_messages {
            return false;
        }

        state.refuses_messages = true;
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
        if !state.is_closed && matches!(state.stop_request, StopRequest::No) {
            state.stop_request = StopRequest::WhenDone(reason.into());
            self.wake(locked);
        }
    }

    /// Reports each further message and event, until the watch is dropped.
    pub(crate) fn watch(&self, inlet: Inlet) {
        let state = &mut self.locked.lock().state;
        state.pressure.watches.retain(Inlet::is_open);
        state.pressure.watches.push(inlet);
        // Only the slow path of a push tells the watches, so every push must take it.
        state.room_check_threshold = ALWAYS;
    }

    /// Tells the watches of work that passes through no mailbox.
    pub(crate) fn report(&self, incoming: Incoming<'_>) {
        self.locked.lock().state.tell_watches(incoming);
    }

    /// Whether the actor was asked to stop after the current message.
    pub(crate) fn is_stopping(&self) -> bool {
        matches!(self.locked.lock().state.stop_request, StopRequest::Now(_))
    }

    /// Whether the actor is exiting because it has finished draining its mailbox.
    #[cfg(feature = "ractor")]
    pub(crate) fn is_drained(&self) -> bool {
        self.locked.lock().state.is_drained
    }

    /// With `DropOldest`, treats the queued messages as already taken if the actor has finished its batch. Called
    /// before a reply is sent.
    ///
    /// The reply wakes the caller, whose next message can arrive before or after the actor takes the queue. If it
    /// arrives before, it would otherwise evict a message that the actor is ready to handle.
    #[inline]
    pub(crate) fn protect_queued(&self) {
        if self.overflow != Overflow::DropOldest {
            return;
        }

        let state = &mut self.locked.lock().state;
        let has_finished_batch = self.handled() >= state.taken;
        if has_finished_batch && state.queued() <= self.capacity && !state.is_watched() {
            state.room_check_threshold = state.pushed.saturating_add(self.capacity);
        }
    }

    /// Counts messages that the actor inherits from another instance, as if it had taken them from the queue.
    pub(crate) fn note_inherited(&self, count: u64) {
        let mut locked = self.locked.lock();
        let state = &mut locked.state;
        state.pushed += count;
        state.taken += count;
    }

    /// Notes that the actor has taken one more message.
    #[inline]
    pub(crate) fn note_handled(&self) {
        let handled = self.handled.load(Ordering::Relaxed);
        self.handled.store(handled + 1, Ordering::Relaxed);
    }

    /// Returns the average encoded size of a message in the actor's current batch. Local messages count as 0 bytes.
    pub(crate) fn batch_bytes_each(&self) -> u64 {
        self.locked.lock().state.pressure.batch_bytes_each
    }

    /// How many messages the mailbox holds. The same number may be postponed in addition.
    pub(crate) fn capacity(&self) -> u64 {
        self.capacity
    }

    /// Notes how many messages wait for their guard.
    pub(crate) fn note_postponed(&self, count: u64) {
        self.postponed.store(count, Ordering::Relaxed);
    }

    /// Records a message that the exiting actor leaves. Returns whether it and all before it are calls: a call behind a lost cast
    /// must fail, or its reply would seem to confirm that cast.
    pub(crate) fn note_left(&self, is_call: bool) -> bool {
        let state = &mut self.locked.lock().state;
        if !is_call {
            state.has_unhandled_cast = true;
        }
        !state.has_unhandled_cast
    }

    /// Counts a postponed message that was dropped.
    pub(crate) fn note_dropped(&self) {
        self.locked.lock().state.pressure.dropped += 1;
    }

    /// Returns the number of messages handled so far.
    #[inline]
    pub(crate) fn handled(&self) -> u64 {
        self.handled.load(Ordering::Relaxed)
    }

    /// Whether messages or events have arrived since the actor took its batch.
    pub(crate) fn has_queued(&self) -> bool {
        !self.locked.lock().queue.is_empty()
    }

    /// Returns how full the mailbox is, and how long the oldest message has waited.
    pub(crate) fn fill(&self) -> Fill {
        let state = &self.locked.lock().state;
        let handled = self.handled();
        let len = state.pushed.saturating_sub(handled);
        let in_batch = len.saturating_sub(state.queued());
        let since = if in_batch > 0 { state.batch_queued_at } else { state.queued_at };
        let oldest =
            if len > 0 && since.as_ticks() > 0 { Some(since.elapsed().into()) } else { None };

        Fill {
            len,
            bytes: len * u64::from(self.slot_bytes) + state.held_bytes(handled),
            handled,
            postponed: self.postponed.load(Ordering::Relaxed),
            is_waiting: state.is_actor_waiting,
            dropped: state.pressure.dropped,
            capacity: self.capacity,
            oldest,
        }
    }

    /// Releases the lock, and then wakes the actor if it is waiting.
    fn wake(&self, mut locked: LockedQueue<'_>) {
        let was_waiting = std::mem::take(&mut locked.state.is_actor_waiting);
        drop(locked);
        self.wake_if(was_waiting);
    }

    /// Whether there is room for a message. This is the slow path, for when the fast check in `push` is inconclusive.
    #[cold]
    fn has_room_for(&self, method: Option<usize>, state: &mut State) -> bool {
        !state.is_full(method) && !state.has_call_before(None) && self.has_room(state)
    }

    fn has_room(&self, state: &mut State) -> bool {
        state.pushed < state.room_check_threshold || self.recheck_room(state)
    }

    /// Checks for room, and sets the count of `pushed` at which the next check is due.
    #[cold]
    fn recheck_room(&self, state: &mut State) -> bool {
        let full_at = self.full_at(state);
        // The short path of a waiting cast must leave the reserved room to the senders that came before it.
        let free_until = full_at.saturating_sub(state.pressure.waiting.reserved());
        let checks_all = state.has_full_methods() || !state.pressure.calls.is_empty();
        state.room_check_threshold =
            if checks_all || state.is_watched() { ALWAYS } else { free_until };
        state.pushed < full_at
    }

    /// The count of `pushed` at which the mailbox is full.
    fn full_at(&self, state: &State) -> u64 {
        let gone = match self.overflow {
            Overflow::DropOldest => state.taken,
            Overflow::Refuse | Overflow::Wait | Overflow::DropNewest => self.handled(),
        };
        gone.saturating_add(self.capacity)
    }
}

impl std::fmt::Debug for AnyMailbox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mailbox").field("fill", &self.fill()).finish_non_exhaustive()
    }
}

#[cfg(all(test, starlings_loom))]
mod loom_tests;
#[cfg(test)]
mod recorder;
#[cfg(all(test, not(starlings_loom)))]
mod tests;
