//! Sends a cast directly to the current instance, or else passes it to the queue.
//!
//! A cast that is not accepted stays with its sender.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;

use super::instance::Instance;
use super::{ActiveRoute, Casting, Mode, Router};
use crate::actor::cell::ActorRecord;
use crate::call::tracking::CalledMethod;
use crate::diagnostics::problems::Loss;
use crate::error::CastError;
use crate::mailbox::{Fill, Overflow, Refused};
use crate::message::erased::AnyMessage;
use crate::message::sending::wait_for_room;
use crate::pid::AnyPid;
use crate::remote::carrier::LaneKey;
use crate::remote::send_options::SendOptions;
use crate::remote::sender::current_actor;
use crate::routing::first::first;
use crate::routing::returns::ReturnAddress;
use crate::routing::wait_clock::Stamp;
use crate::scheduling::task_or_thread::is_thread_killed;

/// Why a cast was not sent.
pub(in crate::routing) enum Unsent {
    /// The mailbox, or the lane to its node, is full.
    Full,
    /// The router's own queue is full.
    QueueFull,
    /// The instance accepts no more messages.
    Closed,
    /// No instance would accept the cast.
    Invalid(CastError),
}

impl From<CastError> for Unsent {
    fn from(error: CastError) -> Self {
        match error {
            CastError::Overloaded => Self::Full,
            CastError::NoProc | CastError::NoConnection(_) => Self::Closed,
            CastError::BadMessage(_) | CastError::TooLarge { .. } => Self::Invalid(error),
        }
    }
}

impl Router {
    /// Sends or queues a cast without waiting.
    pub(crate) fn cast(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Result<(), CastError> {
        if let Mode::Fixed(fixed) = &self.mode {
            return fixed.cast(message);
        }

        match self.try_cast(message) {
            Ok(()) => Ok(()),
            Err(unsent) => Err(self.refuse(message, unsent)),
        }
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
            Unsent::Invalid(error) => error,
        }
    }

    /// Sends or queues a cast, and waits for room if necessary.
    pub(in crate::routing) async fn cast_wait(
        self: &Arc<Self>,
        message: &mut dyn AnyMessage,
    ) -> Result<(), CastError> {
        // A sender that always finds room must still yield from time to time.
        tokio::task::coop::consume_budget().await;
        if is_thread_killed() {
            tokio::task::yield_now().await;
        }
        if let Mode::Fixed(fixed) = &self.mode {
            return fixed.cast_wait(message).await;
        }

        let removal_count = &self.casting().removal_count;
        let removals_before = removal_count.load(Ordering::Acquire);

        let mut sent = self.send_directly(message);
        loop {
            match sent {
                Some(Ok(())) => return Ok(()),
                Some(Err(Unsent::Closed)) => return Err(CastError::NoProc),
                Some(Err(Unsent::Invalid(error))) => return Err(error),
                Some(Err(Unsent::Full | Unsent::QueueFull)) | None => {}
            }

            // A cast that finds the mailbox full goes into the router's queue, so the sender only ever waits for room
            // there. The wait is boxed, so that the future of a cast that need not wait stays small.
            Box::pin(self.wait_for_room(message.called())).await?;
            if removal_count.load(Ordering::Acquire) != removals_before {
                return Err(CastError::NoProc);
            }

            sent = match self.try_cast(message) {
                Err(Unsent::Full) => Some(self.enqueue(message)),
                other => Some(other),
            };
        }
    }

    async fn wait_for_room(self: &Arc<Self>, method: CalledMethod) -> Result<(), CastError> {
        let room =
            pin!(first(self.casting().share.wait_for_room(), self.wait_for_room_during_init()));
        wait_for_room(room, method, || self.callee(), || Some(self.full_instance()? as _)).await
    }

    /// Lets an actor queue more casts than usual while an instance runs `init`, which may be waiting for that actor.
    async fn wait_for_room_during_init(self: &Arc<Self>) {
        if current_actor().is_none() {
            return pending().await;
        }

        let Casting { share, starting, .. } = self.casting();
        loop {
            let next_start = starting.notified();
            if share.has_room_during_init() && self.starting().is_some() {
                return;
            }
            next_start.await;
        }
    }

    /// The current instance, if it is local and its full mailbox holds up the queue.
    fn full_instance(&self) -> Option<Arc<dyn ActorRecord>> {
        let Instance::Local(cell) = self.target()? else { return None };
        let Fill { len, capacity, .. } = cell.fill();
        let refuses = matches!(cell.actor_type().overflow, Overflow::Refuse | Overflow::Wait);
        if refuses && len >= capacity { Some(cell) } else { None }
    }

    fn try_cast(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Result<(), Unsent> {
        match self.send_directly(message) {
            Some(sent) => sent,
            None => self.enqueue(message),
        }
    }

    /// Returns `None` if the cast must be queued.
    fn send_directly(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Option<Result<(), Unsent>> {
        if let Some(pool) = self.pool() {
            return pool.send_directly(self, message);
        }

        self.note_message();
        let route = self.lock_current();
        let bound = Arc::clone(route.direct()?);
        if bound.is_starting() {
            return None;
        }

        let lane = LaneKey::of_sender().for_receiver_type(self.context.actor);
        match self.send(route, &bound.instance, message, lane, None) {
            Err(Unsent::Closed) => {
                self.unbind(bound.instance.pid());
                None
            }
            other => Some(other),
        }
    }

    /// Sends a cast to an instance, and unlocks the route. `accepted_at` is `None` if the cast has not been queued.
    pub(in crate::routing) fn send(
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
                        self.check_cast(message, Some(to))?;
                        Err(Unsent::Closed)
                    }
                }
            }
            Instance::Remote(pid) if !pid.is_local() => {
                self.send_remote(route, pid, message, lane, accepted_at)
            }
            // The actor is local, but has another type.
            Instance::Remote(pid) if self.context.node.is_alive(pid) => {
                if message.actor_type().is_proxy()
                    && let Err(why) = to.check_type(message)
                {
                    return Err(Unsent::Invalid(CastError::BadMessage(why)));
                }
                Err(Unsent::Invalid(CastError::NoProc))
            }
            Instance::Remote(_) => Err(Unsent::Closed),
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
        let casting = self.casting();
        let back = ReturnAddress {
            router: casting.id,
            // A pool keeps no order, but must learn which member has returned the cast.
            lane: if self.pool().is_some() { to.serial() } else { lane.0 },
            accepted_at: accepted_at.unwrap_or_else(|| casting.clock.lock().now()),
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
    ) -> Result<(), Unsent> {
        self.check_type(message.actor_type(), to)
            .map_err(|why| Unsent::Invalid(CastError::BadMessage(why)))
    }
}
