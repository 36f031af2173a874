//! What the code of `#[hosted]` names. Programs do not use it.

use std::marker::PhantomData;

use ractor::{ActorRef, RpcReplyPort};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The arguments of a ractor actor.
pub type Arguments<T> = <T as ractor::Actor>::Arguments;

/// Hides the name of a program's own type `Reply` from `#[actor]`.
pub type Same<T> = T;

/// A bound whose only purpose is an error that leads with the remedy.
#[diagnostic::on_unimplemented(
    message = "mark this variant `#[local]`, or derive `Serialize` and `Deserialize` for `{Self}`",
    label = "this cannot be sent to other nodes",
    note = "an `ActorRef` can be sent only as a direct field of a variant, and not in a reply or within another type"
)]
pub trait Field {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> Field for T {}

/// Like [`Field`], for the arguments of `pre_start`.
#[diagnostic::on_unimplemented(
    message = "add `spawnable = false` to `#[hosted]`, or derive `Serialize` and `Deserialize` for `{Self}`",
    label = "the `Arguments` of this actor cannot be sent to other nodes",
    note = "to pass an `ActorRef` to an actor on another node, write the host yourself with `interop::Guest`"
)]
pub trait SpawnArguments {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> SpawnArguments for T {}

/// Like [`Field`], for the size of the ractor actor.
#[diagnostic::on_unimplemented(
    message = "write the host yourself with `interop::Guest`, or move the actor's fields to its `Arguments` and `State`",
    label = "#[hosted] can create only a struct without fields"
)]
pub trait NoFields {}

#[diagnostic::do_not_recommend]
impl NoFields for [(); 0] {}

/// Like [`Field`], for a field that is written as `Reply<..>`.
#[diagnostic::on_unimplemented(
    message = "give `{Self}` an alias with another name, and use that here",
    label = "#[hosted] takes a `Reply<..>` for an `RpcReplyPort`"
)]
pub trait Port {}

#[diagnostic::do_not_recommend]
impl<T> Port for RpcReplyPort<T> {}

/// Like [`Field`], for the `ALIAS` of a field.
#[diagnostic::on_unimplemented(
    message = "write `ActorRef<..>` or `RpcReplyPort<..>` here instead of its alias",
    label = "#[hosted] recognizes these two types by their names"
)]
pub trait NoAlias {}

#[diagnostic::do_not_recommend]
impl NoAlias for () {}

/// The type of a field that is written as neither `ActorRef` nor `RpcReplyPort`. If it is one of them after all, its inherent
/// `ALIAS` takes precedence over that of [`Plain`].
#[derive(Debug)]
pub struct Written<T>(PhantomData<T>);

/// The `ALIAS` of an alias.
#[derive(Debug)]
pub struct Alias;

/// Provides the `ALIAS` of all other types.
pub trait Plain {
    /// There is no alias.
    const ALIAS: () = ();
}

impl<T> Plain for Written<T> {}

impl<M> Written<ActorRef<M>> {
    /// See [`Written`].
    pub const ALIAS: Alias = Alias;
}

impl<T> Written<RpcReplyPort<T>> {
    /// See [`Written`].
    pub const ALIAS: Alias = Alias;
}

/// Compiles only if the field is no alias.
pub const fn check_no_alias<T: NoAlias>(_: &T) {}

/// Compiles only if the field can be sent.
pub const fn check_field<T: Field>() {}

/// Compiles only if the arguments can be sent.
pub const fn check_arguments<T: SpawnArguments>() {}
