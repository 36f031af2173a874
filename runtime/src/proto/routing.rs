//! Keeps in order the casts that one node sends to the successive instances of one key or cluster name.
//!
//! ```text
//!   bound ── the instance returns a cast, or is replaced ──▶ flush ──▶ locate ──▶ bound
//! ```
//!
//! An instance whose mailbox is closed returns casts to their sender. A flush is a round trip behind all casts in
//! flight, so each of them has been accepted or returned when it completes.
//!
//! Invariants:
//! - Casts are in flight to at most one instance.
//! - Returned casts are sent again before those that were queued after them.
//! - A caller is admitted only after every cast that was accepted before it has been sent to the same instance, or is in
//!   the mailbox of an earlier one.

use std::collections::VecDeque;

/// The state of one router. It is generic over an instance (`T`), the receipt for a cast in flight (`R`), a cast (`C`)
/// and a waiting caller (`W`).
#[derive(Debug)]
pub(crate) struct Route<T, R, C, W> {
    binding: Option<T>,
    /// The receipt for the last cast that may still be returned.
    in_flight: Option<R>,
    returned: Vec<C>,
    queue: VecDeque<Numbered<C>>,
    /// The waiting callers. Each has the number of the last cast that was accepted before it.
    callers: VecDeque<Numbered<W>>,
    accepted: u64,
    /// Whether a task is running [`Route::step`]. Meanwhile, only that task sends and binds.
    is_driven: bool,
}

#[derive(Debug)]
struct Numbered<T> {
    number: u64,
    item: T,
}

/// What the driving task does next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step<T, R, C, W> {
    /// Wait until the receipt is confirmed, then call [`Route::flushed`].
    Flush(R),
    /// Find the current instance, then call [`Route::located`].
    Locate,
    /// Send the cast, then call [`Route::sent`] or [`Route::put_back`].
    Send(T, C),
    /// Let the caller proceed with this instance. If there is none, the caller locates one itself.
    Admit(Option<T>, W),
    /// Nothing is left to do, and the task exits.
    Idle,
}

impl<T, R, C, W> Default for Route<T, R, C, W> {
    fn default() -> Self {
        Self {
            binding: None,
            in_flight: None,
            returned: Vec::new(),
            queue: VecDeque::new(),
            callers: VecDeque::new(),
            accepted: 0,
            is_driven: false,
        }
    }
}

/// Methods for senders.
impl<T: Clone, R: Clone, C, W> Route<T, R, C, W> {
    pub(crate) const fn binding(&self) -> Option<&T> {
        self.binding.as_ref()
    }

    pub(crate) const fn binding_mut(&mut self) -> Option<&mut T> {
        self.binding.as_mut()
    }

    pub(crate) const fn in_flight(&self) -> Option<&R> {
        self.in_flight.as_ref()
    }

    /// Returns the instance if a sender may send to it directly, which is when no task is draining the queue.
    pub(crate) fn binding_unless_queueing(&self) -> Option<&T> {
        self.binding.as_ref().filter(|_| !self.is_driven)
    }

    /// Drops the receipt if `is_confirmed` accepts it, and returns whether every accepted cast is now known to be in a mailbox.
    pub(crate) fn try_settle(&mut self, is_confirmed: impl FnOnce(&R) -> bool) -> bool {
        if !self.is_driven {
            self.in_flight.take_if(|receipt| is_confirmed(receipt));
        }
        !self.is_driven && self.in_flight.is_none()
    }

    /// Binds to an instance that a sender has located, unless that could reorder casts.
    pub(crate) fn bind_if_settled(&mut self, binding: T) {
        if !self.is_driven && self.in_flight.is_none() {
            self.bind(binding);
        }
    }

    /// Binds a route that is known to be settled.
    pub(crate) fn bind(&mut self, binding: T) {
        debug_assert!(!self.is_driven && self.in_flight.is_none(), "casts could be reordered");
        self.binding = Some(binding);
    }

    /// Forgets the instance.
    pub(crate) fn unbind(&mut self) {
        self.binding = None;
    }

    /// Records that a cast was sent to another node.
    pub(crate) fn sent(&mut self, receipt: R) {
        self.in_flight = Some(receipt);
    }

    /// Queues a cast. Call [`Route::needs_driver`] afterwards.
    pub(crate) fn enqueue(&mut self, cast: C) {
        self.accepted += 1;
        self.queue.push_back(Numbered { number: self.accepted, item: cast });
    }

    /// Queues a caller behind the accepted casts. Call [`Route::needs_driver`] afterwards.
    pub(crate) fn wait(&mut self, caller: W, has_given_up: impl Fn(&W) -> bool) {
        while self.callers.pop_front_if(|first| has_given_up(&first.item)).is_some() {}
        self.callers.push_back(Numbered { number: self.accepted, item: caller });
    }

    /// Takes back a cast that the instance has refused. Call [`Route::needs_driver`] afterwards.
    pub(crate) fn on_returned(&mut self, cast: C) {
        self.binding = None;
        self.returned.push(cast);
    }

    /// Returns `true` if the caller has to start a task that runs [`Route::step`].
    pub(crate) const fn needs_driver(&mut self) -> bool {
        !std::mem::replace(&mut self.is_driven, true)
    }

    pub(crate) const fn is_driven(&self) -> bool {
        self.is_driven
    }

    pub(crate) fn callers(&self) -> impl Iterator<Item = &W> {
        self.callers.iter().map(|caller| &caller.item)
    }

    pub(crate) fn queued(&self) -> usize {
        self.returned.len() + self.queue.len()
    }
}

/// Methods for the driving task.
impl<T: Clone, R: Clone, C, W> Route<T, R, C, W> {
    pub(crate) fn step(&mut self) -> Step<T, R, C, W> {
        if self.queued() == 0 && self.callers.is_empty() {
            // Free the memory that a burst has allocated.
            self.queue = VecDeque::new();
            self.callers = VecDeque::new();
            self.is_driven = false;
            return Step::Idle;
        }
        if self.binding.is_none() {
            if let Some(receipt) = &self.in_flight {
                return Step::Flush(receipt.clone());
            }
            for cast in std::mem::take(&mut self.returned).into_iter().rev() {
                self.put_back(cast);
            }
        }
        let next = self.queue.front().map_or(u64::MAX, |cast| cast.number);
        if let Some(caller) = self.callers.pop_front_if(|caller| caller.number < next) {
            return Step::Admit(self.binding.clone(), caller.item);
        }
        let Some(binding) = self.binding.clone() else { return Step::Locate };
        self.queue.pop_front().map_or(Step::Locate, |cast| Step::Send(binding, cast.item))
    }

    pub(crate) fn flushed(&mut self) {
        self.in_flight = None;
    }

    pub(crate) fn located(&mut self, binding: T) {
        self.binding = Some(binding);
    }

    /// Puts a cast at the front of the queue, and ahead of all callers.
    pub(crate) fn put_back(&mut self, cast: C) {
        self.queue.push_front(Numbered { number: 0, item: cast });
    }

    /// Takes back an admitted caller that has to keep waiting at the front of the queue.
    pub(crate) fn put_back_caller(&mut self, caller: W) {
        self.callers.push_front(Numbered { number: 0, item: caller });
    }

    pub(crate) fn oldest(&self) -> Option<&C> {
        self.queue.front().map(|cast| &cast.item)
    }

    /// Removes casts from the front of the queue while `is_expired` holds.
    pub(crate) fn expire(&mut self, is_expired: impl Fn(&C) -> bool) -> Vec<C> {
        let next = || self.queue.pop_front_if(|cast| is_expired(&cast.item));
        std::iter::from_fn(next).map(|cast| cast.item).collect()
    }

    /// The number of the latest cast.
    pub(crate) const fn accepted(&self) -> u64 {
        self.accepted
    }

    /// Removes the queued casts up to the one with this number.
    pub(crate) fn take_up_to(&mut self, number: u64) -> Vec<C> {
        let next = || self.queue.pop_front_if(|cast| cast.number <= number);
        std::iter::from_fn(next).map(|cast| cast.item).collect()
    }

    pub(crate) fn take_casts(&mut self) -> Vec<C> {
        let mut casts = std::mem::take(&mut self.returned);
        casts.extend(self.expire(|_| true));
        casts
    }

    pub(crate) fn take_callers(&mut self) -> Vec<W> {
        self.callers.drain(..).map(|caller| caller.item).collect()
    }
}

#[cfg(test)]
mod tests;
