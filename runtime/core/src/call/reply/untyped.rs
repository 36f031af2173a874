//! Operations on the reply handle in a message whose reply type the runtime does not know.

use std::any::Any;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Destination, Reply};
use crate::call::Answer;
use crate::error::CallError;
use crate::hosting::gate::Gate;

type AnyMessage = Box<dyn Any + Send>;

type GiveBack = Box<dyn FnOnce(AnyMessage)>;

/// A [`Reply`] of any type.
pub trait AnyReply: Any {
    /// If the caller wants its message back from the actor with this serial, returns a function that hands the message
    /// back and fails the call with `NoProc`.
    fn take_return(&mut self, serial: u64) -> Option<GiveBack>;

    /// Makes the reply pass an output gate when it is sent.
    fn hold_behind(&mut self, gate: Arc<dyn Gate>);
}

/// The slot in which a local actor puts a call that it has not started to handle, so that the caller can send the call
/// to the next instance.
#[derive(Clone)]
pub(crate) struct ReturnSlot {
    /// The serial of the actor that was called. It is checked because that actor may forward the reply handle to
    /// another one.
    callee: u64,
    message: Arc<Mutex<Option<AnyMessage>>>,
}

/// A reply behind an output gate.
pub(super) struct Held<R> {
    pub(super) reply: Reply<R>,
    gate: Arc<dyn Gate>,
    /// A function pointer, because [`Reply::send`] does not require `R: Send`.
    pub(super) pass: fn(Self, Answer<R>),
}

impl ReturnSlot {
    pub(crate) fn new(callee: u64) -> Self {
        Self { callee, message: Arc::default() }
    }

    pub(crate) fn take(&self) -> Option<AnyMessage> {
        self.message.lock().take()
    }
}

impl<R> Reply<R> {
    pub(crate) fn returnable(self, slot: ReturnSlot) -> Self {
        Self::leading_to(Some(Destination::Returnable(Box::new((self, slot)))))
    }
}

impl<R: Send + 'static> AnyReply for Reply<R> {
    fn take_return(&mut self, serial: u64) -> Option<GiveBack> {
        let is_wanted = |to: &mut Destination<R>| matches!(to, Destination::Returnable(it) if it.1.callee == serial);
        let Some(Destination::Returnable(returnable)) = self.to.take_if(is_wanted) else {
            return None;
        };
        Some(Box::new(move |message| {
            let (reply, slot) = *returnable;
            *slot.message.lock() = Some(message);
            reply.fail(CallError::NoProc);
        }))
    }

    fn hold_behind(&mut self, gate: Arc<dyn Gate>) {
        let reply = Self::leading_to(self.to.take());
        *self.to = Some(Destination::Held(Box::new(Held { reply, gate, pass })));
    }
}

fn pass<R: Send + 'static>(Held { reply, gate, .. }: Held<R>, answer: Answer<R>) {
    if gate.holds_replies() {
        let down = |reason| CallError::Down(reason).into();
        gate.hold(Box::new(move |durable| reply.answer(durable.map_err(down).and(answer))));
    } else {
        reply.answer(answer);
    }
}
