//! The router of one address, and its decision to send a cast at once or to queue it.
//!
//! An address, such as a key or a name, outlives its actor: when the actor restarts or moves, a new instance takes over. The
//! router *binds* to the current instance, which means that it remembers it and sends casts straight to it. While there is no
//! instance, it queues the casts. A background task, the [driver](super::driver), then finds the next one and sends them in order.
//!
//! A cast to another node may find that its instance has just exited. That node then *returns* the cast, and the router queues
//! it for the next instance. To keep each sender's casts in order, the router binds to that next instance only when all casts to
//! the old one have been delivered or returned, and it sends directly again only when the queue is empty.
//!
//! A call whose instance has exited is retried with the next one, but only while it is its sender's latest message. Otherwise
//! the retry would arrive out of order, so the call fails with `NoProc`. The *sender* is always the actor or task that is running.

mod call_state;
mod cast_state;
mod cast_wait;
mod instance;
mod lookup;
mod queue;
mod rebinding;
mod send;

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
    /// The instance to which the router is bound, and the queue of messages that wait for one.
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

    /// Sends a cast to the current instance, if that is running and no earlier message is queued.
    fn send_to_current_instance(
        self: &Arc<Self>,
        message: &mut dyn AnyMessage,
    ) -> Result<(), Unsent> {
        // This cast becomes the sender's latest message.
        self.forbid_retry_of_previous_call();

        let route = self.lock_and_rebind();
        let Some(binding) = route.binding_unless_queueing().cloned() else {
            // No instance is known, or the driver is still sending earlier messages from the queue.
            return Err(Unsent::Unavailable);
        };
        if binding.is_starting() {
            // The instance's `init` may still fail.
            return Err(Unsent::Unavailable);
        }

        // The send takes over the lock, so that the router cannot change instances before it knows of this cast.
        let sent = self.send_new_cast(route, &binding.instance, message);
        if matches!(sent, Err(Unsent::Unavailable)) {
            // The instance is exiting or unreachable, so the cast waits for the next one.
            self.unbind(binding.instance.pid());
        }
        sent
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
