//! Senders that wait for room in a mailbox, and how the actor wakes them.
//!
//! Each message that the actor takes makes room. The actor does not look for waiting senders each time.
//! Instead, a sender that waits sets the count of handled messages from which on the actor has to look.
//!
//! Senders are woken in the order in which they came, and then have to take the room themselves. A sender
//! that does not, since a future may be kept and not polled, is overtaken when the actor handles the next
//! message. An actor that has no message left waits for the woken senders: as with tokio's channels, futures
//! that wait have to be polled.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Poll, Waker};

use super::remote::Paused;
use super::state::{State, append};
use super::sync::{MutexGuard, Ordering};
use super::{Item, Mailbox, Refused};
use crate::message::trace::TraceContext;
use crate::panics::wake;

/// Those that wait for the same thing: senders on this node, numbered in the order in which they came, and
/// sessions that were told to pause.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    wakers: BTreeMap<u64, Waker>,
    /// How many senders ever waited.
    count: u64,
    /// How many senders were woken, and have neither come for the room nor given up.
    told: u64,
    pub(super) paused: Vec<Paused>,
}

impl Waiting {
    pub(super) fn is_empty(&self) -> bool {
        self.wakers.is_empty() && self.paused.is_empty()
    }

    /// Whether senders on this node wait.
    pub(super) fn has_senders(&self) -> bool {
        !self.wakers.is_empty()
    }

    /// Takes out all of them, to be woken.
    pub(super) fn take_all(&mut self) -> Told {
        if self.is_empty() {
            return Told { senders: Vec::new(), paused: Vec::new() };
        }
        self.take_all_but(&|_| false)
    }

    /// The same, except for the sessions for which `stays` holds. Senders on this node check for themselves.
    pub(super) fn take_all_but(&mut self, stays: &dyn Fn(&Paused) -> bool) -> Told {
        Told {
            senders: self.take_first(u64::MAX),
            paused: self.take_paused(&|paused| !stays(paused)),
        }
    }

    fn take_paused(&mut self, goes_on: &dyn Fn(&Paused) -> bool) -> Vec<Paused> {
        self.paused.extract_if(.., |paused| goes_on(paused)).collect()
    }

    fn take_first(&mut self, at_most: u64) -> Vec<Waker> {
        let first = std::iter::from_fn(|| self.wakers.pop_first());
        let at_most = usize::try_from(at_most).unwrap_or(usize::MAX);
        let first: Vec<_> = first.take(at_most).map(|(_, waker)| waker).collect();
        self.told += first.len() as u64;
        first
    }

    /// Gives a sender that was woken the room that is kept for it; `false` if the sender is still in the line.
    fn claim_room(&mut self, number: u64) -> bool {
        let was_woken = !self.wakers.contains_key(&number);
        self.told -= u64::from(was_woken);
        was_woken
    }

    /// Puts a sender into the line, at the end if it has no number yet. Gives its earlier waker.
    fn put(&mut self, number: &mut Option<u64>, waker: &Waker) -> Option<Waker> {
        let number = *number.get_or_insert_with(|| {
            self.count += 1;
            self.count
        });
        self.wakers.insert(number, waker.clone())
    }

    /// Takes out a sender that gives up. Gives its waker; or, if it was woken, the one that gets its room.
    fn give_up(&mut self, number: u64) -> (Option<Waker>, Option<Waker>) {
        if let Some(own) = self.wakers.remove(&number) {
            return (Some(own), None);
        }
        self.told -= 1;
        (None, self.take_first(1).pop())
    }
}

/// Senders to wake, and sessions to resume.
#[must_use]
pub(super) struct Told {
    senders: Vec<Waker>,
    paused: Vec<Paused>,
}

impl Told {
    pub(super) fn and(mut self, others: Option<Self>) -> Self {
        if let Some(others) = others {
            self.senders.extend(others.senders);
            self.paused.extend(others.paused);
        }
        self
    }

    /// Wakes and resumes them. `mailbox` is the one at which they waited; its lock must not be held.
    pub(super) fn go_on<M>(self, mailbox: &Mailbox<M>) {
        if !self.senders.is_empty() || !self.paused.is_empty() {
            self.go_on_by(&|paused| paused.resume(mailbox));
        }
    }

    fn go_on_by(self, resume: &dyn Fn(Paused)) {
        self.senders.into_iter().for_each(wake);
        self.paused.into_iter().for_each(resume);
    }
}

/// What a sender waits for.
#[derive(Debug, Clone, Copy)]
pub(super) enum Line {
    /// Room in the mailbox.
    Room,
    /// Room for its guarded method.
    Method,
}

/// The place of one sender in a line.
pub(super) struct Place<'a, M> {
    mailbox: &'a Mailbox<M>,
    line: Line,
    number: Option<u64>,
    /// Whether the sender was put into the line, and has not been polled since it was woken.
    is_noted: bool,
}

impl<'a, M> Place<'a, M> {
    pub(super) fn new(mailbox: &'a Mailbox<M>, line: Line) -> Self {
        Self { mailbox, line, number: None, is_noted: false }
    }

    /// Whether the sender may take room: it has just come, or was woken.
    pub(super) fn is_its_turn(&mut self, state: &mut State<M>) -> bool {
        if let Some(number) = self.number.filter(|_| self.is_noted) {
            self.is_noted = !state.line(self.line).claim_room(number);
        }
        !self.is_noted
    }

    /// Puts the sender into the line, at its earlier place if it had one. Gives back its earlier waker, which
    /// must be dropped without the lock.
    #[must_use]
    pub(super) fn wait(&mut self, state: &mut State<M>, waker: &Waker) -> Option<Waker> {
        self.is_noted = true;
        state.line(self.line).put(&mut self.number, waker)
    }
}

impl<M> Drop for Place<'_, M> {
    /// A sender that gives up after it was woken passes the room on to the next one.
    fn drop(&mut self) {
        let Some(number) = self.number.filter(|_| self.is_noted) else { return };
        let (_own, next) = self.mailbox.state.lock().line(self.line).give_up(number);
        next.into_iter().for_each(wake);
    }
}

impl<M> Mailbox<M> {
    /// Appends a message, waiting for room. If the future is dropped early, the message is not sent.
    pub(crate) async fn push_wait(&self, message: M, trace: Option<TraceContext>) -> Result<(), M> {
        let (method, mut unsent) = ((self.guarded)(&message), message);
        loop {
            match self.push_in_turn(unsent, method, trace).await {
                Ok(()) => return Ok(()),
                Err(Refused::Closed(message)) => return Err(message),
                Err(Refused::Full(message)) => unsent = message,
            }
            self.open(method).await;
        }
    }

    /// The same, but gives the message back if its method is full.
    async fn push_in_turn(
        &self,
        message: M,
        method: Option<usize>,
        trace: Option<TraceContext>,
    ) -> Result<(), Refused<M>> {
        let mut place = Place::new(self, Line::Room);
        let mut unsent = Some(message);
        poll_fn(|cx| {
            let Some(message) = unsent.take() else {
                return Poll::Ready(Ok(()));
            };
            let mut state = self.state.lock();
            if state.is_shut {
                return Poll::Ready(Err(Refused::Closed(message)));
            }
            if state.is_full(method) {
                return Poll::Ready(Err(Refused::Full(message)));
            }
            if place.is_its_turn(&mut state) && self.has_room(&mut state) {
                append(state, Item::new(message, trace));
                return Poll::Ready(Ok(()));
            }
            unsent = Some(message);
            let earlier = place.wait(&mut state, cx.waker());
            self.call(&state);
            drop(state);
            drop(earlier);
            Poll::Pending
        })
        .await
    }

    /// Whether the actor has to check the mailbox as it takes the next message: it was asked to stop, or
    /// senders wait for room. A sender that comes at that moment may be missed, and is seen at the message
    /// after it.
    pub(crate) fn needs_attention(&self) -> bool {
        self.handled() >= self.attention_at.load(Ordering::Acquire)
    }

    /// Sets the count from which on the actor has to check the mailbox.
    pub(super) fn call(&self, state: &MutexGuard<'_, State<M>>) {
        self.attention_at.store(state.attention_at(self.capacity), Ordering::Release);
    }

    /// Wakes waiting senders for the room of one message, which the actor has taken.
    pub(crate) fn make_room(&self) {
        let mut state = self.state.lock();
        let room = self.room(&state).min(1);
        let told = self.tell(&mut state, room);
        drop(state);
        told.go_on(self);
    }

    /// Those that can go on when the actor comes for its next batch: as many senders as there is room for,
    /// beside those that were woken for it before.
    #[cold]
    pub(super) fn tell_the_rest(&self, state: &mut MutexGuard<'_, State<M>>) -> Told {
        let room = self.room(state).saturating_sub(state.waiting.told);
        self.tell(state, room)
    }

    fn room(&self, state: &State<M>) -> u64 {
        self.full_at(state).saturating_sub(state.pushed)
    }

    /// Takes out those that can go on: at most `room` senders on this node, and the paused sessions if the
    /// mailbox is half empty, or if the actor has handled what was in it when they were told to pause.
    /// Without that second condition, senders on this node could keep them waiting for ever.
    fn tell(&self, state: &mut MutexGuard<'_, State<M>>, room: u64) -> Told {
        let senders = state.waiting.take_first(room);
        let (handled, capacity) = (self.handled(), self.capacity);
        let is_half_empty = state.is_half_empty(handled, capacity);
        let goes_on = |paused: &Paused| is_half_empty || paused.has_waited(handled, capacity);
        let paused = state.waiting.take_paused(&goes_on);
        self.call(state);
        Told { senders, paused }
    }
}
