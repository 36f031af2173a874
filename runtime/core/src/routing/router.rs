//! The router of one address.
//!
//! An *address* is a destination that outlives its actor: a key, a name, a supervised child or a process group. An *instance*
//! is one run of an actor at that address, and the *binding* is the router's record of the instance to which it sends.
//! A *sent call* is one whose caller continues without awaiting it, so the caller's later messages must not overtake it.
//!
//! A cast takes this path:
//! 1. If the router is bound to a started instance and nothing is queued, the sender sends the cast directly (`cast`).
//! 2. Otherwise the sender queues the cast (`queue`). A task, the *driver*, locates an instance, binds to it, and sends the cast.
//! 3. If the instance's mailbox has closed, the cast returns to the router, and waits for the next instance.
//!
//! A cast that the router gives up on is reported as a *dead letter*. The path of a caller is in `lookup`.

mod cast;
mod instance;
mod lookup;
mod queue;

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::Notify;

pub(super) use self::cast::Unsent;
pub(super) use self::instance::{Binding, Instance};
pub(super) use self::queue::Queued;
use super::address::Context;
use super::budget::Share;
use super::caller::Caller;
use super::dead_letters::DeadLetterReason;
use super::error::RefError;
use super::fixed::Fixed;
use super::pool::Pool;
use super::returns::Receipt;
use super::sent_calls::LatestCalls;
use super::wait_clock::WaitClock;
use crate::proto::routing::Route;

/// Sends the messages of all local senders to one address.
pub(crate) struct Router {
    pub(super) context: Arc<Context>,
    pub(super) key: Arc<str>,
    pub(super) mode: Mode,
    pub(super) route: Mutex<ActiveRoute>,
    /// Set by the first cast. A router that only serves calls does not need it.
    casting: OnceLock<Casting>,
    /// Set by the first call that is sent or forwarded.
    pub(super) latest_calls: OnceLock<Arc<LatestCalls>>,
    /// Whether a call has had the chance to be *relayed*: sent to the key's host, which passes it to the instance. That saves
    /// the round trip that asks for the pid. Only the first call may be relayed, so that the host is no bottleneck.
    has_relayed: AtomicBool,
}

/// The state machine that keeps the messages in order, with the types that a running node uses.
pub(super) type ActiveRoute = Route<Arc<Binding>, Receipt, Queued, Caller>;

/// How many instances an address has.
pub(super) enum Mode {
    /// One after another, as for a key, a name or a supervised child.
    Successive,
    /// Any number at a time, as for a process group.
    Pool(Box<Pool>),
    /// Only one, as for a `Ref` that was made from a pid.
    Fixed(Box<Fixed>),
}

/// The state that a router needs only for casts.
pub(super) struct Casting {
    /// Identifies the router in a [`ReturnAddress`](super::returns::ReturnAddress).
    id: u64,
    /// This router's part of the limit on queued casts.
    share: Arc<Share>,
    /// Measures how long the address has had neither an instance nor a supervisor. Casts expire by this clock.
    pub(super) clock: Mutex<WaitClock>,
    /// Tells the driver to check again whether its casts may keep waiting.
    pub(super) supervision_changed: Notify,
    /// Notified when the driver begins to wait for an `init`.
    starting: Notify,
    /// How often the queue was dropped because its child was removed. Each time, the waiting senders fail.
    pub(super) removal_count: AtomicU64,
}

impl Router {
    pub(super) fn new(context: Arc<Context>, key: Arc<str>, mode: Mode) -> Self {
        Self {
            context,
            key,
            mode,
            route: Mutex::default(),
            casting: OnceLock::new(),
            latest_calls: OnceLock::new(),
            has_relayed: AtomicBool::new(false),
        }
    }

    pub(super) fn pool(&self) -> Option<&Pool> {
        if let Mode::Pool(pool) = &self.mode { Some(pool) } else { None }
    }

    /// Returns the state for casts. Its creation lists the router, so that returned casts and a shutdown can find it.
    pub(super) fn casting(self: &Arc<Self>) -> &Casting {
        self.casting.get_or_init(|| Casting {
            id: self.context.register(Arc::downgrade(self)),
            share: Share::of(&self.context.budget),
            clock: Mutex::default(),
            supervision_changed: Notify::new(),
            starting: Notify::new(),
            removal_count: AtomicU64::new(0),
        })
    }

    /// The error of a call that has found no instance in time.
    pub(super) fn unavailable(&self) -> RefError {
        RefError::Unavailable(self.context.address_of(&self.key))
    }

    /// Whether the router can be dropped without losing a cast.
    pub(super) fn is_settled(&self) -> bool {
        self.pool().is_none_or(Pool::is_settled)
            && self.route.lock().is_settled(Receipt::is_confirmed)
    }

    /// How many casts are queued.
    pub(super) fn queued(&self) -> usize {
        self.route.lock().queued()
    }

    /// How many casts and sent calls are queued for an address that some node can host.
    pub(super) fn deliverable(&self) -> usize {
        let route = self.route.lock();
        let sent_calls = route
            .callers()
            .filter(|caller| matches!(caller, Caller::Sent(_)) && !caller.is_closed())
            .count();
        let queued = route.queued() + sent_calls;
        drop(route);

        if queued > 0 && self.context.locator.has_candidates(&self.key) { queued } else { 0 }
    }

    /// Wakes the actors that wait at this router, because the `init` that has begun may in turn wait for one of them.
    ///
    /// To avoid that deadlock, an actor that waits for room may queue extra casts. An actor that only asks for the pid
    /// skips the queue, and so does the starting instance itself.
    pub(super) fn note_starting(self: &Arc<Self>) {
        self.casting().starting.notify_waiters();
    }

    /// Wakes the senders that still wait for room after the queue has emptied. Each cast that leaves the queue wakes only one
    /// sender, so some remain if there were more senders than casts.
    pub(super) async fn wake_remaining_senders(&self) {
        if let Some(casting) = self.casting.get() {
            casting.share.wake_remaining().await;
        }
    }

    /// Makes the driver check again whether its casts may keep waiting.
    pub(super) fn wake_driver(&self) {
        if let Some(casting) = self.casting.get() {
            casting.supervision_changed.notify_waiters();
        }
    }

    /// Makes the accepted casts expire as soon as the address has neither an instance nor a supervisor.
    pub(super) fn on_child_removed(&self) {
        if let Some(casting) = self.casting.get() {
            casting.clock.lock().note_removal();
        }
        self.wake_driver();
    }

    /// Drops the queued casts and callers, because the node shuts down.
    pub(super) fn abandon(&self) {
        let casts = self.route.lock().take_casts();
        // Dropping a caller wakes it to try again. Holding the callers until the end does that outside of the lock, and
        // after the casts have become dead letters.
        let _callers = self.route.lock().take_callers();
        self.drop_casts(casts, &DeadLetterReason::Shutdown);

        self.wake_driver();
        if let Some(casting) = self.casting.get() {
            casting.share.wake_all();
        }
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        if let Mode::Fixed(fixed) = &self.mode {
            fixed.on_dropped(&self.context.node);
        }
        if let Some(casting) = self.casting.get() {
            self.context.unregister(casting.id);
        }
    }
}
