//! Forwarding: answers one call with the outcome of another.

use super::Call;
use crate::actor::Actor;
use crate::message::reply::Reply;

impl<R: Send + 'static> Reply<R> {
    /// Forwards a call: sends `call`, and uses its reply or error to answer the original call that this `Reply` belongs
    /// to.
    ///
    /// The forwarding actor does not wait: it continues with its next message, and may even exit. The original call is
    /// answered within the timeout of `call` (5 s by default), with `Timeout` if no reply has arrived by then. The
    /// original caller's own timeout also applies. If the target actor is on this node, it is cheaper to send it the
    /// `Reply` itself in a message.
    ///
    /// Errors are passed on unchanged. If `call` fails with `NoProc`, the original call also fails with `NoProc`, even
    /// though the forwarding actor has handled it.
    ///
    /// # Source
    /// Modelled on calling OTP's `gen_server:reply/2` from another process, and on ractor's `call_and_forward`.
    pub fn forward<A: Actor>(self, call: Call<A, R>) {
        let node = call.pid.any().home().owner();
        let pending = call.send();
        match node {
            Some(node) => drop(node.run(async move { self.answer(pending.await) })),
            // The pid is not bound to a node, so the call has already failed.
            None => {
                if let Some(error) = pending.failed() {
                    self.answer(Err(error));
                }
            }
        }
    }
}
