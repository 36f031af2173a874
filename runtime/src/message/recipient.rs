//! An address that accepts one type of value, whichever type of actor is behind it.
//!
//! `Pid` has no method that creates one, because it would shadow a generated method of the same name.

use std::fmt;
use std::sync::Arc;

use crate::actor::Actor;
use crate::error::CastError;
use crate::pid::{AnyPid, Pid};

/// Sends values of type `E` to an actor, without naming the actor's type.
///
/// Use it when actors of different types must receive the same value, such as the listeners of a worker. The actor may be
/// on any node. A `Recipient` holds a function, so it cannot itself be sent to another node.
///
/// # Source
/// Modelled on Actix's `Recipient`, and on Akka's message adapters.
pub struct Recipient<E> {
    pid: AnyPid,
    cast: Arc<dyn Fn(E) -> Result<(), CastError> + Send + Sync>,
}

impl<E> Recipient<E> {
    /// Creates a recipient that converts each value with `into_message`, and casts the result to `pid`.
    pub fn new<A: Actor>(
        pid: &Pid<A>,
        into_message: impl Fn(E) -> A::Message + Send + Sync + 'static,
    ) -> Self {
        let to = pid.clone();
        Self { pid: pid.any().clone(), cast: Arc::new(move |value| to.cast(into_message(value))) }
    }

    /// Sends a value without waiting, with the ordering and delivery of [`Pid::cast`].
    ///
    /// # Errors
    /// Any [`CastError`]; the message was not enqueued.
    pub fn cast(&self, value: E) -> Result<(), CastError> {
        (self.cast)(value)
    }

    /// Returns the actor's pid, for example to monitor it.
    #[must_use]
    pub const fn pid(&self) -> &AnyPid {
        &self.pid
    }
}

impl<E> Clone for Recipient<E> {
    fn clone(&self) -> Self {
        Self { pid: self.pid.clone(), cast: Arc::clone(&self.cast) }
    }
}

impl<E> fmt::Debug for Recipient<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Recipient").field(&self.pid).finish()
    }
}
