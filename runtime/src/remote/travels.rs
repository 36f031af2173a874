//! Types whose values can be sent to other nodes: what the macros write for each argument and answer.

use postcard::Error;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::actor::Actor;
use crate::message::call::decode_reply;
use crate::message::reply::Reply;
use crate::remote::envelope::Envelope;
use crate::remote::fingerprint::Shape;
use crate::remote::invoking::Invoker;
use crate::remote::round_trip::RoundTrip;
use crate::remote::wire;

/// A type whose values can be sent to other nodes: one that serde writes and reads back. All that the macros need
/// of a type goes through this one trait, so that what is missing is said once.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be sent to other nodes",
    label = "the arguments and replies of a named actor or a remote function must be serializable",
    note = "if this is your own type, add `#[derive(serde::Serialize, serde::Deserialize)]`",
    note = "if the value works only on one node, as a `TimerRef` does, keep it in the actor's state instead of sending it",
    note = "to pass such a value to `init`, turn off remote spawn for the actor: `#[actor(name = \"..\", spawnable = false)]`",
    note = "if the actor never receives messages from other nodes, remove `name` from its `#[actor]` attribute"
)]
pub trait Travels: Sized + 'static {
    /// What it looks like, which is a part of the key of each method that has it.
    #[must_use]
    fn shape() -> Shape;

    /// The key of its schema where not every version of a method has it.
    #[must_use]
    fn tail_key() -> u32;

    /// Appends it as an argument or an answer.
    ///
    /// # Errors
    /// It does not serialize, or would be read as something else.
    fn append(&self, trip: &RoundTrip, out: &mut Envelope) -> Result<(), Error>;

    /// Appends it where not every version of the method has it.
    ///
    /// # Errors
    /// As [`Travels::append`].
    fn append_tail(&self, key: (u32, &RoundTrip), out: &mut Envelope) -> Result<(), Error>;

    /// Takes it from where an argument begins.
    ///
    /// # Errors
    /// The bytes do not begin with one.
    fn take(bytes: &mut &[u8]) -> Result<Self, Error>;

    /// Reads it as an answer.
    ///
    /// # Errors
    /// The bytes are something else.
    fn decode_reply(bytes: &[u8]) -> Result<Self, Error>;

    /// Takes it from an invoker, as the argument of this name.
    fn argument<A: Actor>(invoker: &mut impl Invoker<A>, name: &'static str) -> Option<Self>;

    /// Has an invoker send a call that it answers.
    fn call<A: Actor>(invoker: &mut impl Invoker<A>, make: impl FnOnce(Reply<Self>) -> A::Message)
    where
        Self: Send;
}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned + 'static> Travels for T {
    fn shape() -> Shape {
        Shape::of::<T>()
    }

    fn tail_key() -> u32 {
        wire::tail_key::<T>()
    }

    #[inline]
    fn append(&self, trip: &RoundTrip, out: &mut Envelope) -> Result<(), Error> {
        wire::append_checked(trip, self, out)
    }

    fn append_tail(&self, key: (u32, &RoundTrip), out: &mut Envelope) -> Result<(), Error> {
        wire::append_tail(key, self, out)
    }

    #[inline]
    fn take(bytes: &mut &[u8]) -> Result<Self, Error> {
        wire::take_argument(bytes)
    }

    fn decode_reply(bytes: &[u8]) -> Result<Self, Error> {
        decode_reply(bytes)
    }

    fn argument<A: Actor>(invoker: &mut impl Invoker<A>, name: &'static str) -> Option<Self> {
        invoker.argument(name)
    }

    fn call<A: Actor>(invoker: &mut impl Invoker<A>, make: impl FnOnce(Reply<Self>) -> A::Message)
    where
        Self: Send,
    {
        invoker.call(make);
    }
}
