//! What the code of `#[hosted]` names. Programs do not use it.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The arguments of a ractor actor.
pub type Arguments<T> = <T as ractor::Actor>::Arguments;

/// A bound whose only purpose is an error that leads with the remedy.
#[diagnostic::on_unimplemented(
    message = "mark this variant `#[local]`, or derive `Serialize` and `Deserialize` for `{Self}`",
    label = "this cannot be sent to other nodes",
    note = "an `ActorRef` can be sent only as a direct field of a variant, and not in a reply or within another type",
    note = "a port must be written as `RpcReplyPort<T>`, without an alias"
)]
pub trait Field {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> Field for T {}

/// Like [`Field`], for the arguments of `pre_start`.
#[diagnostic::on_unimplemented(
    message = "add `spawnable = false` to `#[hosted]`, or derive `Serialize` and `Deserialize` for `{Self}`",
    label = "the `Arguments` of this actor cannot be sent to other nodes"
)]
pub trait SpawnArguments {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> SpawnArguments for T {}

/// Compiles only if the field can be sent.
pub const fn check_field<T: Field>() {}

/// Compiles only if the arguments can be sent.
pub const fn check_arguments<T: SpawnArguments>() {}
