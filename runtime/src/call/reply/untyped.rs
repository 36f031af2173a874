//! Operations on the reply handle in a message whose reply type the runtime does not know.

use std::any::Any;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Destination, Layer, Reply};
use crate::call::Answer;
use crate::error::CallError;
use crate::hosting::gate::Gate;
use crate::panics::discard;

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
    pub(crate) fn returnable(mut self, slot: ReturnSlot) -> Self {
        self.wrap(Layer::Returnable(slot));
        self
    }
}

impl<R: Send + 'static> AnyReply for Reply<R> {
    fn take_return(&mut self, serial: u64) -> Option<GiveBack> {
        let slot = match self.to.as_ref()? {
            Destination::Remote(remote) if remote.reply.call.is_repeatable_at(serial) => None,
            Destination::Wrapped(wrapped) => Some(wrapped.layer.return_slot(serial)?),
            Destination::Local(_) | Destination::Remote(_) | Destination::Held(_) => return None,
        };

        let reply = Self::leading_to(self.to.take());
        Some(give_back(slot, Box::new(move || reply.fail(CallError::NoProc))))
    }

    fn hold_behind(&mut self, gate: Arc<dyn Gate>) {
        let reply = Self::leading_to(self.to.take());
        *self.to = Some(Destination::Held(Box::new(Held { reply, gate, pass })));
    }
}

impl Layer {
    fn return_slot(&self, serial: u64) -> Option<ReturnSlot> {
        match self {
            Self::Returnable(slot) if slot.callee == serial => Some(slot.clone()),
            Self::Returnable(_) | Self::Deferred { .. } | Self::Attached(_) => None,
        }
    }
}

/// Returns the function that puts a message into its caller's slot, and then fails the call. A caller on another node has no
/// slot, because it still has its message.
fn give_back(slot: Option<ReturnSlot>, fail: Box<dyn FnOnce()>) -> GiveBack {
    Box::new(move |message| {
        match slot {
            Some(slot) => *slot.message.lock() = Some(message),
            None => discard(message),
        }
        fail();
    })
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
