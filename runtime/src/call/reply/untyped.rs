//! Operations on the reply handle in a message whose reply type the runtime does not know.

use std::any::Any;
use std::sync::Arc;

use super::{Destination, Layer, Reply};
use crate::call::Answer;
use crate::call::slot::{Returned, Sender};
use crate::error::CallError;
use crate::hosting::gate::Gate;
use crate::panics::discard;

type GiveBack = Box<dyn FnOnce(Returned)>;

/// A [`Reply`] of any type.
pub trait AnyReply: Any {
    /// If the caller wants its message back from the actor with this serial, returns a function that hands the message
    /// back and fails the call with `NoProc`.
    fn take_return(&mut self, serial: u64) -> Option<GiveBack>;

    /// Makes the reply pass an output gate when it is sent.
    fn hold_behind(&mut self, gate: Arc<dyn Gate>);
}

/// A reply behind an output gate.
pub(super) struct Held<R> {
    pub(super) reply: Reply<R>,
    gate: Arc<dyn Gate>,
    /// A function pointer, because [`Reply::send`] does not require `R: Send`.
    pub(super) pass: fn(Self, Answer<R>),
}

impl<R> Reply<R> {
    /// Returns the way to a local caller, unless a handler or a gate has had the reply.
    fn untouched_sender(&self) -> Option<&Sender<R>> {
        match self.to.as_ref()? {
            Destination::Local(sender) => Some(sender),
            Destination::Wrapped(wrapped) => match wrapped.layer {
                Layer::Attached(_) => wrapped.reply.untouched_sender(),
                Layer::Deferred { .. } => None,
            },
            Destination::Remote(_) | Destination::Held(_) => None,
        }
    }
}

impl<R: Send + 'static> AnyReply for Reply<R> {
    fn take_return(&mut self, serial: u64) -> Option<GiveBack> {
        let is_wanted = match self.to.as_ref()? {
            Destination::Remote(remote) => remote.reply.call.is_repeatable_at(serial),
            Destination::Local(_) | Destination::Wrapped(_) | Destination::Held(_) => {
                self.untouched_sender()?.is_returnable_at(serial)
            }
        };
        if !is_wanted {
            return None;
        }

        let reply = Self::leading_to(self.to.take());
        Some(Box::new(move |message| {
            match reply.untouched_sender() {
                Some(sender) => sender.give_back(message),
                // A caller on another node still has its message.
                None => discard(message),
            }
            reply.fail(CallError::NoProc);
        }))
    }

    fn hold_behind(&mut self, gate: Arc<dyn Gate>) {
        let reply = Self::leading_to(self.to.take());
        *self.to = Some(Destination::Held(Box::new(Held { reply, gate, pass })));
    }
}

/// Sends the answer once the gate releases it.
fn pass<R: Send + 'static>(held: Held<R>, answer: Answer<R>) {
    let Held { reply, gate, .. } = held;
    if !gate.holds_replies() {
        return reply.answer(answer);
    }

    gate.hold(Box::new(move |durable| match durable {
        Ok(()) => reply.answer(answer),
        Err(reason) => {
            drop(answer);
            reply.fail(CallError::Down(reason));
        }
    }));
}
