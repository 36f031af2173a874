//! A call that waits for room as a waiting cast does, for a sender that queues its casts and calls together.

use std::future::{pending, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::oneshot;

use super::RefCall;
use super::sent::{Answering, Begun};
use crate::actor::Actor;
use crate::error::reference::RefError;
use crate::message::erased::ActorType;
use crate::proto::retry::POLL_INTERVAL;
use crate::routing::router::{Instance, Mode, Router};
use crate::routing::sent_calls::SentCall;

/// A call that has been sent, or has a place in its router's queue.
pub(crate) struct RelayedCall<R> {
    /// A task must poll this, because later messages may wait behind the call.
    pub(crate) answer: Answering<R>,
    /// For a pid on another node, this ends when the call has left. Later messages could overtake it until then.
    pub(crate) departure: Option<oneshot::Receiver<()>>,
    is_given_up: Arc<AtomicBool>,
}

impl<R> RelayedCall<R> {
    /// Tells the handler that nobody waits for the answer. Unlike dropping the call, this does not make the actor skip it.
    pub(crate) async fn give_up(self) -> Result<R, RefError> {
        self.is_given_up.store(true, Ordering::Relaxed);
        self.answer.await
    }
}

impl<A: Actor, R: Send + 'static> RefCall<A, R> {
    /// Waits until the call can follow the earlier casts, and sends it without a deadline. A full mailbox does not refuse it.
    /// If an instance exits before it begins the call, the next one gets it as long as it `is_awaited`.
    pub(crate) async fn send_with_backpressure(
        mut self,
        is_awaited: impl Fn() -> bool + Send + Sync + 'static,
    ) -> RelayedCall<R> {
        let Ok(router) = self.target.router(ActorType::of::<A>()) else {
            return self.relay(Router::note_sent_call);
        };

        let (mut departing, mut departure) = (None, None);
        match &router.mode {
            // A call without a deadline would overtake the casts that a full mailbox holds up.
            Mode::Successive => {
                while router.queued() > 0 && router.target().is_some() {
                    router.context.node.timeout(POLL_INTERVAL, pending::<()>()).await;
                }
            }
            // It would wait for ever for the first member of a group.
            Mode::Pool(_) if !router.context.locator.has_candidates(&router.key) => {
                return self.relay(Router::note_sent_call);
            }
            Mode::Pool(_) => {}
            Mode::Fixed(_) => {
                if let Some(Instance::Remote(_)) = router.target() {
                    (departing, departure) = Some(oneshot::channel()).unzip();
                }
            }
        }

        self.target = self.target.without_deadline();
        let call = self.relay(|_| SentCall::relayed(Box::new(is_awaited), departing));
        RelayedCall { departure, ..call }
    }

    fn relay(self, note: impl FnOnce(&Router) -> SentCall) -> RelayedCall<R> {
        let is_given_up = Arc::<AtomicBool>::default();
        let answer: Answering<R> = match self.begin(note, Arc::clone(&is_given_up)) {
            Begun::Running { rest, .. } => rest,
            Begun::Ended(answer) => Box::pin(ready(answer)),
        };
        RelayedCall { answer, departure: None, is_given_up }
    }
}
