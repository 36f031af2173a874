//! The bounded queue of one actor.
//!
//! Senders push under a short lock, and wake the actor only if it waits. The actor takes the whole queue at
//! once and handles it outside of the lock. The waker is under the same lock as the queue, so no wake-up can
//! be lost, and no order of atomics has to be argued about.
//!
//! Messages count against the capacity. Infos (downs, exits, timers, node events) do not: there are never
//! more of them than the actor has asked for. Exits sent with `exit` are the exception, and have a bound of
//! their own.

mod contention;
mod guards;
mod item;
mod remote;
mod state;
mod sync;
mod waiting;

use std::future::poll_fn;
use std::task::Poll;

use contention::Backoff;
pub use item::Overflow;
pub(crate) use item::{Dropped, Fill, Item, Refused};
pub(crate) use remote::{Arrival, Verdict};
use state::{Leave, State, append, wake};
use sync::{AtomicU64, Mutex, Ordering};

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

/// Queued messages and infos beyond the capacity, above which an info that the actor did not ask for is
/// dropped. Count.
const UNASKED_MAX: u64 = 65_536;

/// Slots that the buffers of an idle mailbox keep at most. Count. A busy mailbox keeps what it needs.
const IDLE_SLOTS_MAX: usize = 32;

#[repr(C)]
pub(crate) struct Mailbox<M> {
    state: Mutex<State<M>>,
    backoff: Backoff,
    /// Messages handled so far. Written by the actor alone; senders read it when the queue looks full.
    handled: AtomicU64,
    /// Messages that wait for their guard. Written by the actor alone.
    postponed: AtomicU64,
    /// The count of `handled` from which on the actor has to check, between two messages, for a stop and for
    /// waiting senders. Written under the lock; the actor reads it without the lock.
    attention_at: AtomicU64,
    capacity: u64,
    overflow: Overflow,
    /// The method that a message is for, if that method has a guard.
    guarded: fn(&M) -> Option<usize>,
}

impl<M> Mailbox<M> {
    pub(crate) fn new(capacity: usize, overflow: Overflow) -> Self {
        let capacity = capacity.max(1) as u64;
        Self {
            state: Mutex::new(State::new(capacity)),
            backoff: Backoff::new(),
            handled: AtomicU64::new(0),
            postponed: AtomicU64::new(0),
            attention_at: AtomicU64::new(u64::MAX),
            capacity,
            overflow,
            guarded: |_| None,
        }
    }

    /// Sets how to find the method of a message that has a guard.
    pub(crate) fn guarded(self, guarded: fn(&M) -> Option<usize>) -> Self {
        Self { guarded, ..self }
    }

    /// Appends a message. Gives the message that the overflow policy drops, or the refused one.
    pub(crate) fn push(
        &self,
        message: M,
        trace: Option<TraceContext>,
    ) -> Result<Dropped<M>, Refused<M>> {
        self.push_sized(message, trace, 0)
    }

    /// As [`Mailbox::push`], for a message from another node with this many encoded bytes.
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
        let (mut dropped, bytes) = (None, bytes as u64);
        if bytes > 0 || state.pushed >= state.look_at {
            let has_bytes = state.has_bytes(bytes, self.handled());
            if !has_bytes || !self.has_room_for(&message, &mut state) {
                match self.overflow {
                    Overflow::DropOldest if has_bytes => dropped = state.take_oldest(),
                    Overflow::Refuse | Overflow::Wait | Overflow::DropOldest => {
                        return Err(Refused::Full(message));
                    }
                    Overflow::DropNewest => {
                        state.dropped += 1;
                        return Ok(Some(message));
                    }
                }
            }
            state.queue_bytes += bytes;
        }
        append(state, Item::new(message, trace));
        Ok(dropped)
    }

    /// Appends an info. A closed mailbox drops it: its actor has ended.
    pub(crate) fn push_info(&self, info: Info) {
        self.push_info_waking_if(info, || true);
    }

    /// As [`Mailbox::push_info`], but wakes the actor only if `is_urgent`, which is called under the lock, returns `true`.
    pub(crate) fn push_info_waking_if(&self, info: Info, is_urgent: impl FnOnce() -> bool) {
        let mut state = self.state.lock();
        if !state.closed {
            state.queue.push_back(Item::Info(info));
            if is_urgent() {
                wake(state);
            }
        }
    }

    /// As [`Mailbox::push_info`], for an info that the actor did not ask for; `false` if the queue is too
    /// long.
    pub(crate) fn push_unasked(&self, info: Info) -> bool {
        let mut state = self.state.lock();
        let has_room = self.takes_unasked(&state);
        if has_room && !state.closed {
            state.queue.push_back(Item::Info(info));
            wake(state);
        }
        has_room
    }

    /// Whether [`Mailbox::push_unasked`] would take an info.
    pub(crate) fn has_room_unasked(&self) -> bool {
        self.takes_unasked(&self.state.lock())
    }

    fn takes_unasked(&self, state: &State<M>) -> bool {
        (state.queue.len() as u64) < self.capacity.saturating_add(UNASKED_MAX)
    }

    /// Asks the actor to stop after the current message. The first reason counts.
    pub(crate) fn stop(&self, reason: ExitReason) {
        let mut state = self.state.lock();
        if !state.closed && !matches!(state.leave, Leave::Now(_)) {
            state.leave = Leave::Now(reason);
            self.call(&state);
            wake(state);
        }
    }

    /// Lets no more messages in; `false` if none were let in before.
    pub(crate) fn shut(&self) -> bool {
        let mut state = self.state.lock();
        if state.closed || std::mem::replace(&mut state.is_shut, true) {
            return false;
        }
        let told = state.take_waiting();
        drop(state);
        told.go_on(self);
        true
    }

    /// Lets no more messages in, and asks the actor to stop when it has handled the queued ones. The first
    /// reason counts.
    pub(crate) fn drain(&self, reason: ExitReason) {
        self.shut();
        let mut state = self.state.lock();
        if !state.closed && matches!(state.leave, Leave::No) {
            state.leave = Leave::WhenDone(reason);
            wake(state);
        }
    }

    /// Whether the actor was asked to stop after the current message.
    pub(crate) fn is_stopping(&self) -> bool {
        matches!(self.state.lock().leave, Leave::Now(_))
    }

    /// Whether the actor ends because it was asked to drain its mailbox, and has.
    pub(crate) fn is_drained(&self) -> bool {
        self.state.lock().is_drained
    }

    /// With `DropOldest`, counts the queue as taken if the actor has nothing else in hand. Called before an answer.
    ///
    /// The answer wakes the caller, whose next message can come before or after the actor takes the queue. In the first
    /// order it would push out a message that the actor is free to handle.
    pub(crate) fn spare_queued(&self) {
        if self.overflow == Overflow::DropOldest {
            let mut state = self.state.lock();
            if self.handled() >= state.taken && state.queued() <= self.capacity {
                state.look_at = state.pushed.saturating_add(self.capacity);
            }
        }
    }

    /// Counts messages that the actor gets from elsewhere, as if it had taken them from the queue.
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

    /// Encoded bytes per message of the actor's current batch, on average. Messages of this node count as
    /// none.
    pub(crate) fn in_hand_bytes_each(&self) -> u64 {
        self.state.lock().in_hand_bytes_each
    }

    /// How many messages the mailbox holds, and how many may be postponed beside them.
    pub(crate) fn capacity(&self) -> u64 {
        self.capacity
    }

    /// Notes how many messages wait for their guard.
    pub(crate) fn note_postponed(&self, count: u64) {
        self.postponed.store(count, Ordering::Relaxed);
    }

    /// Counts a postponed message that was dropped.
    pub(crate) fn note_dropped(&self) {
        self.state.lock().dropped += 1;
    }

    /// Messages handled so far.
    pub(crate) fn handled(&self) -> u64 {
        self.handled.load(Ordering::Relaxed)
    }

    /// Waits for messages and swaps the queue into `batch`, which must be empty. Gives the reason if the
    /// actor has to stop.
    ///
    /// Only the actor's own loop calls this. Cancel safe: nothing is taken before it is ready.
    pub(crate) async fn take(&self, batch: &mut Queue<Item<M>>) -> Result<(), ExitReason> {
        poll_fn(|cx| {
            let mut state = self.state.lock();
            if let Some(reason) = state.take_leave() {
                state.closed = true;
                return Poll::Ready(Err(reason));
            }
            let ready = !state.queue.is_empty();
            state.in_hand_bytes_each = state.queue_bytes_each();
            state.queue_bytes = 0;
            state.taken = state.pushed;
            state.in_hand_at = state.queued_at.take();
            let told = (!state.waiting.is_empty()).then(|| self.tell_the_rest(&mut state));
            if ready {
                std::mem::swap(&mut state.queue, batch);
                state.idle = None;
            } else {
                state.queue.shrink(IDLE_SLOTS_MAX);
                batch.shrink(IDLE_SLOTS_MAX);
                if !state.idle.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
                    state.idle = Some(cx.waker().clone());
                }
            }
            drop(state);
            if let Some(told) = told {
                told.go_on(self);
            }
            if ready { Poll::Ready(Ok(())) } else { Poll::Pending }
        })
        .await
    }

    /// Refuses everything from now on, and drops what is queued. Callers learn of it, since their replies are
    /// dropped.
    #[cfg(test)]
    pub(crate) fn close(&self) {
        self.close_with(drop);
    }

    /// Refuses everything from now on, and hands over what is queued.
    pub(crate) fn close_with(&self, take: impl FnOnce(Queue<Item<M>>)) {
        let mut state = self.state.lock();
        state.closed = true;
        state.is_shut = true;
        state.idle = None;
        let queue = std::mem::take(&mut state.queue);
        let told = state.take_waiting();
        drop(state);
        take(queue);
        told.go_on(self);
    }

    /// How full the mailbox is, and for how long the oldest message has waited.
    pub(crate) fn fill(&self) -> Fill {
        let state = self.state.lock();
        let handled = self.handled();
        let len = state.pushed.saturating_sub(handled);
        let in_hand = len.saturating_sub(state.queued());
        let since = if in_hand > 0 { state.in_hand_at } else { state.queued_at };
        let oldest = since.filter(|_| len > 0).map(|since| since.elapsed().into());
        Fill {
            len,
            bytes: len * size_of::<Item<M>>() as u64 + state.held_bytes(handled),
            handled,
            postponed: self.postponed.load(Ordering::Relaxed),
            is_waiting: state.idle.is_some(),
            dropped: state.dropped,
            capacity: self.capacity,
            oldest,
        }
    }

    /// Whether there is room for a message, when the fast check of `push` cannot say so.
    #[cold]
    fn has_room_for(&self, message: &M, state: &mut State<M>) -> bool {
        !state.is_full((self.guarded)(message)) && self.has_room(state)
    }

    fn has_room(&self, state: &mut State<M>) -> bool {
        state.pushed < state.look_at || self.look(state)
    }

    /// Checks for room, and sets the count of `pushed` at which the next check is due.
    #[cold]
    fn look(&self, state: &mut State<M>) -> bool {
        let full_at = self.full_at(state);
        state.look_at = if state.has_full_methods() { 0 } else { full_at };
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
