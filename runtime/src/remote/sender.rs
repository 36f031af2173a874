//! Gives each sender a `LaneKey`, which keeps its envelopes (encoded messages) in order.
//!
//! A session between two nodes has several ordered streams, called *lanes*, and the key selects the lane. Envelopes with
//! the same key stay in order, regardless of their kind, their size, and how their receiver is addressed. Envelopes with
//! different keys are not ordered.
//!
//! The *service lane* is reserved for the built-in actors on the *service thread*, which the program cannot block.
//!
//! | sender | key |
//! |---|---|
//! | an actor: what its code sends, and what is sent on its behalf, even after it exits | its serial (its number on its node) |
//! | any other task | its identity, hashed |
//! | a task that sends the backlog of another | the key of that other task |
//! | a thread outside of tasks | its identity, hashed |
//! | a service for which several tasks send, one at a time | its name, hashed |
//! | the items of a stream | its number, hashed |
//! | mailboxes that pause and resume their senders | one shared key |
//! | closed mailboxes that return casts | one shared key |
//! | any of these, to an actor on the service thread | the same, marked for the service lane |
//! | an answer to a call on the service lane | the call's number, also marked, so that a long answer delays no other |
//!
//! Two senders may share a key by chance, in which case each waits for the other's long messages.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::marker::PhantomData;

use foldhash::fast::FixedState;
use tokio::task;

use crate::message::erased::ActorType;
use crate::node::tasks::NODE_TASK;
use crate::pid::AnyPid;
use crate::remote::carrier::LaneKey;
use crate::remote::wire::CallRef;
use crate::scheduling::running::{ACTOR, defer_until_yield};

#[cfg(test)]
mod tests;

thread_local! {
    /// Whether [`NUMBERS`] is set. This flag is cheaper to read than `NUMBERS`, because it has no destructor.
    static HAS_NUMBERS: Cell<bool> = const { Cell::new(false) };
    /// The numbers of the tasks that have sent something, while a [`NumberedSenders`] exists on this thread.
    static NUMBERS: RefCell<Option<HashMap<Option<task::Id>, usize>>> = const { RefCell::new(None) };
}

#[cfg(feature = "ractor")]
tokio::task_local! {
    /// See [`LaneKey::lend_to`].
    static LENT: LaneKey;
}

/// Tags that are hashed with the id of a task, a thread or a stream. All kinds of id start at 1, so their keys would
/// otherwise collide. The tags are numbers because hashing a string would measurably slow down small messages.
const TASKS: u64 = 1;
const THREADS: u64 = 2;
const STREAMS: u64 = 3;
const POOLED_TASKS: u64 = 4;

/// This bit is set in keys that are not the serial of an actor. Serials never get this high.
const NO_ACTOR: u64 = 1 << 63;

/// This bit is set only in the keys of the service lane, and in the numbers of the calls that are sent on that lane.
const FOR_SERVICES: u64 = 1 << 62;

/// This bit is set in the number of a call that its caller sends again if no handler begins it.
const REPEATABLE: u64 = 1 << 61;

impl CallRef {
    /// Marks the number of a call that a `Ref` can pass on to another instance.
    pub(crate) const fn repeatable(self) -> Self {
        Self(self.0 | REPEATABLE)
    }

    pub(crate) const fn is_repeatable(self) -> bool {
        self.0 & REPEATABLE != 0
    }
}

impl LaneKey {
    /// The key for `Pause` and `Resume`, by which a mailbox applies backpressure. They share a key so that a resume cannot
    /// overtake its pause. They do not use the actor's key, because they must not wait behind its long messages.
    pub(crate) const PAUSES: Self = Self(NO_ACTOR);

    /// The key for casts that a closed mailbox returns to their senders. The answer to a flush uses this key too: it
    /// confirms that earlier casts were accepted or returned, so it must not overtake them.
    pub(crate) const RETURNS: Self = Self(NO_ACTOR | 1);

    /// One of the keys of the service lane.
    pub(crate) const SERVICES: Self = Self(FOR_SERVICES);

    /// The key of a local actor, whether or not it is alive.
    pub(crate) const fn of_actor(serial: u64) -> Self {
        Self(serial)
    }

    /// The key of the current sender: the actor, task or thread that calls this.
    #[inline]
    pub(crate) fn of_sender() -> Self {
        match ACTOR.get() {
            0 => Self::of_task_or_thread(),
            serial => Self::of_actor(serial),
        }
    }

    /// Makes a future send with this key, so that its messages stay in order with those of the key's own task.
    #[cfg(feature = "ractor")]
    pub(crate) fn lend_to<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        LENT.scope(self, future)
    }

    /// The key of the service with this name, whichever task sends on its behalf.
    pub(crate) fn of_service(name: &str) -> Self {
        Self::of_hash(xxhash_rust::xxh3::xxh3_64(name.as_bytes()))
    }

    /// The key for the items of a stream. If the items used their actor's key, waiting items would delay the actor's
    /// replies.
    pub(crate) fn of_stream(stream: CallRef) -> Self {
        Self::hashed(STREAMS, stream.0)
    }

    /// Returns the key for this sender's answer to a call. The answer uses the service lane if the call did.
    #[inline]
    pub(crate) const fn answering(self, call: CallRef) -> Self {
        if call.0 & FOR_SERVICES == 0 { self } else { Self(call.0) }
    }

    /// Marks the number of a call that is sent with this key, so that the receiver knows which lane to answer on.
    #[inline]
    pub(crate) const fn number(self, call: CallRef) -> CallRef {
        CallRef(call.0 | (self.0 & FOR_SERVICES))
    }

    /// Returns this sender's key for the service lane if `is_wanted`, and the unchanged key otherwise.
    #[inline]
    pub(crate) const fn for_services(self, is_wanted: bool) -> Self {
        if is_wanted { Self(FOR_SERVICES | self.0) } else { self }
    }

    /// The key of this sender for its messages to an actor of this type. Actors on the service thread have a separate lane.
    #[inline]
    pub(crate) const fn for_receiver_type(self, actor: &ActorType) -> Self {
        self.for_services(actor.on_service_thread)
    }

    /// Whether the envelope is sent on the lane for the node's built-in services, if the session has one. That lane is
    /// read and written by threads that the program cannot block.
    #[must_use]
    pub const fn is_for_services(self) -> bool {
        self.0 & FOR_SERVICES != 0
    }

    fn of_task_or_thread() -> Self {
        #[cfg(feature = "ractor")]
        if let Ok(lent) = LENT.try_with(|lent| *lent) {
            return lent;
        }

        if let Ok(Some(number)) = NODE_TASK.try_with(|number| *number) {
            return Self::hashed(POOLED_TASKS, number);
        }

        let task = task::try_id();
        if HAS_NUMBERS.get()
            && let Some(number) = NumberedSenders::number_of(task)
        {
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
        Self(NO_ACTOR | (hash & !FOR_SERVICES))
    }
}

/// While this guard exists, the tasks of this thread are numbered in the order in which they first send.
///
/// A task's key then comes from its number instead of its tokio id, which depends on what other tests in the process do. A
/// simulator needs the numbers so that a message takes the same lane in every run.
#[derive(Debug)]
pub struct NumberedSenders(PhantomData<*const ()>);

impl NumberedSenders {
    /// Starts numbering from zero.
    #[must_use]
    pub fn begin() -> Self {
        let _ = NUMBERS.try_with(|numbers| numbers.replace(Some(HashMap::new())));
        HAS_NUMBERS.set(true);
        crate::diagnostics::timings::restart_draws();
        crate::scheduling::time_slice::restart();
        crate::call::slot::forget_spares();
        Self(PhantomData)
    }

    fn number_of(task: Option<task::Id>) -> Option<usize> {
        // Use `try_with`, because a value that is dropped as its thread exits may still send.
        let number = NUMBERS.try_with(|numbers| {
            let mut numbers = numbers.borrow_mut();
            let numbers = numbers.as_mut()?;
            let next = numbers.len();
            Some(*numbers.entry(task).or_insert(next))
        });
        number.ok().flatten()
    }
}

impl Drop for NumberedSenders {
    fn drop(&mut self) {
        let _ = NUMBERS.try_with(RefCell::take);
        HAS_NUMBERS.set(false);
    }
}

/// Calls `act` when this actor next yields to the scheduler, or at once if this thread is not running that actor.
pub fn after_yield(actor: &AnyPid, act: Box<dyn FnOnce()>) {
    defer_until_yield(actor.serial(), act);
}
