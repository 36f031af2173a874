//! How a mailbox is laid out in memory, and how its message type is erased.

use std::ops::Deref;
use std::sync::OnceLock;
use std::task::Waker;

use super::contention::Backoff;
use super::queue::Queue;
use super::thresholds::Attention;
use super::{AnyQueue, Item, Overflow, State};
use crate::sync::{AtomicU64, Mutex, MutexGuard};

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
    pub(super) waker: OnceLock<Waker>,

    pub(super) locked: Mutex<Locked<Q>>,
}

/// The data under a mailbox's lock.
#[repr(C)]
pub(super) struct Locked<Q: ?Sized> {
    pub(super) state: State,
    /// The messages, and events such as timers and exit signals, that the actor has not taken yet.
    pub(super) queue: Q,
}

pub(super) type LockedQueue<'a, M> = MutexGuard<'a, Locked<Queue<Item<M>>>>;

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

    #[inline(always)]
    pub(super) fn lock(&self) -> LockedQueue<'_, M> {
        self.shared.locked.lock()
    }

    /// Like [`Mailbox::lock`], but backs off if the lock is held.
    #[inline(always)]
    pub(super) fn lock_as_sender(&self) -> LockedQueue<'_, M> {
        match self.shared.locked.try_lock() {
            Some(locked) => locked,
            None => self.lock_contended(),
        }
    }
}
