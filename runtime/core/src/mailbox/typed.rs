//! A mailbox, and the way of a message through it.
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
//! *Events*, such as timers and exit signals, share the queue, but these counters ignore them. A message is *postponed* if its
//! method has a *guard*, a condition that does not hold yet. The actor sets that message aside, and it counts as handled here.
//!
//! An actor can be asked to exit in two ways. A *stop* takes effect after the current message. A *drain* refuses new messages,
//! and takes effect after the queued ones. When either takes effect, the mailbox is *closed*: the actor gets no further batch.

mod overflow;
#[cfg(test)]
mod test_helpers;

use std::future::poll_fn;
use std::ops::Deref;
use std::sync::OnceLock;
use std::task::{Context, Poll, Waker};

use coarsetime::Instant;

use super::contention::Backoff;
use super::pressure::Pressure;
use super::queue::Queue;
use super::stopping::Stopping;
use super::sync::{AtomicU64, Mutex, MutexGuard};
use super::thresholds::{Attention, KnownRoom};
use super::{AnyQueue, Item, Overflow};
use crate::lazy::{LazyBox, SmallReason};
use crate::reason::ExitReason;

/// The most slots that each queue of an idle mailbox keeps allocated. A busy mailbox keeps as many as it needs.
const IDLE_SLOTS_MAX: usize = 32;

/// The mailbox of an actor whose messages have the type `M`.
///
/// ```text
/// Mailbox
/// └─ Shared              called AnyMailbox when the message type is erased
///    ├─ handled, ...     the counters and settings that are read without the lock
///    └─ Mutex<Locked>    the lock
///       ├─ State         pushed, taken, and the other bookkeeping
///       └─ Queue         the messages and events
/// ```
///
/// These structs are `repr(C)`, so that the fields that the actor writes for each message stay apart from those that senders
/// write, in different cache lines.
#[repr(C)]
pub(crate) struct Mailbox<M> {
    pub(super) shared: Shared<Queue<Item<M>>>,
    /// Returns the index of a message's method, if that method has a guard.
    pub(super) guarded_method_of: fn(&M) -> Option<usize>,
}

/// A [`Mailbox`] with its message type erased, so that its methods are compiled only once. Every `Mailbox` dereferences to it.
pub(crate) type AnyMailbox = Shared<dyn AnyQueue>;

impl<M: Send + 'static> Deref for Mailbox<M> {
    type Target = AnyMailbox;

    #[inline]
    fn deref(&self) -> &AnyMailbox {
        &self.shared
    }
}

/// The data that an actor shares with its senders. `Q` is the type of the queue.
#[repr(C)]
pub(crate) struct Shared<Q: ?Sized> {
    /// How many messages the actor has handled. Only the actor writes it.
    pub(super) handled: AtomicU64,
    /// How many messages the actor has set aside until their guard holds. Only the actor writes it.
    pub(super) postponed: AtomicU64,
    /// Tells the actor to interrupt its batch for a stop request or for waiting senders.
    pub(super) attention: Attention,

    /// The number of unhandled messages, in the queue and the actor's batch together, at which the mailbox is full.
    pub(super) capacity: u64,
    /// How long a sender spins if another holds the lock.
    pub(super) backoff: Backoff,
    /// What happens to a message that finds the mailbox full.
    pub(super) overflow: Overflow,
    /// The size of one item in the queue.
    pub(super) slot_bytes: u16,
    /// The waker of the actor's task. It is kept, because a clone for each wait would cost two atomic operations.
    waker: OnceLock<Waker>,

    pub(super) locked: Mutex<Locked<Q>>,
}

/// The data under a mailbox's lock.
#[repr(C)]
pub(super) struct Locked<Q: ?Sized> {
    pub(super) state: State,
    /// The messages, and events such as timers and exit signals, that the actor has not taken yet.
    pub(super) queue: Q,
}

type LockedQueue<'a, M> = MutexGuard<'a, Locked<Queue<Item<M>>>>;

/// The bookkeeping of the queue. The fields that every push writes come first, so that they share a cache line.
#[repr(C)]
pub(super) struct State {
    /// How many messages were ever accepted and not evicted.
    pub(super) pushed: u64,
    /// The room that the last check has found. Senders need not read `handled` until it is used up.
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
    pub(crate) fn new(capacity: usize, overflow: Overflow) -> Self {
        let capacity = capacity.max(1) as u64;
        let shared = Shared {
            handled: AtomicU64::new(0),
            postponed: AtomicU64::new(0),
            attention: Attention::not_needed(),
            capacity,
            backoff: Backoff::new(),
            overflow,
            slot_bytes: size_of::<Item<M>>().min(u16::MAX.into()) as u16,
            waker: OnceLock::new(),
            locked: Mutex::new(Locked { state: State::new(capacity), queue: Queue::default() }),
        };
        Self { shared, guarded_method_of: |_| None }
    }

    /// Sets how to find the method of a message that has a guard.
    pub(crate) fn guarded(self, guarded_method_of: fn(&M) -> Option<usize>) -> Self {
        Self { guarded_method_of, ..self }
    }

    /// Appends a message from this node, if there is known to be room.
    ///
    /// Otherwise returns the message. The sender then takes a slow path, such as [`Mailbox::push_with_policy`], which counts
    /// the room again.
    #[inline]
    pub(crate) fn try_push(&self, message: M) -> Result<(), M> {
        let locked = match self.shared.locked.try_lock() {
            Some(locked) => locked,
            None => self.lock_contended(),
        };

        // A drain refuses messages from the moment it is requested, but a stop only once the exiting actor empties the queue.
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
        let mut locked = self.shared.locked.lock();
        if locked.state.may_have_backpressure() || locked.state.stopping.is_requested() {
            return self.take_slow_path(locked, batch, task);
        }

        // No bytes need accounting for here. Only messages from other nodes have a size, and recording one makes
        // `may_have_backpressure` true.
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
        let Locked { state, queue } = locked;
        state.batch_queued_at = state.queued_at;
        state.taken = state.pushed;

        if queue.is_empty() {
            state.is_actor_waiting = true;
            self.register_waker(task);
            queue.shrink(IDLE_SLOTS_MAX);
            batch.shrink(IDLE_SLOTS_MAX);
            return Poll::Pending;
        }

        // The senders get the empty batch as their queue, so its allocation is reused.
        state.is_actor_waiting = false;
        std::mem::swap(queue, batch);
        Poll::Ready(Ok(()))
    }

    /// Like [`Mailbox::take_queue`], but first obeys a stop request, and afterwards wakes the senders for which there is room.
    #[inline(never)]
    fn take_slow_path(
        &self,
        mut locked: LockedQueue<'_, M>,
        batch: &mut Queue<Item<M>>,
        task: &Context<'_>,
    ) -> Poll<Result<(), SmallReason>> {
        let has_queued = !locked.queue.is_empty();
        if locked.state.stopping.is_requested()
            && let Some(reason) = locked.state.stopping.close_if_due(has_queued)
        {
            return Poll::Ready(Err(reason));
        }

        // Messages from other nodes count against a byte limit until they are handled, so their size moves with them.
        locked.state.move_queue_bytes_to_batch();
        let polled = self.take_queue(&mut locked, batch, task);

        if !locked.state.pressure.waiting.is_empty() {
            let senders = self.take_waiters_for_batch(&mut locked.state);
            drop(locked);
            senders.wake(self);
        }
        polled
    }
}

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
    fn new(capacity: u64) -> Self {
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
