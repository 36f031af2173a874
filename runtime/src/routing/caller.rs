//! A caller that waits in the queue of a router.

use std::convert::Infallible;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::router::{Binding, Instance, Router};
use super::sent_calls::SentCall;
use crate::error::CallError;
use crate::error::reference::RefError;
use crate::locator::Need;

/// If this is dropped, the caller tries again.
pub(super) enum Caller {
    /// Its sender sends nothing else meanwhile, so the queue moves on as soon as it is admitted.
    Awaited(oneshot::Sender<Result<Arc<Binding>, RefError>>),
    /// Later messages of its sender may be behind it, so the queue stands still until the call has left.
    Sent(oneshot::Sender<Result<Admission, RefError>>),
}

/// The permission to send a call to an instance.
pub(super) struct Admission {
    pub(super) instance: Instance,
    pub(super) hold: Option<Hold>,
}

/// Makes the driver wait until it is dropped.
pub(super) type Hold = oneshot::Sender<Infallible>;

impl Admission {
    /// An admission for which nobody waits.
    pub(super) const fn at_once(instance: Instance) -> Self {
        Self { instance, hold: None }
    }
}

impl Caller {
    pub(super) fn is_closed(&self) -> bool {
        match self {
            Self::Awaited(caller) => caller.is_closed(),
            Self::Sent(caller) => caller.is_closed(),
        }
    }

    pub(super) fn fail(self, error: RefError) {
        match self {
            Self::Awaited(caller) => drop(caller.send(Err(error))),
            Self::Sent(caller) => drop(caller.send(Err(error))),
        }
    }
}

impl Router {
    /// Waits until a call may be sent in order with both earlier and later messages. The first poll takes its place.
    ///
    /// `refused` is the call itself if an instance has refused it.
    pub(super) async fn admit_sent_call(
        self: &Arc<Self>,
        need: Need,
        refused: Option<&SentCall>,
    ) -> Result<Admission, RefError> {
        self.note_wait();
        let admitted = {
            let mut route = self.lock_and_rebind();
            if let Some(call) = refused {
                // The sender runs meanwhile. Its next message is either noted by now, or finds this call in the queue.
                if !call.is_latest() {
                    return Err(CallError::NoProc.into());
                }
            } else if let Some(bound) = route.binding_unless_queueing()
                && bound.meets(need)
                && !bound.is_starting()
            {
                return Ok(Admission::at_once(bound.instance.clone()));
            }

            let (caller, admitted) = oneshot::channel();
            // This lists the router, so that a drain waits for the call.
            self.cast_state();
            route.wait(Caller::Sent(caller), Caller::is_closed);
            self.unlock_and_start_driver(route);
            admitted
        };

        // The driver drops its callers only when the node has shut down.
        let Ok(answer) = admitted.await else { return Err(self.unavailable()) };
        let admission = answer?;

        if need == Need::Started {
            self.context.locator.locate(&self.key, need).await?;
        }
        Ok(admission)
    }

    /// Waits until the casts that are queued now have left.
    pub(super) async fn wait_behind_casts(&self) {
        let admitted = {
            let mut route = self.route.lock();
            if !route.is_driven() {
                return;
            }
            let (caller, admitted) = oneshot::channel();
            route.wait(Caller::Awaited(caller), Caller::is_closed);
            admitted
        };
        let _ = admitted.await;
    }
}
