//! A call that waits for room as a waiting cast does, for a sender that queues its casts and calls together.

use std::future::pending;

use super::{PendingRefCall, RefCall};
use crate::actor::Actor;
use crate::message::erased::{ActorType, AnyMessage, Typed};
use crate::proto::retry::POLL_INTERVAL;
use crate::remote::backpressure::ReceiverKey;
use crate::routing::router::{Instance, Mode};
use crate::routing::sent_calls::SentCall;

impl<A: Actor, R: Send + 'static> RefCall<A, R> {
    /// Waits until the call can follow the earlier casts, and sends it without a deadline. A full mailbox does not refuse it.
    /// If an instance exits before it begins the call, the next one gets it as long as it `is_awaited`.
    pub(crate) async fn send_with_backpressure(
        mut self,
        is_awaited: impl Fn() -> bool + Send + Sync + 'static,
    ) -> PendingRefCall<R> {
        let Ok(router) = self.target.router(ActorType::of::<A>()) else { return self.send() };

        match &router.mode {
            // A call without a deadline would overtake the casts that a full mailbox holds up.
            Mode::Successive => {
                while router.queued() > 0 && router.target().is_some() {
                    router.context.node.timeout(POLL_INTERVAL, pending::<()>()).await;
                }
            }
            // It would wait for ever for the first member of a group.
            Mode::Pool(_) if !router.context.locator.has_candidates(&router.key) => {
                return self.send();
            }
            Mode::Pool(_) => {}
            Mode::Fixed(_) => {
                if let Some(Instance::Remote(pid)) = router.target() {
                    let mut message = Typed::<A>::new(self.message);
                    let method = (&message as &dyn AnyMessage).identify(pid.home());
                    self.message = message.take();

                    if let Ok(key) = method.map(|method| method.key) {
                        pid.home().pauses.ready(ReceiverKey::of_actor(pid.serial()), key).await;
                    }
                }
            }
        }

        self.target = self.target.without_deadline();
        self.send_as(|_| SentCall::relayed(Box::new(is_awaited)))
    }
}
