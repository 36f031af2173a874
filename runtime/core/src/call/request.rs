//! Builds the message of a call, with the [`Reply`] through which its handler answers.
//!
//! A handler that takes the `Reply` can ask it about the caller, for which a local call needs a [`LocalCaller`]. That costs
//! an allocation and a clock reading, so a call has none if its handler is known to just return the answer.

use std::any::Any;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::Answer;
use super::reply::{LocalCaller, Reply};
use crate::actor::Actor;
use crate::pid::{Locality, Pid};

/// The message of a call, and the caller's ends of its `Reply`. See the fields of [`Call`](super::Call).
pub(super) struct Request<M, R> {
    pub(super) message: M,
    pub(super) answer: Option<oneshot::Receiver<Answer<R>>>,
    pub(super) caller: Option<Arc<LocalCaller>>,
}

/// Creates the `Reply` for a call to `callee`, and lets `make` put it into a message.
#[inline(always)]
pub(super) fn build<A: Actor, R: Send + 'static>(
    callee: &Pid<A>,
    make: impl FnOnce(Reply<R>) -> A::Message,
) -> Request<A::Message, R> {
    let (mut reply, answer) = match callee.locality() {
        Locality::Local(_) => {
            let (reply, answer) = Reply::pair();
            (reply, Some(answer))
        }
        // The callee's node creates the real `Reply` when it decodes the message.
        Locality::Remote(_) => (Reply::nowhere(), None),
    };
    let is_local = answer.is_some();

    // An actor that is written by hand may take any reply, which is out of reach once it is in the message.
    let is_written_by_hand = !A::EXPOSES_REPLIES;
    let mut caller = None;
    if is_written_by_hand && is_local {
        caller = Some(reply.attach_caller());
    }

    // For a generated actor, the message tells whether its handler takes the reply.
    let mut message = make(reply);
    if A::DEFERS_REPLIES && is_local {
        caller = attach_caller_if_deferred::<A, R>(&mut message);
    }
    Request { message, answer, caller }
}

/// Attaches a record of the caller to the `Reply` in `message`, if the handler of that message takes the `Reply`.
#[inline]
pub(super) fn attach_caller_if_deferred<A: Actor, R: 'static>(
    message: &mut A::Message,
) -> Option<Arc<LocalCaller>> {
    if !A::defers_reply(message) {
        return None;
    }
    let reply: &mut dyn Any = A::reply_of(message)?;
    let reply = reply.downcast_mut::<Reply<R>>()?;
    Some(reply.attach_caller())
}
