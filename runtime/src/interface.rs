//! Interfaces: traits with `#[actor]`, through which a [`Ref`](crate::Ref) addresses actors of several types.
//!
//! The macro gives each interface a *proxy*: an actor type that is never spawned, and has the interface's messages, keys and
//! encoding. A sender knows only the proxy. An implementer has one more variant for each interface, which holds a message of
//! that proxy.
//!
//! Invariant: a mailbox holds only messages of its own actor type. A proxy's message is wrapped as it enters one, and unwrapped
//! if it is given back, because the next instance may have another type. On the wire it always has the proxy's key.
//!
//! | file | holds |
//! |---|---|
//! | `adapter` | the conversions between the messages of a proxy and those of an implementer |
//! | `table` | the interfaces of an actor type, and the numbering of their methods |
//! | `generated` | the items that the macro's code uses |

pub(crate) mod adapter;
pub mod generated;
pub(crate) mod table;

use crate::actor::{Actor, Remote};

/// The type that a [`Ref`](crate::Ref) refers to: an actor type, or `dyn Trait` for a trait with `#[actor]`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an interface",
    note = "put `#[actor]` on the trait"
)]
pub trait Referent {
    /// The actor type itself. For an interface, it is a generated type that has the interface's messages.
    type Actor;
}

// With the bound `Actor`, the compiler could not prove that a generic actor which holds a `Ref<Self>` is `Send`.
#[diagnostic::do_not_recommend]
impl<A> Referent for A {
    type Actor = A;
}

/// An actor type that a `Ref<I>` can address. `#[actor(implements(Member))]` implements `Implements<dyn Member>`, and every
/// actor implements this trait for its own type.
///
/// Use it as the bound of a function that takes or spawns any actor with an interface.
#[diagnostic::on_unimplemented(
    message = "`{Self}` must list `{I}` among its interfaces",
    note = "name the trait on the impl block that has `init`, as in `#[actor(implements(Member))]`"
)]
#[doc(alias("interface", "protocol", "Handler"))]
pub trait Implements<I: ?Sized + Referent<Actor: Actor>>: Actor {
    /// Converts a message of the interface to one of the actor.
    fn wrap(message: <I::Actor as Actor>::Message) -> Self::Message;

    /// Undoes [`Implements::wrap`]. Returns `None` for any other message.
    fn into_wrapped(message: Self::Message) -> Option<<I::Actor as Actor>::Message>;

    /// Like [`Implements::into_wrapped`], for a reference.
    fn as_wrapped(message: &Self::Message) -> Option<&<I::Actor as Actor>::Message>;
}

#[diagnostic::do_not_recommend]
impl<A: Actor> Implements<A> for A {
    fn wrap(message: A::Message) -> A::Message {
        message
    }

    fn into_wrapped(message: A::Message) -> Option<A::Message> {
        Some(message)
    }

    fn as_wrapped(message: &A::Message) -> Option<&A::Message> {
        Some(message)
    }
}

/// Returns the wire name of the actor type that senders of `A`'s messages expect at an address. It is empty for the proxy of
/// an interface, which any type may implement.
#[must_use]
pub const fn expected_type<A: Remote>() -> &'static str {
    if A::PROXY_FOR.is_some() { "" } else { A::NAME }
}
