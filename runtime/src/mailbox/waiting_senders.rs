//! Senders that wait for room in a mailbox, and how the actor wakes them.
//!
//! Each message that the actor takes makes room, but the actor does not check for waiting senders each time. Instead, a
//! waiting sender sets the count of handled messages at which the actor must start checking.
//!
//! Senders are woken in order of arrival, and must then claim the room themselves. A sender may fail to do so, because
//! its future can be kept without being polled. It is then overtaken when the actor handles the next message. An actor
//! that has no messages left waits for the woken senders: as with tokio's channels, waiting futures must be polled.
//!
//! Paused sessions stand in the same queue, and the first in it gets the slot of the next handled message. A session's
//! messages were accepted without room, so it goes back to the end until it has had a slot for each. A local sender may
//! use its slot although the mailbox is above its capacity, since that does not make the mailbox longer.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Poll, Waker};

use super::remote_backpressure::Paused;
use super::typed::State;
use super::{AnyMailbox, AnyQueue, Refused};
use crate::drain::work_tracking::Incoming;
use crate::mailbox::Baggage;
use crate::message::erased::AnyMessage;
use crate::ordered::OrdMap;
use crate::panics::wake;

/// A wait list. It holds senders on this node and sessions that were told to pause, numbered in order of arrival.
#[derive(Debug, Default)]
pub(super) struct WaitList {
    wakers: OrdMap<u64, Waker>,
    /// The last number that was given out.
    count: u64,
    /// How many senders were woken, and have neither claimed the room nor given up.
    woken: u64,
    /// How many of the woken senders may exceed the capacity.
    lent: u64,
    pub(super) paused: VecDeque<Paused>,
    /// While sessions are paused, the number of handled messages whose slots have been given out.
    pub(super) shared_until: u64,
}

impl WaitList {
    pub(super) const EMPTY: Self = Self {
        wakers: OrdMap::new(),
        count: 0,
        woken: 0,
        lent: 0,
        paused: VecDeque::new(),
        shared_until: 0,
    };

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.wakers.is_empty() && self.paused.is_empty()
    }

    /// Whether senders on this node wait.
    pub(super) fn has_senders(&self) -> bool {
        !self.wakers.is_empty()
    }

    /// The room that the waiting and the woken senders need.
    pub(super) fn reserved(&self) -> u64 {
        self.wakers.len() as u64 + self.woken
    }

    pub(super) const fn next_number(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    /// Gives the slots of the messages that were handled since the last call to those who are first in the queue. Returns
    /// the local sender that gets one, if any.
    fn share_slots(&mut self, handled: u64) -> Vec<Waker> {
        let mut slots = handled.saturating_sub(self.shared_until);
        self.shared_until += slots;

        // While a local sender waits, this is called for each message, so one slot is enough for those.
        let mut senders = Vec::new();
        if slots > 0
            && let Some((first_sender, _)) = self.wakers.first_key_value()
            && let Some(first_session) = self.paused.front()
            && *first_sender < first_session.number
        {
            senders = self.take_first(1);
            self.lent += 1;
            slots -= 1;
        }

        // The other slots go to the sessions round-robin.
        let sessions_len = self.paused.len() as u64;
        for position in 0..slots.min(sessions_len) {
            let Some(mut first) = self.paused.pop_front() else { break };
            first.slots += (slots - position).div_ceil(sessions_len);
            first.number = self.next_number();
            self.paused.push_back(first);
        }
        senders
    }

    /// Takes all waiters, so that they can be woken.
    pub(super) fn take_all(&mut self) -> Wakeups {
        if self.is_empty() {
            return Wakeups { senders: Vec::new(), paused: Vec::new() };
        }
        self.take_all_but(&|_| false)
    }

    /// Like [`WaitList::take_all`], but leaves the sessions for which `stays` returns `true`. All local senders are
    /// taken, because they check for room themselves.
    pub(super) fn take_all_but(&mut self, stays: &dyn Fn(&Paused) -> bool) -> Wakeups {
        Wakeups {
            senders: self.take_first(u64::MAX),
            paused: self.take_paused(&|paused| !stays(paused)),
        }
    }

    fn take_paused(&mut self, may_resume: &dyn Fn(&Paused) -> bool) -> Vec<Paused> {
        let mut taken = Vec::new();
        while let Some(index) = self.paused.iter().position(may_resume) {
            taken.extend(self.paused.remove(index));
        }
        taken
    }

    fn take_first(&mut self, at_most: u64) -> Vec<Waker> {
        let mut first = Vec::new();
        for _ in 0..at_most {
            let Some((_, waker)) = self.wakers.pop_first() else { break };
            first.push(waker);
        }

        self.woken += first.len() as u64;
        first
    }

    /// Lets a woken sender claim the room that is reserved for it. Returns `false` if the sender is still in the list.
    fn claim_room(&mut self, number: u64) -> bool {
        if self.wakers.contains_key(&number) {
            return false;
        }

        self.woken -= 1;
        true
    }

    /// Puts a sender into the list, at the end if it has no number yet. Returns its previous waker.
    fn put(&mut self, number: &mut Option<u64>, waker: &Waker) -> Option<Waker> {
        let number = *number.get_or_insert_with(|| self.next_number());
        self.wakers.insert(number, waker.clone())
    }

    /// Removes a sender that has given up.
    fn give_up(&mut self, number: u64) -> GaveUp {
        if let Some(own) = self.wakers.remove(&number) {
            return GaveUp::WhileWaiting(own);
        }

        self.woken -= 1;
        let next = self.take_first(1).pop();
        self.lent = self.lent.min(self.woken);
        GaveUp::AfterWaking { next }
    }
}

/// The result of removing a sender that has given up. Its waker must be dropped or woken outside of the lock.
enum GaveUp {
    /// The sender was still waiting, with this waker.
    WhileWaiting(Waker),
    /// The sender had been woken, so its room goes to the `next` one.
    AfterWaking { next: Option<Waker> },
}

/// Senders to wake, and sessions to resume.
#[must_use]
pub(super) struct Wakeups {
    senders: Vec<Waker>,
    paused: Vec<Paused>,
}

impl Wakeups {
    pub(super) fn append(&mut self, others: Self) {
        self.senders.extend(others.senders);
        self.paused.extend(others.paused);
    }

    /// Wakes the senders and resumes the sessions. `mailbox` is the one that they waited for, and its lock must not be
    /// held.
    pub(super) fn wake(self, mailbox: &AnyMailbox) {
        for sender in self.senders {
            wake(sender);
        }
        for paused in self.paused {
            paused.resume(mailbox);
        }
    }
}

/// What a sender waits for.
#[derive(Debug, Clone, Copy)]
pub(super) enum WaitFor {
    /// Room in the mailbox.
    Room,
    /// Room for its guarded method.
    Method,
}

/// The position of one sender in a wait list.
pub(super) struct Waiter<'a> {
    mailbox: &'a AnyMailbox,
    wait_for: WaitFor,
    number: Option<u64>,
    /// Whether the sender was put into the list, and has not been woken and polled since.
    is_queued: bool,
}

impl<'a> Waiter<'a> {
    pub(super) fn new(mailbox: &'a AnyMailbox, wait_for: WaitFor) -> Self {
        Self { mailbox, wait_for, number: None, is_queued: false }
    }

    /// Whether the sender may claim room, because it has just arrived or was woken.
    pub(super) fn may_claim_room(&mut self, state: &mut State) -> bool {
        if self.is_queued
            && let Some(number) = self.number
        {
            self.is_queued = !state.wait_list(self.wait_for).claim_room(number);
        }
        !self.is_queued
    }

    /// Puts the sender into the list, at its previous position if it had one. Returns its previous waker, which must be
    /// dropped outside of the lock.
    #[must_use]
    pub(super) fn wait(&mut self, state: &mut State, waker: &Waker) -> Option<Waker> {
        self.is_queued = true;
        state.wait_list(self.wait_for).put(&mut self.number, waker)
    }
}

impl Drop for Waiter<'_> {
    /// A sender that gives up after it was woken passes the room on to the next one.
    fn drop(&mut self) {
        if !self.is_queued {
            return;
        }
        let Some(number) = self.number else { return };

        let gave_up = self.mailbox.locked.lock().state.wait_list(self.wait_for).give_up(number);
        match gave_up {
            GaveUp::WhileWaiting(own) => drop(own),
            GaveUp::AfterWaking { next: Some(next) } => wake(next),
            GaveUp::AfterWaking { next: None } => {}
        }
    }
}

impl AnyMailbox {
    /// Waits for room, and appends a message. Returns `false`, and leaves the message, if the mailbox stops accepting messages.
    /// If the future is dropped early, the message is not sent.
    pub(crate) async fn push_when_room(
        &self,
        message: &mut dyn AnyMessage,
        baggage: Option<Box<Baggage>>,
    ) -> bool {
        self.append_when_room(message.guarded(), None, &mut |queue| {
            message.append_to(queue, baggage.clone());
        })
        .await
    }

    /// Like [`AnyMailbox::push_when_room`], but exceeds the capacity instead of waiting. The sender must bound its messages.
    pub(crate) fn push_exempt(
        &self,
        message: &mut dyn AnyMessage,
        baggage: Option<Box<Baggage>>,
    ) -> bool {
        let mut locked = self.locked.lock();
        if locked.state.stopping.refuses_messages() {
            return false;
        }

        locked.state.note_pushed(1);
        locked.state.tell_watches(Incoming::Local);
        message.append_to(&mut locked.queue, baggage);
        self.wake(locked);
        true
    }

    /// `method` is that of the message if it has a guard, and `number` its place if it has taken one.
    pub(super) async fn append_when_room(
        &self,
        method: Option<usize>,
        number: Option<u64>,
        append: &mut (dyn FnMut(&mut dyn AnyQueue) + Send),
    ) -> bool {
        loop {
            let mut waiter = Waiter::new(self, WaitFor::Room);
            waiter.number = number;
            let appended = poll_fn(|cx| {
                let mut locked = self.locked.lock();
                let state = &mut locked.state;
                if state.stopping.refuses_messages() {
                    return Poll::Ready(Err(Refused::Closed(())));
                }
                if state.is_full(method) {
                    return Poll::Ready(Err(Refused::Full(())));
                }

                if self.take_slot(&mut waiter, state) {
                    state.note_pushed(1);
                    state.tell_watches(Incoming::Local);
                    append(&mut locked.queue);
                    self.wake(locked);
                    return Poll::Ready(Ok(()));
                }

                let earlier = waiter.wait(state, cx.waker());
                self.update_attention(state);
                drop(locked);
                drop(earlier);
                Poll::Pending
            })
            .await;
            drop(waiter);

            match appended {
                Ok(()) => return true,
                Err(Refused::Closed(())) => return false,
                // The method is full. The sender has left the wait list, so that it holds up no other method's messages.
                Err(Refused::Full(())) => self.open(method).await,
            }
        }
    }

    /// Whether a sender may append its message now.
    fn take_slot(&self, waiter: &mut Waiter<'_>, state: &mut State) -> bool {
        let has_just_arrived = !waiter.is_queued;
        if !waiter.may_claim_room(state) || state.has_call_before(waiter.number) {
            return false;
        }

        if has_just_arrived {
            // An empty mailbox reserves nothing, or a woken sender that is not polled would block it for good.
            let is_empty = state.pushed <= self.handled();
            return state.has_known_room() || self.has_free_room(state) || is_empty;
        }

        let waiting = &mut state.pressure.waiting;
        if waiting.lent > 0 {
            waiting.lent -= 1;
            return true;
        }
        self.has_room(state)
    }

    /// Whether there is more room than the senders that wait need.
    fn has_free_room(&self, state: &mut State) -> bool {
        self.recheck_room(state) && self.room(state) > state.pressure.waiting.reserved()
    }

    /// Whether the actor must check the mailbox when it takes the next message, because it was asked to stop or senders
    /// are waiting for room. A sender that arrives at that moment may be missed, and is then seen at the following
    /// message.
    #[inline]
    pub(crate) fn needs_attention(&self) -> bool {
        self.attention.is_due(self.handled())
    }

    /// Updates the count of handled messages at which the actor must start checking the mailbox.
    pub(super) fn update_attention(&self, state: &State) {
        self.attention.update(state, self.capacity);
    }

    /// Wakes a waiting sender for the room that the actor has made by taking one message.
    pub(crate) fn make_room(&self) {
        let mut locked = self.locked.lock();
        let state = &mut locked.state;
        if !state.may_have_backpressure() {
            return;
        }

        let room = self.room(state).min(1);
        let wakeups = self.take_ready_waiters(state, room);
        drop(locked);
        wakeups.wake(self);
    }

    /// Takes the waiters that can continue when the actor asks for its next batch: as many senders as there is room
    /// for, after subtracting those that were already woken.
    #[cold]
    pub(super) fn take_waiters_for_batch(&self, state: &mut State) -> Wakeups {
        let room = self.room(state).saturating_sub(state.pressure.waiting.woken);
        self.take_ready_waiters(state, room)
    }

    fn room(&self, state: &State) -> u64 {
        self.full_at(state).saturating_sub(state.pushed)
    }

    /// Takes the waiters that can continue, including `room` local senders.
    ///
    /// A session continues once it has had a slot for each message that found no room. If no local sender waits, it waits for
    /// half of the capacity more, or until the mailbox is half empty, so that it is not paused again by its next message.
    fn take_ready_waiters(&self, state: &mut State, room: u64) -> Wakeups {
        let handled = self.handled();
        let is_half_empty = state.is_half_empty(handled, self.capacity);
        let has_room_for_bytes = state.has_room_for_bytes(1, handled);
        let waiting = &mut state.pressure.waiting;
        let headroom = if waiting.has_senders() { 0 } else { self.capacity / 2 };

        let mut senders = waiting.share_slots(handled);
        senders.extend(waiting.take_first(room.saturating_sub(senders.len() as u64)));
        let paused = waiting.take_paused(&|paused| {
            is_half_empty || (has_room_for_bytes && paused.slots >= paused.excess + headroom)
        });

        self.update_attention(state);
        Wakeups { senders, paused }
    }
}
