//! Bounds whose only purpose is a compiler error that names the remedy. Programs never name them.

#![expect(unnameable_types, reason = "only the compiler's errors show these traits")]

pub(crate) mod unmarked;

use crate::interface::Referent;
use crate::pid::AnyPid;
use crate::routing::reference::{Ref, Referable};

/// The arguments of a child that can be restarted.
#[diagnostic::on_unimplemented(
    message = "start this child with `spec_once`, or make its arguments `Clone` and `Sync`",
    label = "each restart needs a clone of `{Self}`",
    note = "`cx.start_child(spec_once::<Child>(args))` starts a child that is never restarted; add `.significant()` to the spec to stop its owner with it",
    note = "to restart a child that has a connection, pass it the address, and connect in `init`"
)]
pub trait CloneAndSync: Clone + Sync {}

#[diagnostic::do_not_recommend]
impl<T: Clone + Sync> CloneAndSync for T {}

/// A bound that never holds.
#[diagnostic::on_unimplemented(
    message = "pass a `Pid` instead of this `Ref`: `.pid().await?` returns that of the current instance",
    label = "a `Ref` may reach many instances, but this operation applies to one"
)]
pub trait NeverImplemented {}

#[doc(hidden)]
impl<A: ?Sized + Referent<Actor: Referable> + NeverImplemented> AsRef<AnyPid> for Ref<A> {
    fn as_ref(&self) -> &AnyPid {
        unreachable!("the bound never holds")
    }
}
