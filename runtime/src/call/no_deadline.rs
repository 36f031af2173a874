//! Calls [without a deadline](crate::Ref::without_deadline). No timeout ends them, so they must notice a dropped `Reply`.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::sync::oneshot;

use super::{Pending, PendingCall};
use crate::actor::cell::AnyCell;
use crate::actor::events::Info;
use crate::error::CallError;
use crate::reason::ExitReason;

/// The timeout that marks a call as having no deadline, also on the wire. It is longer than a job may run, and so odd that
/// no program sets it.
pub(crate) const NO_DEADLINE: Duration = Duration::from_millis(40 * 24 * 60 * 60 * 1000 + 1);

/// An event that no handler sees. An actor that exits drops its replies too, but never takes this event, so the caller then
/// gets the exit reason.
pub(crate) struct ReplyDropped(Box<dyn FnOnce(CallError) + Send>);

impl ReplyDropped {
    /// Calls `fail` if the actor continues to run.
    pub(crate) fn send(to: &dyn AnyCell, fail: impl FnOnce(CallError) + Send + 'static) {
        to.push_info(Info::new(Self(Box::new(fail))));
    }

    pub(crate) fn fail_call(self) {
        (self.0)(CallError::Down(ExitReason::error("the handler has dropped its `Reply`")));
    }
}

impl fmt::Debug for ReplyDropped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReplyDropped")
    }
}

/// The caller's side of a [`ReplyDropped`] to a local actor.
#[derive(Default)]
pub(crate) enum DropWatch {
    #[default]
    Unsent,
    Sent(oneshot::Receiver<CallError>),
    ActorExits,
}

impl<R> PendingCall<R> {
    /// Polls a call without a deadline. It fails with `NoConnection` only if the callee's own node is lost.
    pub(crate) fn poll_without_deadline(
        &mut self,
        watch: &mut DropWatch,
        task: &mut Context<'_>,
    ) -> Poll<Result<R, CallError>> {
        match Pin::new(&mut *self).poll(task) {
            Poll::Ready(Err(CallError::NoConnection(node)))
                if self.sent.state.callee().is_some_and(|callee| *callee.node() != node) =>
            {
                let why = format!("the handler has no connection to {node}");
                return Poll::Ready(Err(CallError::Down(ExitReason::error(why))));
            }
            Poll::Ready(answer) => return Poll::Ready(answer),
            Poll::Pending => {}
        }

        if let Pending::Unanswered { callee, .. } = &self.sent.state
            && matches!(watch, DropWatch::Unsent)
        {
            let (sender, receiver) = oneshot::channel();
            ReplyDropped::send(&**callee, move |error| drop(sender.send(error)));
            *watch = DropWatch::Sent(receiver);
        }

        let DropWatch::Sent(receiver) = watch else { return Poll::Pending };
        let error = ready!(Pin::new(receiver).poll(task));
        *watch = DropWatch::ActorExits;
        match error {
            Ok(error) => Poll::Ready(Err(self.sent.fail(error.into()))),
            // The event was dropped, so the actor is exiting, and its exit will fail the call.
            Err(_) => Poll::Pending,
        }
    }
}
