//! The output of a job's function. It is never sent, so its error needs only `Display`.
//!
//! [`RemoteFunction::Output`](super::RemoteFunction::Output) must be serializable, so `#[remote]` replaces any other error by
//! its text. It tells the two cases apart by `Sendable::<T>::IS`: the inherent constant applies if its bounds hold, and
//! otherwise that of [`NotSendable`].

use std::fmt::Display;
use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Tells whether a type is serializable.
#[derive(Debug)]
pub struct Sendable<T>(PhantomData<T>);

impl<T: Serialize + DeserializeOwned> Sendable<T> {
    /// The type is serializable.
    pub const IS: bool = true;
}

/// The fallback for [`Sendable::IS`].
pub trait NotSendable {
    /// The type is not serializable.
    const IS: bool = false;
}

impl<T> NotSendable for Sendable<T> {}

/// Converts what a job's function returns to a serializable type.
#[diagnostic::on_unimplemented(
    message = "a job cannot return `{Self}`",
    note = "return nothing, or a `Result` whose error implements `Display`"
)]
pub trait JobOutput<const IS_SENDABLE: bool> {
    /// The serializable type.
    type Sent;

    /// Converts the value.
    fn into_sent(self) -> Self::Sent;
}

impl<T> JobOutput<true> for T {
    type Sent = Self;

    fn into_sent(self) -> Self {
        self
    }
}

impl<T, E: Display> JobOutput<false> for Result<T, E> {
    type Sent = Result<(), String>;

    fn into_sent(self) -> Self::Sent {
        // With `#`, `anyhow` and similar crates include the causes.
        self.map(drop).map_err(|error| format!("{error:#}"))
    }
}
