//! Sends messages whose method and arguments are known only at run time, as when a user types them into a shell.
//!
//! The code that the macro generates for this is generic, so it costs nothing in a program without an [`Invoker`].

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::actor::Actor;
use crate::call::reply::Reply;
use crate::node::Node;
use crate::remote::decoding::{Origin, Source, decode_from};

/// Supplies the arguments of one method in order, and sends the resulting message.
pub trait Invoker<A: Actor> {
    /// Returns the next argument, or `None` if there is no argument of this type. In that case, nothing is sent.
    fn argument<T: DeserializeOwned>(&mut self, name: &'static str) -> Option<T>;

    /// Sends a cast.
    fn cast(&mut self, message: A::Message);

    /// Sends a call.
    fn call<R: Serialize + Send + 'static>(&mut self, make: impl FnOnce(Reply<R>) -> A::Message);
}

impl Node {
    /// Runs `decode`, and binds the pids that it reads to this node. Any [`Origin`] that it reads decodes to `from`.
    pub(crate) fn binding<T>(&self, from: &Origin, decode: impl FnOnce() -> T) -> T {
        let from = self.peer(from.instance().unwrap_or_else(|| self.instance()));
        decode_from(Source { node: self, from: &from }, decode)
    }
}
