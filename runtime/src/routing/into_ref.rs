//! The addresses from which [`Ref::to`] makes a `Ref`.

use super::reference::{Ref, Referable, Target};
use crate::interface::{Implements, Referent};
use crate::message::erased::ActorType;
use crate::pid::Pid;

/// An address that [`Ref::to`] converts to a `Ref<T>`: a [`Pid`] or a [`Ref`], owned or borrowed, whose actor is or implements `T`.
pub trait IntoRef<T: ?Sized + Referent<Actor: Referable>> {
    /// Converts the address. It takes no `self`, so that it hides no method of the actor.
    fn to_ref(address: &Self) -> Ref<T>;
}

impl<A: Implements<T>, T: ?Sized + Referent<Actor: Referable>> IntoRef<T> for Pid<A> {
    fn to_ref(pid: &Self) -> Ref<T> {
        Ref::of(Target::of_pid(ActorType::of::<A>(), pid.any()))
    }
}

impl<A, T> IntoRef<T> for Ref<A>
where
    A: ?Sized + Referent<Actor: Referable + Implements<T>>,
    T: ?Sized + Referent<Actor: Referable>,
{
    fn to_ref(address: &Self) -> Ref<T> {
        Ref::of(address.target().clone())
    }
}

impl<S: IntoRef<T>, T: ?Sized + Referent<Actor: Referable>> IntoRef<T> for &S {
    fn to_ref(address: &Self) -> Ref<T> {
        S::to_ref(address)
    }
}
