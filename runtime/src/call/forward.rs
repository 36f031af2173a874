//! Forwarding: answers one call with the outcome of another.
//!
//! A forwarded call is a second call, so it works wherever the three actors run. A direct answer to the first caller
//! would save a hop, but would need a session between two nodes that may have none. The price is that the first call
//! fails with `NoConnection` if the node in between is lost.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use tokio::time::Instant;

use super::{Call, Failed, Pending, PendingCall, Target};
use crate::actor::Actor;
use crate::call::reply::Reply;
use crate::error::CallError;

/// A call that [`Reply::forward`] accepts: a [`Call`] by pid, or a [`RefCall`](crate::RefCall).
#[diagnostic::on_unimplemented(
    message = "`forward` needs an unsent call whose reply is `{R}`",
    note = "write `reply.forward(other.method())`, without `.await` or `.send()`"
)]
pub trait Forwardable<A: Actor, R> {
    /// Does the same as `reply.forward(self)`.
    fn forward_for(self, reply: Reply<R>);
}

impl<R: Send + 'static> Reply<R> {
    /// Forwards a call: sends `call`, and uses its reply or error to answer the original call that this `Reply` belongs
    /// to.
    ///
    /// The forwarding actor does not wait: it continues with its next message, and may even exit. If the target actor is
    /// on this node, it is cheaper to send it the `Reply` itself in a message.
    ///
    /// `call` inherits the deadline of the original call, unless it sets its own [`timeout`](Call::timeout), which may be
    /// shorter or longer. If the original caller drops its call or loses its session before its deadline, `call` is still
    /// handled, and its handler sees [`is_given_up`](Self::is_given_up).
    ///
    /// An error of `call` reaches the original caller as if it were passed to [`Reply::fail`]. If a [`Ref`](crate::Ref)
    /// finds no instance, that error is `NoProc`.
    ///
    /// # Source
    /// Modelled on calling OTP's `gen_server:reply/2` from another process, and on ractor's `call_and_forward`.
    pub fn forward<A: Actor>(self, call: impl Forwardable<A, R>) {
        call.forward_for(self);
    }

    pub(crate) fn time_left(&self) -> Option<Duration> {
        Some(self.deadline()?.saturating_duration_since(Instant::now()))
    }
}

impl<A: Actor, R: Send + 'static> Forwardable<A, R> for Call<A, R> {
    fn forward_for(mut self, mut reply: Reply<R>) {
        if self.timeout.is_none() {
            self.timeout = reply.time_left();
        }

        let caller = match &self.target {
            Target::Local { caller, .. } => caller.clone(),
            Target::Remote { .. } => None,
        };
        let node = self.target.pid().home().owner();
        let mut pending = self.send();
        let Some(node) = node else {
            // The pid is not bound to a node, so the call has already failed.
            let error = pending.failed().unwrap_or(CallError::NoProc);
            return reply.answer(Err(Failed::by_handler(error)));
        };

        node.task(async move {
            let answer = {
                let mut cancelled = pin!(reply.cancelled());
                poll_fn(|task| match Pin::new(&mut pending).poll(task) {
                    Poll::Pending => cancelled.as_mut().poll(task).map(|()| None),
                    Poll::Ready(answer) => Poll::Ready(Some(answer)),
                })
                .await
            };

            if let Some(answer) = answer {
                return reply.answer(answer.map_err(Failed::by_handler));
            }

            // The original caller has given up. The second call is still handled, but its handler can see that.
            if let Some(caller) = caller {
                caller.cancel();
            }
            reply.fail(CallError::Timeout);
            pending.release().await;
        });
    }
}

impl<R> PendingCall<R> {
    pub(crate) fn has_left_node(&self) -> bool {
        matches!(self.sent.state, Pending::Remote { .. })
            && !self.sent.state.is_skipped_if_dropped()
    }

    /// Drops a call as soon as that cannot make the actor skip it. That cancels a call which has left this node.
    async fn release(mut self) {
        poll_fn(|task| {
            let is_pending = Pin::new(&mut self).poll(task).is_pending();
            if is_pending && self.sent.state.is_skipped_if_dropped() {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        })
        .await;
    }
}
