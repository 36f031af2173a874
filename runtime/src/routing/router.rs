//! The router of one address, and its decision to send a cast at once or to queue it.
//!
//! An address, such as a key or a name, outlives its actor: when the actor restarts or moves, a new *instance* takes over.
//! While an instance is running, the router sends casts straight to it. Between two instances, it queues them. A background task,
//! the [driver](super::driver), then finds the next instance and sends it the queue.
//!
//! How an instance is chosen depends on the [`Mode`] of the address, and each mode has its own module.

mod call_state;
mod cast_state;
mod cast_wait;
mod instance;
mod lookup;
mod queue;
mod rebinding;
mod send;
mod successive;

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use self::call_state::CallState;
pub(super) use self::cast_state::CastState;
pub(super) use self::instance::{Binding, Instance};
pub(super) use self::queue::Queued;
pub(super) use self::rebinding::ActiveRoute;
use super::address::Context;
use super::fixed::Fixed;
use super::pool::Pool;
use crate::diagnostics::problems::Loss;
use crate::error::CastError;
use crate::message::erased::AnyMessage;

/// Sends the messages of all local senders to one address.
pub(crate) struct Router {
    /// What the routers of one namespace share: the node, the actor type, and a way to find instances.
    pub(super) context: Arc<Context>,
    /// The address within that namespace, such as the key or the name.
    pub(super) key: Arc<str>,
    /// How many instances the address has.
    pub(super) mode: Mode,
    /// The current instance, and the queue of messages that wait for one.
    pub(super) route: Mutex<ActiveRoute>,
    /// The limit and the expiry of queued casts. It is created on first use, because many routers only serve calls.
    cast_state: OnceLock<CastState>,
    /// The bookkeeping for calls, such as each sender's unanswered call.
    pub(super) call_state: CallState,
}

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
            call_state: CallState::default(),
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

        let accepted = match sent {
            Ok(()) => Ok(()),
            Err(Unsent::Unavailable) => self.enqueue(message),
            // Queueing this cast would hide the backpressure from its sender.
            Err(Unsent::Full) => Err(CastError::Overloaded),
            Err(Unsent::Undeliverable(error)) => Err(error),
        };
        accepted.map_err(|error| self.refuse(message, error))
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

impl Drop for Router {
    fn drop(&mut self) {
        if let Mode::Fixed(fixed) = &self.mode {
            fixed.on_dropped(&self.context.node);
        }

        // The first cast has registered the router with the node, so that a shutdown can find its queue.
        if let Some(cast_state) = self.cast_state.get() {
            self.context.unregister(cast_state.id);
        }
    }
}
