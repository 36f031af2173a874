//! A cast that waits for room in the router's queue, instead of failing with `Overloaded`.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{CastState, Instance, Mode, Router, Unsent};
use crate::actor::awaiting::Callee;
use crate::actor::cell::AnyCell;
use crate::call::tracking::CalledMethod;
use crate::error::CastError;
use crate::mailbox::Fill;
use crate::message::erased::AnyMessage;
use crate::message::waiting_for_room::{Destination, wait_for_room};
use crate::scheduling::first::first;
use crate::scheduling::running::current_actor;
use crate::scheduling::task_or_thread::is_thread_killed;

impl Router {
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

        let removal_count = &self.cast_state().removal_count;
        let removals_before = removal_count.load(Ordering::Acquire);

        match self.send_directly(message) {
            Ok(()) => return Ok(()),
            Err(Unsent::Undeliverable(error)) => return Err(error),
            Err(Unsent::Full | Unsent::Unavailable) => {}
        }

        loop {
            // A cast that finds the mailbox full goes into the router's queue, so the sender only ever waits for room
            // there. The wait is boxed, so that the future of a cast that need not wait stays small.
            Box::pin(self.wait_for_room(message.called())).await?;
            if removal_count.load(Ordering::Acquire) != removals_before {
                return Err(CastError::NoProc);
            }

            match self.send_or_enqueue(message) {
                Err(CastError::Overloaded) => {}
                outcome => return outcome,
            }
        }
    }

    /// Unlike [`Router::cast`], this also queues a cast that finds the mailbox full.
    fn send_or_enqueue(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Result<(), CastError> {
        match self.send_directly(message) {
            Ok(()) => Ok(()),
            Err(Unsent::Full | Unsent::Unavailable) => self.enqueue(message),
            Err(Unsent::Undeliverable(error)) => Err(error),
        }
    }

    #[inline]
    fn send_directly(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Result<(), Unsent> {
        match self.pool() {
            Some(pool) => pool.send_directly(self, message),
            None => self.send_to_current_instance(message),
        }
    }

    async fn wait_for_room(self: &Arc<Self>, method: CalledMethod) -> Result<(), CastError> {
        let room =
            pin!(first(self.cast_state().share.wait_for_room(), self.wait_for_room_during_init()));
        wait_for_room(room, method, &**self).await
    }

    /// Lets an actor queue more casts than usual while an instance runs `init`, which may be waiting for that actor.
    async fn wait_for_room_during_init(self: &Arc<Self>) {
        if current_actor().is_none() {
            return pending().await;
        }

        let CastState { share, starting, .. } = self.cast_state();
        loop {
            let next_start = starting.notified();
            if share.has_room_during_init() && self.starting().is_some() {
                return;
            }
            next_start.await;
        }
    }
}

impl Destination for Router {
    /// The current instance, if it is local and its full mailbox holds up the queue.
    fn local_receiver(&self) -> Option<Arc<dyn AnyCell>> {
        let Instance::Local(cell) = self.target()? else { return None };
        let Fill { len, capacity, .. } = cell.fill();
        let refuses = cell.actor_type().overflow.refuses();
        if refuses && len >= capacity { Some(cell) } else { None }
    }

    fn describe(&self) -> Callee {
        self.callee()
    }
}
