//! Gives a clear compiler error for a method that lacks `#[call]` or `#[cast]`, and is used on a `Ref`.
//!
//! The macro generates a type with a method of the same name, which has a bound that never holds. A `Ref` dereferences to that
//! type last, so it hides no other method. A pid cannot do the same: no method could then be called on a pid whose actor type is
//! inferred later.

/// The bound that never holds.
#[diagnostic::on_unimplemented(
    message = "this method of the actor cannot be sent as a message",
    label = "the method has neither `#[call]` nor `#[cast]`",
    note = "mark the method with `#[call]` if it replies, or with `#[cast]` for a one-way message"
)]
pub trait IsMessage {}
