//! The way of a message through a [`Mailbox`].
//!
//! Senders append to a queue under a lock. The actor takes the whole queue as its next batch, and handles that batch outside
//! the lock. If the queue is empty, the actor waits, and the next sender wakes it.
//!
//! Three counters divide the accepted messages, from the oldest to the newest:
//!
//! ```text
//! 0              handled                   taken             pushed
//! ├─── handled ─────┼── the actor's batch ───┼─── the queue ───┤
//!                   └───────── the mailbox's length ───────────┘
//! ```
//!
//! `pushed` and `taken` are under the lock, in [`State`]. `handled` is an atomic, so that the actor can count without the lock.
//! *Events*, such as timers and exit signals, share the queue, but these counters ignore them.

mod overflow;
mod slow_take;
#[cfg(test)]
mod test_helpers;

use std::future::poll_fn;
use std::task::{Context, Poll};

use coarsetime::Instant;

use super::Item;
use super::layout::{AnyMailbox, Locked, LockedQueue, Mailbox};
use super::pressure::Pressure;
use super::queue::Queue;
use super::stopping::Stopping;
use super::thresholds::KnownRoom;
use crate::lazy::{LazyBox, SmallReason};
use crate::reason::ExitReason;

/// The most slots that each queue of an idle mailbox keeps allocated. A busy mailbox keeps as many as it needs.
const IDLE_SLOTS_MAX: usize = 32;

/// The bookkeeping of the queue. The fields that every push writes come first, so that they share a cache line.
#[repr(C)]
pub(super) struct State {
    /// How many messages were ever accepted and not evicted.
    pub(super) pushed: u64,
    /// How far `pushed` may grow before a sender must check the capacity again.
    pub(super) known_room: KnownRoom,
    /// Whether the actor has found the queue empty, so that the next sender must wake it.
    pub(super) is_actor_waiting: bool,

    /// The value of `pushed` when the actor last took the queue.
    pub(super) taken: u64,
    /// When the first message of the queue arrived. The clock is coarse, because it is read under the lock.
    pub(super) queued_at: Instant,
    /// When the first message of the actor's current batch arrived.
    pub(super) batch_queued_at: Instant,

    /// The senders that wait for room, and the size of the messages from other nodes.
    pub(super) pressure: LazyBox<Pressure>,
    /// Whether the actor has been asked to stop, and what the mailbox still accepts.
    pub(super) stopping: Stopping,
}

impl<M: Send + 'static> Mailbox<M> {
    /// Appends a message from this node, if there is known to be room.
    ///
    /// Otherwise returns the message. The sender then takes a slow path, such as [`Mailbox::push_with_policy`], which counts
    /// the room again.
    #[inline]
    pub(crate) fn try_push(&self, message: M) -> Result<(), M> {
        let locked = self.lock_as_sender();
        if locked.state.stopping.refuses_messages() || !locked.state.has_known_room() {
            return Err(message);
        }

        self.append(locked, Item::Message(message));
        Ok(())
    }

    /// Queues the message, and wakes the actor if it is waiting.
    ///
    /// Always inlined, because a call would copy the message once more.
    #[inline(always)]
    fn append(&self, mut locked: LockedQueue<'_, M>, message: Item<M>) {
        locked.state.note_pushed(1);
        locked.queue.push_back(message);

        let was_waiting = std::mem::take(&mut locked.state.is_actor_waiting);
        drop(locked);
        self.wake_if(was_waiting);
    }

    /// Awaits [`Mailbox::poll_take`]. It is cancel safe, because nothing is taken until the future completes.
    pub(crate) fn take(
        &self,
        batch: &mut Queue<Item<M>>,
    ) -> impl Future<Output = Result<(), ExitReason>> {
        poll_fn(move |task| self.poll_take(batch, task).map_err(|reason| reason.to_reason()))
    }

    /// Waits for messages, and moves them all into `batch`, which must be empty. Fails with the exit reason if the actor has
    /// to stop.
    ///
    /// Only the actor's own task calls this.
    #[inline]
    pub(crate) fn poll_take(
        &self,
        batch: &mut Queue<Item<M>>,
        task: &Context<'_>,
    ) -> Poll<Result<(), SmallReason>> {
        let mut locked = self.lock();
        if locked.state.needs_slow_take() {
            // The actor has been asked to stop, or senders may be waiting for room.
            return self.take_slow_path(locked, batch, task);
        }

        self.take_queue(&mut locked, batch, task)
    }

    /// Makes the queue the actor's next batch. If it is empty, the actor goes idle instead.
    #[inline(always)]
    fn take_queue(
        &self,
        locked: &mut Locked<Queue<Item<M>>>,
        batch: &mut Queue<Item<M>>,
        task: &Context<'_>,
    ) -> Poll<Result<(), SmallReason>> {
        locked.state.batch_queued_at = locked.state.queued_at;
        locked.state.taken = locked.state.pushed;

        if locked.queue.is_empty() {
            locked.state.is_actor_waiting = true;
            self.register_waker(task);
            locked.queue.shrink(IDLE_SLOTS_MAX);
            batch.shrink(IDLE_SLOTS_MAX);
            return Poll::Pending;
        }

        // The senders get the empty batch as their queue, so its allocation is reused.
        locked.state.is_actor_waiting = false;
        std::mem::swap(&mut locked.queue, batch);
        Poll::Ready(Ok(()))
    }
}

/// The part of a mailbox that does not depend on the type of its messages. A `Mailbox<M>` dereferences to it.
impl AnyMailbox {
    /// Stores the actor's waker. The first one stays valid, because only the actor's own task takes from the mailbox.
    #[inline]
    fn register_waker(&self, task: &Context<'_>) {
        self.waker.get_or_init(|| task.waker().clone());
    }

    /// Wakes the actor if it was waiting. Release the lock first, because the actor is about to need it.
    #[inline]
    pub(super) fn wake_if(&self, was_waiting: bool) {
        if was_waiting && let Some(waker) = self.waker.get() {
            waker.wake_by_ref();
        }
    }
}

impl State {
    /// The state of a mailbox that holds `capacity` messages.
    #[inline]
    pub(super) fn new(capacity: u64) -> Self {
        Self {
            pushed: 0,
            known_room: KnownRoom::new(capacity),
            is_actor_waiting: false,
            taken: 0,
            queued_at: Instant::from_ticks(0),
            batch_queued_at: Instant::from_ticks(0),
            pressure: LazyBox::default(),
            stopping: Stopping::NOT_BEGUN,
        }
    }

    /// Whether the mailbox is known to have room, from the last check of its capacity.
    ///
    /// An exact check must read `handled`, which is slow, because the actor writes that counter for every message.
    #[inline]
    pub(super) fn has_known_room(&self) -> bool {
        self.pushed < self.known_room.check_at
    }

    /// Records that `count` messages are added to the queue. `count` must be at least 1.
    #[inline]
    pub(super) fn note_pushed(&mut self, count: usize) {
        if self.queued() == 0 {
            self.queued_at = Instant::now_without_cache_update();
        }
        self.pushed += count as u64;
    }

    /// Returns the number of messages in the queue, not counting events.
    #[inline]
    pub(super) fn queued(&self) -> u64 {
        self.pushed - self.taken
    }
}
