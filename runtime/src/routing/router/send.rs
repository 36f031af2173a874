//! Hands a cast to the instance that the router has chosen, on this node or on another.
//!
//! A cast that is not accepted stays with its sender.

use std::sync::Arc;

use parking_lot::MutexGuard;

use super::{ActiveRoute, Instance, Router, Unsent};
use crate::error::CastError;
use crate::mailbox::Refused;
use crate::message::erased::AnyMessage;
use crate::pid::AnyPid;
use crate::remote::carrier::LaneKey;
use crate::remote::returns::{ReturnAddress, Stamp};
use crate::remote::send_options::SendOptions;

impl Router {
    /// Sends a cast to an instance, and unlocks the route. `accepted_at` is `None` if the cast has not been queued.
    pub(in crate::routing) fn send_and_unlock(
        self: &Arc<Self>,
        route: MutexGuard<'_, ActiveRoute>,
        to: &Instance,
        message: &mut dyn AnyMessage,
        lane: LaneKey,
        accepted_at: Option<Stamp>,
    ) -> Result<(), Unsent> {
        match to {
            Instance::Local(cell) => {
                // Release the lock first: a full mailbox may drop a message, which runs application code.
                drop(route);
                match message.offer(&**cell) {
                    Ok(()) => Ok(()),
                    Err(Refused::Full(())) => Err(Unsent::Full),
                    Err(Refused::Closed(())) => {
                        self.check_cast(message, Some(to)).map_err(Unsent::Undeliverable)?;
                        Err(Unsent::Unavailable)
                    }
                }
            }
            Instance::Remote(pid) if !pid.is_local() => {
                self.send_remote(route, pid, message, lane, accepted_at)
            }
            // The actor is local, and has another type or has exited.
            Instance::Remote(_) => {
                to.check_type(message).map_err(CastError::BadMessage)?;
                Err(Unsent::Unavailable)
            }
        }
    }

    /// Sends a cast to another node. The route stays locked, so that the receipt is recorded before the cast can be returned,
    /// and before the router can change instances.
    #[inline]
    fn send_remote(
        self: &Arc<Self>,
        mut route: MutexGuard<'_, ActiveRoute>,
        to: &AnyPid,
        message: &dyn AnyMessage,
        lane: LaneKey,
        accepted_at: Option<Stamp>,
    ) -> Result<(), Unsent> {
        let cast_state = self.cast_state();
        let back = ReturnAddress {
            router: cast_state.id,
            // A pool keeps no order, but must learn which member has returned the cast.
            lane: if self.pool().is_some() { to.serial() } else { lane.0 },
            accepted_at: accepted_at.unwrap_or_else(|| cast_state.clock.lock().now()),
        };

        let method = message.identify(to.home())?;
        let options = SendOptions::cast_to(self.context.actor, lane);
        let receipt = to.home().send_routed(options, to.serial(), method, back, &mut |out| {
            message.encode(method.encoding, out)
        })?;

        match self.pool() {
            Some(pool) => pool.note_sent(receipt),
            None => route.sent(receipt),
        }
        Ok(())
    }

    /// Fails if the address or the instance is known not to take casts of this type.
    #[inline(never)]
    pub(super) fn check_cast(
        &self,
        message: &dyn AnyMessage,
        to: Option<&Instance>,
    ) -> Result<(), CastError> {
        self.check_type(message.actor_type(), to).map_err(CastError::BadMessage)
    }
}

impl From<CastError> for Unsent {
    fn from(error: CastError) -> Self {
        match error {
            CastError::Overloaded => Self::Full,
            CastError::NoProc | CastError::NoConnection(_) => Self::Unavailable,
            CastError::BadMessage(_) | CastError::TooLarge { .. } => Self::Undeliverable(error),
        }
    }
}
