//! The sender of an envelope. Everything that one sender sends to one node keeps its order, whatever it is,
//! how long it is and how its receiver is addressed. Envelopes of different senders have no order.
//!
//! | sender | key |
//! |---|---|
//! | an actor: what its code sends, and what is sent on its behalf, after its end too | its serial |
//! | any other task | its identity, hashed |
//! | a thread outside of tasks | its identity, hashed |
//! | a service for which several tasks send, one at a time | its name, hashed |
//! | mailboxes that pause and resume their senders | one for all |
//! | closed mailboxes that return casts | one for all |
//! | any of these, to an actor on the service thread | the same, marked for the service lane |
//! | an answer to such a call | the number of the call, which is marked too: a long answer holds up no other |
//!
//! Two senders may share a key by chance: then each waits for the other's long messages.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::future::Future;
use std::hash::{BuildHasher, Hash};
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use foldhash::fast::FixedState;
use pin_project_lite::pin_project;

use tokio::task;

use crate::actor::Actor;
use crate::remote::carrier::LaneKey;
use crate::remote::wire::CallRef;

#[cfg(test)]
mod tests;

thread_local! {
    /// The serial of the actor whose code this thread runs; 0 if it runs none.
    static ACTOR: Cell<u64> = const { Cell::new(0) };
    /// Whether that actor is just beginning, on the stack of the task that spawned it.
    static BEGINS: Cell<bool> = const { Cell::new(false) };
    /// The numbers of the tasks that have sent something, while a [`NumberedSenders`] exists on this thread.
    static NUMBERS: RefCell<Option<HashMap<Option<task::Id>, usize>>> = const { RefCell::new(None) };
}

/// Hashed before the number of a task or a thread, as both are numbered from 1. These are numbers because
/// hashing a text would measurably slow down small messages.
const TASKS: u64 = 1;
const THREADS: u64 = 2;

/// Set in keys that are no serials of actors. Serials never get that high.
const NO_ACTOR: u64 = 1 << 63;

/// Set in keys of the service lane, and in the numbers of its calls; in no others.
const FOR_SERVICES: u64 = 1 << 62;

impl LaneKey {
    /// For `Pause` and `Resume`. A resume must not overtake its pause, and neither may wait for the long
    /// messages of the actor that they are about.
    pub(crate) const PAUSES: Self = Self(NO_ACTOR);

    /// For returned casts, and for the answers to flushes, which must not overtake them.
    pub(crate) const RETURNS: Self = Self(NO_ACTOR | 1);

    /// One of the keys of the service lane.
    #[doc(hidden)]
    pub const SERVICES: Self = Self(FOR_SERVICES);

    /// Of an actor of this node, alive or not.
    pub(crate) const fn of_actor(serial: u64) -> Self {
        Self(serial)
    }

    /// Of the current sender: the actor, other task or thread that runs this.
    pub(crate) fn of_sender() -> Self {
        match ACTOR.get() {
            0 => Self::of_stranger(),
            serial => Self::of_actor(serial),
        }
    }

    /// Of the service with this name, whichever task sends for it.
    pub(crate) fn of_service(name: &str) -> Self {
        Self::of_hash(xxhash_rust::xxh3::xxh3_64(name.as_bytes()))
    }

    /// The key of this sender for its answer to a call: that takes the service lane if the call did.
    #[inline]
    pub(crate) const fn answering(self, call: CallRef) -> Self {
        if call.0 & FOR_SERVICES == 0 { self } else { Self(call.0) }
    }

    /// The number of a call that is sent with this key. It tells the receiver the lane.
    #[inline]
    pub(crate) const fn number(self, call: CallRef) -> CallRef {
        CallRef(call.0 | self.0 & FOR_SERVICES)
    }

    /// The same sender, for the service lane or as it is.
    #[inline]
    pub(crate) const fn for_services(self, is_wanted: bool) -> Self {
        if is_wanted { Self(FOR_SERVICES | self.0) } else { self }
    }

    /// The key of this sender for its messages to an `A`.
    #[inline]
    pub(crate) const fn to<A: Actor>(self) -> Self {
        self.for_services(A::ON_SERVICE_THREAD)
    }

    /// Whether the envelope is sent on the lane for the node's built-in services, if the session has one. That lane is
    /// read and written by threads that the program cannot block.
    #[must_use]
    pub const fn is_for_services(self) -> bool {
        self.0 & FOR_SERVICES != 0
    }

    fn of_stranger() -> Self {
        let task = task::try_id();
        if let Some(number) = NumberedSenders::number_of(task) {
            return Self::hashed(TASKS, number);
        }
        match task {
            Some(task) => Self::hashed(TASKS, task),
            None => Self::hashed(THREADS, std::thread::current().id()),
        }
    }

    fn hashed(kind: u64, identity: impl Hash) -> Self {
        Self::of_hash(FixedState::default().hash_one((kind, identity)))
    }

    const fn of_hash(hash: u64) -> Self {
        Self(NO_ACTOR | hash & !FOR_SERVICES)
    }
}

/// While this exists, the tasks of this thread are numbered in the order in which they first send. A simulator needs
/// that: tokio's task ids depend on what other tests in the process do, and so would the lane of a message.
#[derive(Debug)]
pub struct NumberedSenders(PhantomData<*const ()>);

impl NumberedSenders {
    /// Begins to count from zero.
    #[must_use]
    pub fn begin() -> Self {
        NUMBERS.set(Some(HashMap::new()));
        Self(PhantomData)
    }

    fn number_of(task: Option<task::Id>) -> Option<usize> {
        let number = |numbers: &RefCell<Option<HashMap<_, _>>>| {
            let mut numbers = numbers.borrow_mut();
            let numbers = numbers.as_mut()?;
            let next = numbers.len();
            Some(*numbers.entry(task).or_insert(next))
        };
        // A value that is dropped with its thread may still send.
        NUMBERS.try_with(number).ok().flatten()
    }
}

impl Drop for NumberedSenders {
    fn drop(&mut self) {
        NUMBERS.set(None);
    }
}

/// The serial of the actor whose code this thread runs, if it runs one.
pub(crate) fn acting() -> Option<u64> {
    Some(ACTOR.get()).filter(|serial| *serial != 0)
}

/// Marks this thread as running the code of an actor, until it is dropped.
struct Entered(u64);

fn enter(serial: u64) -> Entered {
    Entered(ACTOR.replace(serial))
}

impl Drop for Entered {
    fn drop(&mut self) {
        ACTOR.set(self.0);
    }
}

/// Runs the beginning of an actor on the stack of the task that spawned it. What it sends is sent by that
/// actor. Within another beginning this returns `None`, and the caller leaves the work to a task: a chain
/// of actors, each of which spawns the next as it begins, would use up the stack.
pub(crate) fn begin<T>(serial: u64, act: impl FnOnce() -> T) -> Option<T> {
    if BEGINS.replace(true) {
        return None;
    }
    let _begun = Begun;
    let _entered = enter(serial);
    Some(act())
}

/// Marks a beginning, until it is dropped.
struct Begun;

impl Drop for Begun {
    fn drop(&mut self) {
        BEGINS.set(false);
    }
}

pin_project! {
    /// The life of an actor: what it sends while it is polled, or dropped, is sent by that actor.
    pub(crate) struct Acting<F> {
        serial: u64,
        // An option, so that it can be dropped while the thread still acts for it.
        #[pin]
        life: Option<F>,
    }

    impl<F> PinnedDrop for Acting<F> {
        fn drop(this: Pin<&mut Self>) {
            let mut this = this.project();
            let _entered = enter(*this.serial);
            this.life.set(None);
        }
    }
}

impl<F> Acting<F> {
    pub(crate) fn new(serial: u64, life: F) -> Self {
        Self { serial, life: Some(life) }
    }
}

impl<F: Future<Output = ()>> Future for Acting<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        let _entered = enter(*this.serial);
        this.life.as_pin_mut().map_or(Poll::Ready(()), |life| life.poll(cx))
    }
}
