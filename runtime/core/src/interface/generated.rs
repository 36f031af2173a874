//! The items that connect the code which `#[actor]` generates for a trait, for an impl of it, and for the implementer.
//!
//! The macro sees each of the three alone. An impl does not know whether a method is a cast, a call or a stream, so the trait
//! passes it a *responder* whose type decides what becomes of the handler's return value.

pub use super::table::Implementation;
use super::{Implements, Referent};
use crate::actor::context::Cx;
use crate::actor::{Actor, Outcome, Result};
use crate::message::mailbox::Overflow;
use crate::message::reply::{Encode, Reply};
use crate::message::stream::ItemStream;

/// The wire name of an interface, or the empty string if it has none.
pub trait Named {
    /// The name.
    const NAME: &'static str;
}

/// An interface with a method whose name has this hash.
#[diagnostic::on_unimplemented(
    message = "`{Self}` must be a trait with `#[actor]` that declares this method",
    label = "not a method of an interface"
)]
pub trait Declares<const NAME_HASH: u64> {
    /// The index of the method in the interface.
    const INDEX: usize;

    /// [`NoReply`], a [`Reply`] or a [`StreamReply`].
    type Responder;
}

/// The choices that an actor has made for the methods of an interface, by their indices in it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` must implement `{I}` in a block with `#[actor]`",
    note = "write `#[actor] impl Trait for {Self}`, with a handler for each method of the trait"
)]
pub trait Handles<I: ?Sized + Referent>: Implements<I> {
    /// The methods whose handlers take a `Reply` or `Items`.
    const DEFERRING: &'static [usize];

    /// The methods that have a guard.
    const GUARDED: &'static [usize];

    /// See [`Actor::admits`].
    fn passes_guard(&self, method: usize) -> bool;
}

/// The responder of a cast.
#[derive(Debug)]
pub struct NoReply;

/// The responder of a streaming call.
#[derive(Debug)]
pub struct StreamReply<T> {
    /// Answers the call with the stream.
    pub reply: Reply<ItemStream<T>>,
    /// Set if the items can be sent to other nodes.
    pub encode: Option<Encode<T>>,
}

/// A responder for a handler that returns `V`.
#[diagnostic::on_unimplemented(
    message = "this handler must answer as its interface declares, but it returns `{V}`",
    note = "a call returns the declared type or takes a `Reply`, a cast returns nothing or a `Result<(), E>`, and a stream takes `Items`"
)]
pub trait Respond<V, O> {
    /// Sends the value to the caller, or converts it to the outcome of a cast.
    ///
    /// # Errors
    /// Returns the error of a cast.
    fn respond<A: Actor>(self, cx: &Cx<A>, value: V, to_outcome: impl FnOnce(V) -> O) -> Result<()>;
}

impl<V, O: Outcome> Respond<V, O> for NoReply {
    #[inline]
    fn respond<A: Actor>(self, _: &Cx<A>, value: V, to_outcome: impl FnOnce(V) -> O) -> Result<()> {
        to_outcome(value).outcome()
    }
}

impl<R, O> Respond<R, O> for Reply<R> {
    #[inline]
    fn respond<A: Actor>(self, cx: &Cx<A>, value: R, _: impl FnOnce(R) -> O) -> Result<()> {
        if A::OVERFLOW == Overflow::DropOldest {
 cx.before_answer();
}
        self.send(value);
        Ok(())
    }
}

/// Whether two wire names are the same. Any number of interfaces may have none.
#[must_use]
pub const fn names_collide(first: &str, second: &str) -> bool {
    let (mut first, mut second) = (first.as_bytes(), second.as_bytes());
    if first.is_empty() {
        return false;
    }

    while let ([one, first_rest @ ..], [other, second_rest @ ..]) = (first, second)
        && *one == *other
    {
        (first, second) = (first_rest, second_rest);
    }
    first.is_empty() && second.is_empty()
}
