//! The operations of a mailbox that move messages. They are compiled for each message type, so they leave the rest to
//! [`AnyMailbox`].
//!
//! Senders append to the *queue* under a lock. The actor swaps the whole queue with its empty *batch*, and handles the batch
//! outside the lock. Three running totals follow the messages: `pushed` into the queue, `taken` into a batch, and `handled`.
//! The mailbox's length is `pushed - handled`, but local senders recount it only once `pushed` reaches `next_check_at`.
//! Besides the capacity, which counts messages, `REMOTE_BYTES_MAX` limits the encoded size of those from other nodes.
//!
//! Within a batch, the actor checks for a stop request and for waiting senders only once `handled` reaches `attention_at`.
//! That is `u64::MAX` while there is nothing to attend to.
//!
//! A *guard* is a condition on a method, whose messages the actor postpones until it holds. A method is *full* when no more
//! of its messages may be postponed. There is then no room for that method, although there may be for others.
//!
//! There are three ways to push a message:
//! - `try_push` is the fast path of local senders.
//! - `push_with_policy`, in `overflow`, applies the overflow policy. It is their slow path, and also takes remote messages
//!   that must not pause their sender, as when the policy drops messages.
//! - `push_arrived` takes the other remote messages. If they fill the mailbox, the sending node is paused.
//!
//! Two flags shut a mailbox. `refuses_messages` turns senders away, but events still arrive, and a draining actor still
//! handles its queue. `is_closed` means that the actor takes nothing more, so events are dropped. `close_with` sets both.

mod overflow;
#[cfg(test)]
mod test_helpers;

use std::future::poll_fn;
use std::ops::Deref;
use std::sync::OnceLock;
use std::task::{Context, Poll};

use super::contention::Backoff;
use super::state::{Locked, State, StopRequest};
use super::sync::{AtomicU64, Mutex, MutexGuard, Ordering};
use super::{AnyMailbox, Arrival, Arrived, Item, Overflow, Shared, Verdict};
use crate::lazy::SmallReason;
use crate::mailbox::queue::Queue;
use crate::reason::ExitReason;

/// The most slots that each queue of an idle mailbox keeps allocated. A busy mailbox keeps as many as it needs.
const IDLE_SLOTS_MAX: usize = 32;

/// The mailbox of an actor whose messages have the type `M`.
///
/// `repr(C)` keeps `shared` first. Its count of handled messages is then next to `activity`, which precedes the mailbox in
/// the actor's record. The actor writes both for each message, so they should share a cache line.
#[repr(C)]
pub(crate) struct Mailbox<M> {
    pub(super) shared: Shared<Queue<Item<M>>>,
    /// Returns the method that a message is for, if that method has a guard.
    guarded_method_of: fn(&M) -> Option<usize>,
}

type LockedQueue<'a, M> = MutexGuard<'a, Locked<Queue<Item<M>>>>;

impl<M: Send + 'static> Deref for Mailbox<M> {
    type Target = AnyMailbox;

    #[inline]
    fn deref(&self) -> &AnyMailbox {
        &self.shared
    }
}

impl<M: Send + 'static> Mailbox<M> {
    pub(crate) fn new(capacity: usize, overflow: Overflow) -> Self {
        let capacity = capacity.max(1) as u64;
        let shared = Shared {
            handled: AtomicU64::new(0),
            postponed: AtomicU64::new(0),
            attention_at: AtomicU64::new(u64::MAX),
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

    /// Appends an untraced local message if there is known to be room. Otherwise returns the message, for a path that
    /// recounts the room, applies the overflow policy or waits in turn.
    ///
    /// Method guards need no check here, because `next_check_at` is 0 while any method is full.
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

    /// Moves messages from another node into the mailbox, even if there is no room. They stay in `messages` if the mailbox
    /// has stopped accepting messages.
    ///
    /// The [`Verdict`] says what to do about the sending node: nothing (`Go`), pause it, or close its session for ignoring a pause.
    pub(crate) fn push_arrived(&self, messages: &mut Arrived<M>, arrival: &Arrival<'_>) -> Verdict {
        let mut locked = self.shared.locked.lock();
        let Locked { state, queue } = &mut *locked;
        let count = messages.len();
        if state.refuses_messages || count == 0 {
            // Nothing is queued, so there is no reason to pause the sender. The caller refuses what stays in `messages`.
            return Verdict::Go;
        }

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

    /// Waits for messages, and swaps the queue into `batch`, which must be empty. Fails with the exit reason if the
    /// actor has to stop.
    ///
    /// Only the actor's own task calls this.
    #[inline]
    pub(crate) fn poll_take(
        &self,
        batch: &mut Queue<Item<M>>,
        task: &Context<'_>,
    ) -> Poll<Result<(), SmallReason>> {
        let mut locked = self.shared.locked.lock();
        let Locked { state, queue } = &mut *locked;
        if state.may_have_waiters_or_remote_bytes()
            || !matches!(state.stop_request, StopRequest::No)
        {
            return self.take_slow_path(locked, batch, task);
        }

        let has_items = !queue.is_empty();
        self.begin_batch_or_wait(state, has_items, task);
        Self::swap_or_shrink(has_items, queue, batch)
    }

    /// Awaits [`Mailbox::poll_take`]. It is cancel safe, because nothing is taken until the future completes.
    pub(crate) fn take(
        &self,
        batch: &mut Queue<Item<M>>,
    ) -> impl Future<Output = Result<(), ExitReason>> {
        poll_fn(move |task| self.poll_take(batch, task).map_err(|reason| reason.to_reason()))
    }

    /// The slow path of [`Mailbox::poll_take`], which also obeys a stop request, counts remote bytes and wakes senders.
    #[inline(never)]
    fn take_slow_path(
        &self,
        mut locked: LockedQueue<'_, M>,
        batch: &mut Queue<Item<M>>,
        task: &Context<'_>,
    ) -> Poll<Result<(), SmallReason>> {
        let Locked { state, queue } = &mut *locked;
        let has_items = !queue.is_empty();
        if !matches!(state.stop_request, StopRequest::No)
            && let Some(reason) = state.take_exit_reason(has_items)
        {
            state.is_closed = true;
            return Poll::Ready(Err(reason));
        }

        state.move_queue_bytes_to_batch();
        self.begin_batch_or_wait(state, has_items, task);
        let has_waiters = !state.pressure.waiting.is_empty();
        let wakeups = if has_waiters { Some(self.take_waiters_for_batch(state)) } else { None };

        let taken = Self::swap_or_shrink(has_items, queue, batch);
        drop(locked);
        if let Some(wakeups) = wakeups {
            wakeups.wake(self);
        }
        taken
    }

    /// Makes the queue the next batch. If there is nothing to take, frees the memory that an idle actor does not need.
    #[inline]
    fn swap_or_shrink(
        has_items: bool,
        queue: &mut Queue<Item<M>>,
        batch: &mut Queue<Item<M>>,
    ) -> Poll<Result<(), SmallReason>> {
        if has_items {
            std::mem::swap(queue, batch);
            return Poll::Ready(Ok(()));
        }

        queue.shrink(IDLE_SLOTS_MAX);
        batch.shrink(IDLE_SLOTS_MAX);
        Poll::Pending
    }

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
    /// Records that the actor takes the queue, or begins to wait because that is empty.
    #[inline]
    fn begin_batch_or_wait(&self, state: &mut State, has_items: bool, task: &Context<'_>) {
        state.batch_queued_at = state.queued_at;
        state.taken = state.pushed;
        state.is_actor_waiting = !has_items;
        if !has_items {
            // Setting the waker once is enough, because only the actor's own task takes from this mailbox.
            self.waker.get_or_init(|| task.waker().clone());
        }
    }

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
