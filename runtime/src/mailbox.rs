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
//! Start with [`typed`], which moves the messages, and [`layout`]. This file has the operations that need no message type.

mod arrived;
mod contention;
mod guards;
mod item;
mod layout;
pub(crate) mod leftovers;
pub(crate) mod postponed;
mod pressure;
pub(crate) mod queue;
mod remote_backpressure;
mod remote_casts;
mod stopping;
mod thresholds;
mod typed;
mod waiting_calls;
mod waiting_senders;

pub(crate) use arrived::Arrived;
pub use item::Overflow;
pub(crate) use item::{AnyQueue, Baggage, Dropped, Fill, Item, Origin, Refused, Traced};
use layout::Locked;
pub(crate) use layout::{AnyMailbox, Mailbox};
pub(crate) use remote_backpressure::{Arrival, Verdict};
use typed::State;

use crate::actor::events::Info;
use crate::drain::work_tracking::{Incoming, Inlet};
use crate::sync::{MutexGuard, Ordering};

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
        if locked.state.stopping.is_closed() {
            return;
        }

        locked.state.tell_watches(Incoming::Event(&info));
        locked.queue.push_info(info);
        if is_urgent() {
            self.wake(locked);
        }
    }

    /// Like `push_info`, unless `is_redundant` finds that the queue ends with an event which serves as well. Returns `false`
    /// in that case. The watches learn of the event either way.
    pub(crate) fn push_info_unless(
        &self,
        info: Info,
        is_redundant: &dyn Fn(&dyn AnyQueue) -> bool,
    ) -> bool {
        let mut locked = self.locked.lock();
        if locked.state.stopping.is_closed() {
            return true;
        }

        locked.state.tell_watches(Incoming::Event(&info));
        if is_redundant(&locked.queue) {
            return false;
        }

        locked.queue.push_info(info);
        self.wake(locked);
        true
    }

    /// Calls `inspect` under the lock, with the queue and the number of messages that the overflow policy has dropped so far.
    pub(crate) fn inspect_queue<T>(&self, inspect: impl FnOnce(&dyn AnyQueue, u64) -> T) -> T {
        let locked = self.locked.lock();
        inspect(&locked.queue, locked.state.pressure.dropped)
    }

    /// Like `push_info`, for an event that the actor did not ask for. Returns `false` if the queue is too
    /// long.
    pub(crate) fn push_unasked(&self, info: Info) -> bool {
        let mut locked = self.locked.lock();
        let has_room = self.takes_unasked(&locked);
        if has_room && !locked.state.stopping.is_closed() {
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

    /// Reports each further message and event, until the watch is dropped.
    pub(crate) fn watch(&self, inlet: Inlet) {
        let state = &mut self.locked.lock().state;
        state.pressure.watches.retain(Inlet::is_open);
        state.pressure.watches.push(inlet);
        // Only the slow path of a push tells the watches, so every push must take it.
        state.known_room.forget();
    }

    /// Tells the watches of work that passes through no mailbox.
    pub(crate) fn report(&self, incoming: Incoming<'_>) {
        self.locked.lock().state.tell_watches(incoming);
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
