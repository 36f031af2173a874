//! The bounded queue of one actor.
//!
//! Senders push under a short lock, and wake the actor only if it is waiting. The actor takes the whole queue at once,
//! and handles that batch outside of the lock. Whether it is waiting is recorded under the same lock as the queue,
//! so no wake-up can be lost, and correctness does not depend on the ordering of atomics.
//!
//! Messages count against the capacity. Events (an [`Info`], such as a down, an exit, a timer or a node event) do not,
//! because there are never more of them than the actor has asked for. Exit signals that are sent with `exit` are the
//! exception, and have their own limit.

mod contention;
mod guards;
mod item;
mod remote;
mod state;
mod sync;
mod waiting;

use std::future::poll_fn;
use std::sync::OnceLock;
use std::task::{Poll, Waker};

use contention::Backoff;
pub use item::Overflow;
pub(crate) use item::{Dropped, Fill, Item, Refused};
pub(crate) use remote::{Arrival, Verdict};
use state::{State, StopRequest};
use sync::{AtomicU64, Mutex, MutexGuard, Ordering};

use crate::actor::info::Info;
use crate::message::queue::Queue;
use crate::message::trace::TraceContext;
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

/// The most slots that each queue of an idle mailbox keeps allocated. A busy mailbox keeps as many as it needs.
const IDLE_SLOTS_MAX: usize = 32;

#[repr(C)]
pub(crate) struct Mailbox<M> {
    /// The waker of the actor's task. It is kept, because a clone for each wait would cost two atomic operations.
    waker: OnceLock<Waker>,
    state: Mutex<State<M>>,
    backoff: Backoff,
    overflow: Overflow,
    /// The number of messages handled so far. Only the actor writes it, and senders read it when the queue looks full.
    handled: AtomicU64,
    /// The number of messages that wait for their guard. Only the actor writes it.
    postponed: AtomicU64,
    /// Once `handled` reaches this value, the actor must check between messages for a stop request and for waiting
    /// senders. It is written under the lock, and the actor reads it without the lock.
    attention_at: AtomicU64,
    capacity: u64,
    /// Returns the method that a message is for, if that method has a guard.
    guarded: fn(&M) -> Option<usize>,
}

impl<M> Mailbox<M> {
    pub(crate) fn new(capacity: usize, overflow: Overflow) -> Self {
        let capacity = capacity.max(1) as u64;
        Self {
            waker: OnceLock::new(),
            state: Mutex::new(State::new(capacity)),
            backoff: Backoff::new(),
            overflow,
            handled: AtomicU64::new(0),
            postponed: AtomicU64::new(0),
            attention_at: AtomicU64::new(u64::MAX),
            capacity,
            guarded: |_| None,
        }
    }

    /// Sets how to find the method of a message that has a guard.
    pub(crate) fn guarded(self, guarded: fn(&M) -> Option<usize>) -> Self {
        Self { guarded, ..self }
    }

    /// Appends a message. Returns the message that the overflow policy has dropped, if any, or fails with the refused
    /// message.
    pub(crate) fn push(
        &self,
        message: M,
        trace: Option<TraceContext>,
    ) -> Result<Dropped<M>, Refused<M>> {
        self.push_sized(message, trace, 0)
    }

    /// Like [`Mailbox::push`], for a message from another node. `bytes` is its encoded size.
    pub(crate) fn push_sized(
        &self,
        message: M,
        trace: Option<TraceContext>,
        bytes: usize,
    ) -> Result<Dropped<M>, Refused<M>> {
        let mut state = self.lock_to_push();
        if state.is_shut {
            return Err(Refused::Closed(message));
        }
        let bytes = bytes as u64;
        if bytes > 0 || state.pushed >= state.next_check_at {
            let has_bytes = state.has_bytes(bytes, self.handled());
            if !has_bytes || !self.has_room_for(&message, &mut state) {
                return self.push_when_full(state, message, trace, has_bytes.then_some(bytes));
            }
            if bytes > 0 {
                state.pressure.queue_bytes += bytes;
            }
        }
        self.append(state, Item::new(message, trace));
        Ok(None)
    }

    /// Applies the overflow policy. `bytes` is the encoded size of the message, or `None` if it exceeds the limit in bytes.
    ///
    /// This is a separate function, because copying a result that may hold a message would slow down every other push.
    #[cold]
    #[inline(never)]
    fn push_when_full(
        &self,
        mut state: MutexGuard<'_, State<M>>,
        message: M,
        trace: Option<TraceContext>,
        bytes: Option<u64>,
    ) -> Result<Dropped<M>, Refused<M>> {
        match (self.overflow, bytes) {
            (Overflow::DropOldest, Some(bytes)) => {
                let dropped = state.take_oldest();
                state.pressure.queue_bytes += bytes;
                self.append(state, Item::new(message, trace));
                Ok(dropped)
            }
            (Overflow::Refuse | Overflow::Wait | Overflow::DropOldest, _) => {
                Err(Refused::Full(message))
            }
            (Overflow::DropNewest, _) => {
                state.pressure.dropped += 1;
                Ok(Some(message))
            }
        }
    }

    /// Appends an event. A closed mailbox drops the event, because its actor has exited.
    pub(crate) fn push_info(&self, info: Info) {
        self.push_info_waking_if(info, || true);
    }

    /// Like [`Mailbox::push_info`], but wakes the actor only if `is_urgent` returns `true`. `is_urgent` is called under
    /// the lock.
    pub(crate) fn push_info_waking_if(&self, info: Info, is_urgent: impl FnOnce() -> bool) {
        let mut state = self.state.lock();
        if !state.closed {
            state.queue.push_back(Item::Info(info));
            if is_urgent() {
                self.wake(state);
            }
        }
    }

    /// Like [`Mailbox::push_info`], for an event that the actor did not ask for. Returns `false` if the queue is too
    /// long.
    pub(crate) fn push_unasked(&self, info: Info) -> bool {
        let mut state = self.state.lock();
        let has_room = self.takes_unasked(&state);
        if has_room && !state.closed {
            state.queue.push_back(Item::Info(info));
            self.wake(state);
        }
        has_room
    }

    /// Whether [`Mailbox::push_unasked`] would accept an event.
    pub(crate) fn has_room_unasked(&self) -> bool {
        self.takes_unasked(&self.state.lock())
    }

    fn takes_unasked(&self, state: &State<M>) -> bool {
        (state.queue.len() as u64) < self.capacity.saturating_add(UNASKED_MAX)
    }

    /// Asks the actor to stop after the current message. The first reason wins.
    pub(crate) fn stop(&self, reason: ExitReason) {
        let mut state = self.state.lock();
        if !state.closed && !matches!(state.stop_request, StopRequest::Now(_)) {
            state.stop_request = StopRequest::Now(reason.into());
            self.update_attention(&state);
            self.wake(state);
        }
    }

    /// Stops accepting messages. Returns `false` if the mailbox had already stopped accepting them.
    pub(crate) fn shut(&self) -> bool {
        let mut state = self.state.lock();
        if state.closed || std::mem::replace(&mut state.is_shut, true) {
            return false;
        }
        let wakeups = state.take_waiting();
        drop(state);
        if let Some(wakeups) = wakeups {
            wakeups.wake(self);
        }
        true
    }

    /// Stops accepting messages, and asks the actor to stop when it has handled the queued ones. The first reason wins.
    pub(crate) fn drain(&self, reason: ExitReason) {
        self.shut();
        let mut state = self.state.lock();
        if !state.closed && matches!(state.stop_request, StopRequest::No) {
            state.stop_request = StopRequest::WhenDone(reason.into());
            self.wake(state);
        }
    }

    /// Whether the actor was asked to stop after the current message.
    pub(crate) fn is_stopping(&self) -> bool {
        matches!(self.state.lock().stop_request, StopRequest::Now(_))
    }

    /// Whether the actor is exiting because it has finished draining its mailbox.
    #[cfg(feature = "ractor")]
    pub(crate) fn is_drained(&self) -> bool {
        self.state.lock().is_drained
    }

    /// With `DropOldest`, treats the queued messages as already taken if the actor has finished its batch. Called
    /// before a reply is sent.
    ///
    /// The reply wakes the caller, whose next message can arrive before or after the actor takes the queue. If it
    /// arrives before, it would otherwise evict a message that the actor is ready to handle.
    pub(crate) fn protect_queued(&self) {
        if self.overflow == Overflow::DropOldest {
            let mut state = self.state.lock();
            if self.handled() >= state.taken && state.queued() <= self.capacity {
                state.next_check_at = state.pushed.saturating_add(self.capacity);
            }
        }
    }

    /// Counts messages that the actor inherits from another instance, as if it had taken them from the queue.
    pub(crate) fn note_inherited(&self, count: u64) {
        let mut state = self.state.lock();
        state.pushed += count;
        state.taken += count;
    }

    /// Notes that the actor has taken one more message.
    pub(crate) fn note_handled(&self) {
        let handled = self.handled.load(Ordering::Relaxed);
        self.handled.store(handled + 1, Ordering::Relaxed);
    }

    /// Returns the average encoded size of a message in the actor's current batch. Local messages count as 0 bytes.
    pub(crate) fn batch_bytes_each(&self) -> u64 {
        self.state.lock().pressure.batch_bytes_each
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
        self.state.lock().pressure.dropped += 1;
    }

    /// Returns the number of messages handled so far.
    pub(crate) fn handled(&self) -> u64 {
        self.handled.load(Ordering::Relaxed)
    }

    /// Waits for messages, and swaps the queue into `batch`, which must be empty. Fails with the exit reason if the
    /// actor has to stop.
    ///
    /// Only the actor's own task calls this. It is cancel safe, because nothing is taken until the future completes.
    pub(crate) fn take(
        &self,
        batch: &mut Queue<Item<M>>,
    ) -> impl Future<Output = Result<(), ExitReason>> {
        poll_fn(move |cx| {
            let mut state = self.state.lock();
            if !matches!(state.stop_request, StopRequest::No)
                && let Some(reason) = state.take_exit_reason()
            {
                state.closed = true;
                return Poll::Ready(Err(reason));
            }
            let ready = !state.queue.is_empty();
            if state.pressure.is_set() {
                state.pressure.batch_bytes_each = state.queue_bytes_each();
                state.pressure.queue_bytes = 0;
            }
            state.batch_queued_at = state.queued_at;
            state.taken = state.pushed;
            let wakeups = (!state.pressure.waiting.is_empty())
                .then(|| self.take_waiters_for_batch(&mut state));
            state.is_actor_waiting = !ready;
            if ready {
                std::mem::swap(&mut state.queue, batch);
            } else {
                state.queue.shrink(IDLE_SLOTS_MAX);
                batch.shrink(IDLE_SLOTS_MAX);
                self.waker.get_or_init(|| cx.waker().clone());
            }
            drop(state);
            if let Some(wakeups) = wakeups {
                wakeups.wake(self);
            }
            if ready { Poll::Ready(Ok(())) } else { Poll::Pending }
        })
    }

    /// Refuses all further messages and events, and drops the queued ones. Callers notice, because their replies are
    /// dropped.
    #[cfg(test)]
    pub(crate) fn close(&self) {
        self.close_with(drop);
    }

    /// Refuses all further messages and events, and passes the queued ones to `take`. Returns how many accepted messages
    /// the actor has not begun.
    pub(crate) fn close_with(&self, take: impl FnOnce(Queue<Item<M>>)) -> u64 {
        let mut state = self.state.lock();
        state.closed = true;
        state.is_shut = true;
        state.is_actor_waiting = false;
        let unhandled = state.pushed.saturating_sub(self.handled());
        let queue = std::mem::take(&mut state.queue);
        let wakeups = state.take_waiting();
        drop(state);
        take(queue);
        if let Some(wakeups) = wakeups {
            wakeups.wake(self);
        }
        unhandled + self.postponed.load(Ordering::Relaxed)
    }

    /// Whether messages or events have arrived since the actor took its batch.
    pub(crate) fn has_queued(&self) -> bool {
        !self.state.lock().queue.is_empty()
    }

    /// Returns how full the mailbox is, and how long the oldest message has waited.
    pub(crate) fn fill(&self) -> Fill {
        let state = self.state.lock();
        let handled = self.handled();
        let len = state.pushed.saturating_sub(handled);
        let in_batch = len.saturating_sub(state.queued());
        let since = if in_batch > 0 { state.batch_queued_at } else { state.queued_at };
        let oldest = (len > 0 && since.as_ticks() > 0).then(|| since.elapsed().into());
        Fill {
            len,
            bytes: len * size_of::<Item<M>>() as u64 + state.held_bytes(handled),
            handled,
            postponed: self.postponed.load(Ordering::Relaxed),
            is_waiting: state.is_actor_waiting,
            dropped: state.pressure.dropped,
            capacity: self.capacity,
            oldest,
        }
    }

    /// Always inlined, because a call would copy the message once more.
    #[inline(always)]
    fn append(&self, mut state: MutexGuard<'_, State<M>>, message: Item<M>) {
        state.note_pushed(1);
        state.queue.push_back(message);
        self.wake(state);
    }

    fn wake(&self, mut state: MutexGuard<'_, State<M>>) {
        let was_waiting = std::mem::take(&mut state.is_actor_waiting);
        drop(state);
        if was_waiting && let Some(waker) = self.waker.get() {
            waker.wake_by_ref();
        }
    }

    /// Whether there is room for a message. This is the slow path, for when the fast check in `push` is inconclusive.
    #[cold]
    fn has_room_for(&self, message: &M, state: &mut State<M>) -> bool {
        !state.is_full((self.guarded)(message)) && self.has_room(state)
    }

    fn has_room(&self, state: &mut State<M>) -> bool {
        state.pushed < state.next_check_at || self.recheck_room(state)
    }

    /// Checks for room, and sets the count of `pushed` at which the next check is due.
    #[cold]
    fn recheck_room(&self, state: &mut State<M>) -> bool {
        let full_at = self.full_at(state);
        state.next_check_at = if state.has_full_methods() { 0 } else { full_at };
        state.pushed < full_at
    }

    /// The count of `pushed` at which the mailbox is full.
    fn full_at(&self, state: &State<M>) -> u64 {
        let gone = match self.overflow {
            Overflow::DropOldest => state.taken,
            Overflow::Refuse | Overflow::Wait | Overflow::DropNewest => self.handled(),
        };
        gone.saturating_add(self.capacity)
    }
}

impl<M> std::fmt::Debug for Mailbox<M> {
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
