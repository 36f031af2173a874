//! The router of one address, and its decision to send a cast at once or to queue it.
//!
//! An address, such as a key or a name, outlives its actor: when the actor restarts or moves, a new instance takes over. The
//! router binds to the current instance, and sends casts straight to it. While there is none, it queues them, and a
//! background task, the [driver](super::driver), finds the next instance and sends them in order.
//!
//! | State of the route | Meaning | A new cast |
//! |---|---|---|
//! | Bound | It has a [`Binding`]: the current instance, and where that was found. | is sent, once `init` has ended |
//! | Unbound | No instance is known. | binds the route if it can, or is queued |
//! | Queueing | The driver is at work on earlier messages. | is queued behind them |

mod cast_state;
mod cast_wait;
mod instance;
mod lookup;
mod queue;
mod send;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};

pub(super) use self::cast_state::CastState;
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
    cast_state: OnceLock<CastState>,

    /// Each sender's last message, if that is an unanswered call. Only those calls can be retried without reordering.
    pub(super) retryable_calls: OnceLock<Arc<RetryableCalls>>,
    /// Whether a call has tried [`Router::relay`], which skips the round trip that asks for the pid. Only the first may.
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

/// Why an instance did not get a cast.
pub(super) enum Unsent {
    /// The mailbox, or the connection to its node, is full.
    Full,
    /// No instance can take the cast now, but one may later.
    Unavailable,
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
            cast_state: OnceLock::new(),
            retryable_calls: OnceLock::new(),
            has_relayed: AtomicBool::new(false),
        }
    }

    /// Sends or queues a cast, without waiting. The message is moved out of `message` if a local mailbox or the queue takes it.
    pub(crate) fn cast(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Result<(), CastError> {
        let sent = match &self.mode {
            Mode::Successive => self.send_to_current_instance(message),
            Mode::Pool(pool) => pool.send_directly(self, message),
            // A pid has no next instance, so there is nothing to queue for.
            Mode::Fixed(fixed) => return fixed.cast(message),
        };

        let error = match sent {
            Ok(()) => return Ok(()),
            Err(Unsent::Unavailable) => match self.enqueue(message) {
                Ok(()) => return Ok(()),
                Err(error) => error,
            },
            Err(Unsent::Full) => CastError::Overloaded,
            Err(Unsent::Undeliverable(error)) => error,
        };
        Err(self.refuse(message, error))
    }

    /// Sends a cast to the current instance, if that is running and no earlier message is queued.
    fn send_to_current_instance(
        self: &Arc<Self>,
        message: &mut dyn AnyMessage,
    ) -> Result<(), Unsent> {
        // A retried call would arrive after this cast.
        self.forbid_retry_of_previous_call();

        let route = self.lock_and_rebind();
        let Some(binding) = route.binding_unless_queueing().cloned() else {
            // No instance is known, or the driver is still sending earlier messages.
            return Err(Unsent::Unavailable);
        };
        if binding.is_starting() {
            // The instance's `init` may still fail.
            return Err(Unsent::Unavailable);
        }

        // Each sender keeps to one lane, an ordered stream within the connection to another node.
        let lane = LaneKey::of_sender().for_receiver_type(self.context.actor);
        let queued_since = None;
        let sent = self.send_and_unlock(route, &binding.instance, message, lane, queued_since);
        if matches!(sent, Err(Unsent::Unavailable)) {
            // The instance is exiting or unreachable, so the cast waits for the next one.
            self.unbind(binding.instance.pid());
        }
        sent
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

        if route.binding().is_none()
            && earlier_casts_are_delivered(&mut route)
            && let Some(location) = locator.locate_now(&self.key)
        {
            route.bind_if_settled(self.new_binding(location));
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

    /// Accepts a cast into the queue, and starts the driver unless it is running. A full queue fails with `Overloaded`.
    fn enqueue(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Result<(), CastError> {
        let metadata = self.reserve_room(message)?;

        // Check for a shutdown under the lock, so that the shutdown finds every cast that was accepted.
        let mut route = self.route.lock();
        if self.context.is_closed() {
            return Err(CastError::NoProc);
        }

        route.enqueue(Queued { message: message.boxed(), metadata });
        self.unlock_and_start_driver(route);
        Ok(())
    }

    /// Drops a cast that was not accepted, and returns the error for its sender.
    #[cold]
    fn refuse(&self, message: &mut dyn AnyMessage, error: CastError) -> CastError {
        message.discard();

        if matches!(error, CastError::Overloaded) {
            let actor = (message.actor_type().name)();
            let address = self.context.address_of(&self.key);
            self.context.node.report_problem(Loss::MailboxFull.problem(actor, &address));
        }
        error
    }

    /// Returns the pool of members, if the address is a process group.
    pub(super) fn pool(&self) -> Option<&Pool> {
        if let Mode::Pool(pool) = &self.mode { Some(pool) } else { None }
    }
}

/// Whether every accepted cast is known to be in a mailbox.
///
/// Only then may the route change instances. Another node sends back the casts that reach a closed mailbox, and a message to a
/// new instance could overtake those.
#[inline]
fn earlier_casts_are_delivered(route: &mut ActiveRoute) -> bool {
    route.is_settled(Receipt::is_confirmed)
}

impl Drop for Router {
    fn drop(&mut self) {
        if let Mode::Fixed(fixed) = &self.mode {
            fixed.on_dropped(&self.context.node);
        }

        // The node lists each router that has cast, so that it can find their queues.
        if let Some(cast_state) = self.cast_state.get() {
            self.context.unregister(cast_state.id);
        }
    }
}
