//! Gives a clear compiler error for a method that lacks `#[call]` or `#[cast]`, and is used on a pid or a `Ref`.
//!
//! The macro generates a type with a method of the same name, which has a bound that never holds. Pids and `Ref`s
//! dereference to that type last, so it hides no other method.

use std::ops::Deref;

use crate::actor::Actor;
use crate::pid::PidExtras;

/// An actor type that has methods which are not handlers.
pub trait HasUnmarked: Actor {
    /// The type with those methods.
    type Unmarked: 'static;

    /// A value of that type.
    const UNMARKED: &'static Self::Unmarked;
}

/// The bound that never holds.
#[diagnostic::on_unimplemented(
    message = "this method of the actor cannot be sent as a message",
    label = "the method has neither `#[call]` nor `#[cast]`",
    note = "mark the method with `#[call]` if it replies, or with `#[cast]` for a one-way message"
)]
pub trait IsMessage {}

impl<A: HasUnmarked> Deref for PidExtras<A> {
    type Target = A::Unmarked;

    fn deref(&self) -> &A::Unmarked {
        A::UNMARKED
    }
}
