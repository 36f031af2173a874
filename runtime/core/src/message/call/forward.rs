//! Forwarding: answers one call with the outcome of another.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;

use tokio::time::Instant;

use super::{CALL_TIMEOUT_MAX, Call, Failed};
use crate::actor::Actor;
use crate::error::CallError;
use crate::message::reply::Reply;

impl<R: Send + 'static> Reply<R> {
    /// Forwards a call: sends `call`, and uses its reply or error to answer the original call that this `Reply` belongs
    /// to.
    ///
    /// The forwarding actor does not wait: it continues with its next message, and may even exit. If the target actor is
    /// on this node, it is cheaper to send it the `Reply` itself in a message.
    ///
    /// `call` inherits the deadline of the original call, unless it sets its own [`timeout`](Call::timeout), which may be
    /// shorter or longer. If the original caller drops its call, `call` is dropped too, so its handler sees
    /// [`is_given_up`](Self::is_given_up).
    ///
    /// An error of `call` reaches the original caller as if it were passed to [`Reply::fail`].
    ///
    /// # Source
    /// Modelled on calling OTP's `gen_server:reply/2` from another process, and on ractor's `call_and_forward`.
    pub fn forward<A: Actor>(mut self, mut call: Call<A, R>) {
        let time_left = |deadline: Instant| deadline.saturating_duration_since(Instant::now());
        call.timeout.get_or_insert_with(|| self.deadline().map_or(CALL_TIMEOUT_MAX, time_left));
        let node = call.pid.any().home().owner();
        let mut pending = call.send();
        let Some(node) = node else {
            // The pid is not bound to a node, so the call has already failed.
            let error = pending.failed().unwrap_or(CallError::NoProc);
            return self.answer(Err(Failed::by_handler(error)));
        };
        node.run(async move {
            let answer = {
                let mut cancelled = pin!(self.cancelled());
                // The call is polled first, because one that is dropped before its first poll is not cancelled.
                poll_fn(|task| match Pin::new(&mut pending).poll(task) {
                    Poll::Pending => {
                        cancelled.as_mut().poll(task).map(|()| Err(CallError::Timeout))
                    }
                    answer @ Poll::Ready(_) => answer,
                })
                .await
            };
            self.answer(answer.map_err(Failed::by_handler));
        });
    }
}
