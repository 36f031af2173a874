//! The gates of persistent actor state. The input gate decides before each message or event whether an actor may start
//! handling it, and the output gate holds replies until the state that they reflect is durable.
//!
//! The runtime only asks the gate and obeys it. An actor without a gate pays for one branch per message.

use std::any::Any;
use std::sync::Arc;

use crate::reason::ExitReason;
use crate::scheduling::BoxFuture;

/// Decides whether one instance of an actor may begin its next message or event, and when its replies are sent.
pub trait Gate: Any + Send + Sync {
    /// Called before each message and event. Must not block.
    fn admit(self: Arc<Self>) -> Admission;

    /// Waits until `admit` may answer something other than `Wait`. Returns within a fraction of a second in any case,
    /// because the actor does not notice a stop while it waits.
    fn changed(self: Arc<Self>) -> BoxFuture<'static, ()>;

    /// Whether another instance is known to have taken over.
    fn is_replaced(&self) -> bool;

    /// The reason with which the instance exits, if it is the store that ends it. That reason replaces the error of a handler
    /// or of `init`, so that the exit does not count as a crash.
    fn interruption(&self) -> Option<ExitReason>;

    /// Called when the handler of a call or a cast begins, with the name of the method if it is a cast.
    fn note_message(&self, cast: Option<&'static str>);

    /// Called when a closure of `Cx::then` begins.
    fn note_continuation(&self) {}

    /// Whether a reply that is sent now has to go through [`Gate::hold`].
    fn holds_replies(&self) -> bool {
        false
    }

    /// Takes a reply, and releases it when the state is durable.
    fn hold(&self, reply: HeldReply) {
        reply(Ok(()));
    }

    /// Called when the instance exits, possibly twice. Unless the instance is killed, its exit is reported only after
    /// the returned future has finished.
    fn close(self: Arc<Self>) -> BoxFuture<'static, ()>;
}

/// Sends a reply when it is called with `Ok`. With `Err`, the call fails with `Down` and that reason instead.
pub type HeldReply = Box<dyn FnOnce(Result<(), ExitReason>) + Send>;

/// The answer of a [`Gate`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Admission {
    /// The actor handles the message.
    Open,
    /// The actor awaits [`Gate::changed`], and asks again.
    Wait,
    /// The actor exits with this reason, and leaves its messages to its successor.
    Exit(ExitReason),
}

/// An event that makes an idle actor ask its gate. No handler sees it.
#[derive(Debug)]
pub struct AskGate;
