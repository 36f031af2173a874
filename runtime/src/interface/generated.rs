//! The items that connect the code which `#[actor]` generates for a trait, for an impl of it, and for the implementer.
//!
//! The macro sees each of the three alone. An impl does not know whether a method is a cast, a call or a stream, so the trait
//! passes it a *responder* whose type decides what becomes of the handler's return value.

pub use super::table::Implementation;
use super::{Implements, Referent};
use crate::actor::context::{Cx, before_answer};
use crate::actor::{Actor, Outcome, Result};
use crate::call::reply::{Encode, Reply};
use crate::call::stream::ItemStream;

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
pub trait Handles<I: ?Sized + Referent<Actor: Actor>>: Implements<I> {
    /// The methods whose handlers take a `Reply` or `Items`.
    const DEFERRING: &'static [usize];

    /// Whether every handler is synchronous, returns its answer and has no guard, as those of a durable actor must.
    const ARE_PLAIN: bool;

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
    /// Runs the handler, and sends its value to the caller or makes it the outcome of a cast.
    ///
    /// # Errors
    /// Returns the error of a cast.
    fn respond<A: Answers>(
        self,
        actor: &mut A,
        cx: &mut Cx<A>,
        handler: impl FnOnce(&mut A, &mut Cx<A>) -> V,
        may_change: bool,
        is_error: impl FnOnce(&V) -> bool,
        to_outcome: impl FnOnce(V) -> O,
    ) -> Result<()>;
}

/// How an actor answers the calls of its interfaces. A durable actor runs each as a transaction.
#[diagnostic::on_unimplemented(
    message = "`{Self}` must list this trait among its interfaces",
    note = "name the trait on the impl block that has `init`, as in `#[actor(implements(Member))]`"
)]
pub trait Answers: Actor {
    /// Runs the handler, and sends its value. Only a transaction needs to know whether the handler takes `&mut self`, and
    /// whether its value is an `Err`.
    #[inline]
    fn answer<R>(
        &mut self,
        cx: &mut Cx<Self>,
        handler: impl FnOnce(&mut Self, &mut Cx<Self>) -> R,
        _may_change: bool,
        _is_error: impl FnOnce(&R) -> bool,
        reply: Reply<R>,
    ) {
        let value = handler(self, cx);
        if const { Self::OVERFLOW.evicts() } {
            before_answer(cx);
        }
        reply.send(value);
    }
}

impl<V, O: Outcome> Respond<V, O> for NoReply {
    #[inline]
    fn respond<A: Answers>(
        self,
        actor: &mut A,
        cx: &mut Cx<A>,
        handler: impl FnOnce(&mut A, &mut Cx<A>) -> V,
        _: bool,
        _: impl FnOnce(&V) -> bool,
        to_outcome: impl FnOnce(V) -> O,
    ) -> Result<()> {
        actor.__starlings_turn(cx, |actor, cx| to_outcome(handler(actor, cx)).outcome())
    }
}

impl<R, O> Respond<R, O> for Reply<R> {
    #[inline]
    fn respond<A: Answers>(
        self,
        actor: &mut A,
        cx: &mut Cx<A>,
        handler: impl FnOnce(&mut A, &mut Cx<A>) -> R,
        may_change: bool,
        is_error: impl FnOnce(&R) -> bool,
        _: impl FnOnce(R) -> O,
    ) -> Result<()> {
        actor.answer(cx, handler, may_change, is_error, self);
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
