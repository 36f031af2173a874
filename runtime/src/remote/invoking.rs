//! Messages whose method and arguments are known only when the program runs, as when somebody types them.
//!
//! The macro's part is generic, so a program that has no [`Invoker`] gets no code for it.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::actor::Actor;
use crate::message::reply::Reply;
use crate::node::Node;
use crate::remote::decoding::{Origin, Source, decode_from};

/// Gives the arguments of one method in their order, and sends its message.
pub trait Invoker<A: Actor> {
    /// The next argument; `None` if there is none of this type, and then nothing is sent.
    fn argument<T: DeserializeOwned>(&mut self, name: &'static str) -> Option<T>;

    /// Sends a cast.
    fn cast(&mut self, message: A::Message);

    /// Sends a call.
    fn call<R: Serialize + Send + 'static>(&mut self, make: impl FnOnce(Reply<R>) -> A::Message);
}

impl Node {
    /// Runs a decoder, and binds the pids that it reads to this node. An [`Origin`] that it reads is `from`.
    #[doc(hidden)]
    pub fn binding<T>(&self, from: &Origin, decode: impl FnOnce() -> T) -> T {
        let from = self.peer(from.instance().unwrap_or_else(|| self.instance()));
        decode_from(Source { node: self, from: &from }, decode)
    }
}
