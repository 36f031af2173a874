//! The router of one address, and its decision to send a cast at once or to queue it.
//!
//! An address, such as a key or a name, outlives its actor: when the actor restarts or moves, a new instance takes over. The
//! router binds to the current instance, and sends casts straight to it. While there is none, it queues them, and a
//! background task, the [driver](super::driver), finds the next instance and sends them in order.

mod cast_wait;
mod casting;
mod instance;
mod lookup;
mod queue;
mod send;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};

pub(super) use self::casting::Casting;
pub(super) use self::instance::{Binding, Instance};
pub(super) use self::queue::Queued;
use super::address::Context;
use super::caller::Caller;
use super::fixed::Fixed;
use super::pool::Pool;
use super::returns::Receipt;
use super::sent_calls::RetryableCalls;
use crate::diagnostics::problems::Loss;
use crate::error::CastError;
use crate::message::erased::AnyMessage;
use crate::pid::AnyPid;
use crate::proto::routing::Route;
use crate::remote::carrier::LaneKey;

/// Sends the messages of all local senders to one address.
pub(crate) struct Router {
    /// What the routers of one namespace share: the node, the actor type, and the locator, which finds instances.
    pub(super) context: Arc<Context>,
    /// The address within that namespace, such as the key or the name.
    pub(super) key: Arc<str>,
    /// How many instances the address has.
    pub(super) mode: Mode,
    /// The current instance, and the queue of messages that wait for one.
    pub(super) route: Mutex<ActiveRoute>,
    /// The limit and the expiry of queued casts. It is created on first use, because many routers only serve calls.
    casting: OnceLock<Casting>,

    /// The open calls whose sender has sent nothing since. A retry of any other call would arrive out of order.
    pub(super) retryable_calls: OnceLock<Arc<RetryableCalls>>,
    /// Whether [`Router::relay`], a shortcut that only the first call may take, has been tried.
    has_relayed: AtomicBool,
}

/// The state machine that keeps messages in order. It holds the current instance ([`Binding`]), the [`Receipt`] for the last
/// cast to another node, the [`Queued`] casts, and each [`Caller`] that waits behind them.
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

/// The outcome of an attempt to send a cast.
pub(super) enum Attempt {
    /// The cast was accepted.
    Sent,
    Failed(Unsent),
    /// No instance can take the cast yet.
    MustQueue,
}

/// Why a cast was not sent.
pub(super) enum Unsent {
    /// The mailbox, or the connection to its node, is full.
    Full,
    /// The router's own queue is full.
    QueueFull,
    /// This instance accepts no more messages, but the next one may.
    Closed,
    /// No instance would accept the cast, or there will be no further instance.
    Undeliverable(CastError),
}

impl Router {
    pub(super) fn new(context: Arc<Context>, key: Arc<str>, mode: Mode) -> Self {
        Self {
            context,
            key,
            mode,
            route: Mutex::default(),
            casting: OnceLock::new(),
            retryable_calls: OnceLock::new(),
            has_relayed: AtomicBool::new(false),
        }
    }

    /// Sends or queues a cast, without waiting. The message is moved out of `message` if a local mailbox or the queue takes it.
    pub(crate) fn cast(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Result<(), CastError> {
        // A pid has no next instance, so there is nothing to queue for.
        if let Mode::Fixed(fixed) = &self.mode {
            return fixed.cast(message);
        }

        match self.send_or_enqueue(message) {
            Ok(()) => Ok(()),
            Err(unsent) => Err(self.refuse(message, unsent)),
        }
    }

    fn send_or_enqueue(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Result<(), Unsent> {
        match self.send_directly(message) {
            Attempt::Sent => Ok(()),
            Attempt::Failed(unsent) => Err(unsent),
            Attempt::MustQueue => self.enqueue(message),
        }
    }

    /// Sends a cast to the current instance, if that is running and no earlier message is queued.
    fn send_directly(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Attempt {
        if let Some(pool) = self.pool() {
            return pool.send_directly(self, message);
        }

        self.forbid_retry_of_previous_call();

        let route = self.lock_and_rebind();
        let Some(binding) = route.binding_unless_queueing().cloned() else {
            // No instance is known, or the driver is still sending earlier messages.
            return Attempt::MustQueue;
        };
        if binding.is_starting() {
            // The instance's `init` may still fail.
            return Attempt::MustQueue;
        }

        // Each sender keeps to one lane, an ordered stream within the connection to another node.
        let lane = LaneKey::of_sender().for_receiver_type(self.context.actor);
        let queued_since = None;
        match self.send_and_unlock(route, &binding.instance, message, lane, queued_since) {
            Ok(()) => Attempt::Sent,
            Err(Unsent::Closed) => {
                // The instance is exiting or unreachable, so the cast waits for the next one.
                self.unbind(binding.instance.pid());
                Attempt::MustQueue
            }
            Err(unsent) => Attempt::Failed(unsent),
        }
    }

    /// Locks the route, drops an outdated binding, and binds to the current instance if that needs no waiting.
    pub(super) fn lock_and_rebind(&self) -> MutexGuard<'_, ActiveRoute> {
        let mut route = self.route.lock();
        let locator = &self.context.locator;
        if let Some(binding) = route.binding()
            && !locator.is_current(&self.key, &binding.location)
        {
            route.unbind();
        }

        // Another node sends back the casts that reach a closed mailbox. A message to a new instance could overtake those,
        // so the route changes instances only once every earlier cast is known to be in a mailbox.
        if route.binding().is_none()
            && route.is_settled(Receipt::is_confirmed)
            && let Some(location) = locator.locate_now(&self.key)
        {
            route.offer(self.bind(location));
        }
        route
    }

    /// Forgets the current instance if it is this one.
    fn unbind(&self, pid: &AnyPid) {
        let mut route = self.route.lock();
        if route.binding().is_some_and(|binding| binding.instance.pid() == pid) {
            route.unbind();
        }
    }

    /// Accepts a cast into the queue, and starts the driver unless it is running.
    fn enqueue(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Result<(), Unsent> {
        let metadata = self.reserve_room(message)?;

        // Check for a shutdown under the lock, so that the shutdown finds every cast that was accepted.
        let mut route = self.route.lock();
        if self.context.is_closed() {
            return Err(Unsent::Undeliverable(CastError::NoProc));
        }

        route.enqueue(Queued { message: message.boxed(), metadata });
        self.unlock_and_start_driver(route);
        Ok(())
    }

    /// Drops a cast that was not accepted, and returns the error for its sender.
    #[cold]
    fn refuse(&self, message: &mut dyn AnyMessage, unsent: Unsent) -> CastError {
        message.discard();

        match unsent {
            Unsent::Full | Unsent::QueueFull => {
                let actor = (message.actor_type().name)();
                let address = self.context.address_of(&self.key);
                self.context.node.report_problem(Loss::MailboxFull.problem(actor, &address));
                CastError::Overloaded
            }
            Unsent::Closed => CastError::NoProc,
            Unsent::Undeliverable(error) => error,
        }
    }

    /// Returns the pool of members, if the address is a process group.
    pub(super) fn pool(&self) -> Option<&Pool> {
        if let Mode::Pool(pool) = &self.mode { Some(pool) } else { None }
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        if let Mode::Fixed(fixed) = &self.mode {
            fixed.on_dropped(&self.context.node);
        }

        // The node lists each router that has cast, so that it can find their queues.
        if let Some(casting) = self.casting.get() {
            self.context.unregister(casting.id);
        }
    }
}
