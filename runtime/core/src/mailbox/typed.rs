//! A mailbox, and the way of a message through it.
//!
//! Senders append to a queue under a lock. The actor takes the whole queue as its next batch, and handles that batch outside
//! the lock. If the queue is empty, the actor waits, and the next sender wakes it.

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
use super::stopping::StopRequest;
use super::sync::{AtomicU64, Mutex, MutexGuard};
use super::{AnyQueue, Item, Overflow};
use crate::lazy::{LazyBox, SmallReason};
use crate::reason::ExitReason;

/// The most slots that each queue of an idle mailbox keeps allocated. A busy mailbox keeps as many as it needs.
const IDLE_SLOTS_MAX: usize = 32;

/// A threshold that every count of messages has reached.
pub(super) const ALWAYS: u64 = 0;

/// A threshold that no count of messages reaches.
pub(super) const NEVER: u64 = u64::MAX;

/// The mailbox of an actor whose messages have the type `M`.
///
/// ```text
/// Mailbox
/// └─ Shared       what is read without the lock
///    └─ Locked    what the lock protects: the queue and its State
/// ```
///
/// These structs are `repr(C)`, so that the fields that the actor writes for each message stay apart from those that senders
/// write, in different cache lines.
#[repr(C)]
pub(crate) struct Mailbox<M> {
    pub(super) shared: Shared<Queue<Item<M>>>,
    /// Returns the index of a message's method, if that method has a guard: a condition for which its messages wait.
    pub(super) guarded_method_of: fn(&M) -> Option<usize>,
}

/// A [`Mailbox`] with its message type erased, so that its methods are compiled only once. Every `Mailbox` dereferences to it.
pub(crate) type AnyMailbox = Shared<dyn AnyQueue>;

/// The data that an actor shares with its senders. `Q` is the type of the queue.
#[repr(C)]
pub(crate) struct Shared<Q: ?Sized> {
    /// How many messages the actor has handled. Only the actor writes it.
    pub(super) handled: AtomicU64,
    /// How many messages the actor has set aside until their guard holds. Only the actor writes it.
    pub(super) postponed: AtomicU64,
    /// Once `handled` reaches this value, the actor checks between messages for a stop request and for waiting senders. It
    /// is written under the lock, and is [`NEVER`] while there is neither.
    pub(super) attention_threshold: AtomicU64,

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

/// The bookkeeping of the queue. The fields that every push touches come first, so that they share a cache line.
#[repr(C)]
pub(super) struct State {
    /// How many messages were ever accepted and not evicted. The mailbox's length is `pushed - handled`.
    pub(super) pushed: u64,
    /// There is known to be room until `pushed` reaches this value, so senders need not read `handled` before then. Setting
    /// it to [`ALWAYS`] sends every push down the slow path.
    pub(super) room_check_threshold: u64,
    /// Whether the actor has found the queue empty, so that the next sender must wake it.
    pub(super) is_actor_waiting: bool,

    // A drain sets these three in order. A stop sets only `is_closed`, and its exit then sets `refuses_messages`.
    /// Whether new messages are refused. The actor may still be handling the queued ones, and events still arrive.
    pub(super) refuses_messages: bool,
    /// Whether the actor has handled everything that was queued.
    pub(super) is_drained: bool,
    /// Whether the actor takes nothing more from the mailbox, so events are dropped too.
    pub(super) is_closed: bool,

    /// Whether the exiting actor has left a cast unhandled. The calls behind that cast must then fail, because their
    /// replies would seem to confirm it.
    pub(super) has_unhandled_cast: bool,

    /// The value of `pushed` when the actor last took the queue.
    pub(super) taken: u64,
    /// When the first message of the queue arrived. The clock is coarse, because it is read under the lock.
    pub(super) queued_at: Instant,
    /// When the first message of the actor's current batch arrived.
    pub(super) batch_queued_at: Instant,

    /// The senders that wait for room, and the size of the messages from other nodes. It is allocated by the first write.
    pub(super) pressure: LazyBox<Pressure>,
    /// Whether the actor has been asked to stop, at once or after the queued messages.
    pub(super) stop_request: StopRequest,
}

impl<M: Send + 'static> Mailbox<M> {
    pub(crate) fn new(capacity: usize, overflow: Overflow) -> Self {
        let capacity = capacity.max(1) as u64;
        let shared = Shared {
            handled: AtomicU64::new(0),
            postponed: AtomicU64::new(0),
            attention_threshold: AtomicU64::new(NEVER),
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
        if locked.state.refuses_messages || locked.state.is_room_check_due() {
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
        // Without `pressure`, no sender waits for room, and there are no bytes from other nodes to account for.
        if locked.state.pressure.is_allocated() || locked.state.is_asked_to_stop() {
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
        if locked.state.is_asked_to_stop()
            && let Some(reason) = locked.state.take_exit_reason(has_queued)
        {
            locked.state.is_closed = true;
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

impl<M: Send + 'static> Deref for Mailbox<M> {
    type Target = AnyMailbox;

    #[inline]
    fn deref(&self) -> &AnyMailbox {
        &self.shared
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
            room_check_threshold: capacity,
            is_actor_waiting: false,
            refuses_messages: false,
            is_drained: false,
            is_closed: false,
            has_unhandled_cast: false,
            taken: 0,
            queued_at: Instant::from_ticks(0),
            batch_queued_at: Instant::from_ticks(0),
            pressure: LazyBox::default(),
            stop_request: StopRequest::No,
        }
    }

    /// Whether a sender must check for room, instead of relying on the result of the last check.
    #[inline]
    fn is_room_check_due(&self) -> bool {
        self.pushed >= self.room_check_threshold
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
