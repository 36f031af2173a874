//! Casts to an address that has one instance after another.
//!
//! The router *binds* to the current instance, which means that it remembers it. A message may still find that the instance has
//! just exited. A cast is then *returned* to the router's queue, and a call is retried by its caller.
//!
//! Three rules keep the messages of each sender, an actor or a task, in order:
//! 1. The router binds to the next instance only when all casts to the old one have been delivered or returned.
//! 2. It sends a cast directly only while its queue is empty.
//! 3. A call is retried only while it is its sender's latest message. Otherwise it fails with `NoProc`.

use std::sync::Arc;

use super::{Router, Unsent};
use crate::message::erased::AnyMessage;
use crate::remote::carrier::LaneKey;

impl Router {
    /// Sends a cast to the current instance, if that is running and no earlier message is queued.
    pub(super) fn send_to_current_instance(
        self: &Arc<Self>,
        message: &mut dyn AnyMessage,
    ) -> Result<(), Unsent> {
        // This cast becomes the sender's latest message (rule 3).
        self.forbid_retry_of_previous_call();

        let route = self.lock_and_rebind();
        let Some(binding) = route.binding_unless_queueing().cloned() else {
            // No instance is known, or the driver is still sending earlier messages from the queue (rule 2).
            return Err(Unsent::Unavailable);
        };
        if binding.is_starting() {
            // The instance's `init` may still fail.
            return Err(Unsent::Unavailable);
        }

        // The lock is passed on, so that a remote cast is recorded as under way before anyone can rebind (rule 1).
        let lane = LaneKey::of_sender().for_receiver_type(self.context.actor);
        let queued_since = None;
        let sent = self.send_and_unlock(route, &binding.instance, message, lane, queued_since);
        if matches!(sent, Err(Unsent::Unavailable)) {
            // The instance is exiting or unreachable, so the cast waits for the next one.
            self.unbind(binding.instance.pid());
        }
        sent
    }
}
