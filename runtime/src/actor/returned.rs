//! Converts the return values of `init` and of handlers, whatever their error type is.
//!
//! An error that converts into an [`ExitReason`] makes the actor exit with that reason, and any other error makes it
//! exit with the error's text. Rust's trait system cannot express "any other", but method resolution can, because it
//! tries the receiver with the most `&` first (autoref specialization). The macro therefore calls
//! `(&&&&Returned(&outcome)).how_returned()`, with the traits of this module in scope.

mod replied;

use std::error::Error;
use std::fmt::Display;

pub use replied::{PlainReply, Replied};

use crate::reason::ExitReason;

/// A reference to the value that a method returned.
#[derive(Debug)]
pub struct Returned<'a, T>(pub &'a T);

/// A boxed error. It does not implement `Error` itself, so `From` cannot convert it.
///
/// Method resolution ignores lifetimes, so each implementation must accept a box that borrows.
pub trait BoxedError {
    /// Returns an exit reason with the text of the error and its sources.
    fn to_reason(&self) -> ExitReason;
}

impl BoxedError for Box<dyn Error + Send + Sync + '_> {
    fn to_reason(&self) -> ExitReason {
        ExitReason::with_sources(self.to_string(), self.source())
    }
}

impl BoxedError for Box<dyn Error + Send + '_> {
    fn to_reason(&self) -> ExitReason {
        ExitReason::with_sources(format!("{self:#}"), self.source())
    }
}

impl BoxedError for Box<dyn Error + '_> {
    fn to_reason(&self) -> ExitReason {
        ExitReason::with_sources(format!("{self:#}"), self.source())
    }
}

/// The conversion that leaves the value unchanged.
#[derive(Debug)]
pub struct AsItIs;

/// The conversion that replaces an error with its text.
#[derive(Debug)]
pub struct ByText;

/// The conversion that replaces an error with its text and that of its causes.
#[derive(Debug)]
pub struct WithCauses;

impl AsItIs {
    /// Returns `outcome` unchanged.
    pub fn take<T>(self, outcome: T) -> T {
        outcome
    }
}

impl ByText {
    /// Converts the error in `outcome` to an exit reason with the error's text.
    ///
    /// # Errors
    /// Fails if `outcome` is an error.
    pub fn take<T, E: Display>(self, outcome: Result<T, E>) -> Result<T, ExitReason> {
        // With `#`, `anyhow` and similar crates include the causes.
        outcome.map_err(|error| ExitReason::error(format_args!("{error:#}")))
    }
}

impl WithCauses {
    /// Converts the error in `outcome` to an exit reason with the text of the error and its causes.
    ///
    /// # Errors
    /// Fails if `outcome` is an error.
    pub fn take<T, E: BoxedError>(self, outcome: Result<T, E>) -> Result<T, ExitReason> {
        outcome.map_err(|error| error.to_reason())
    }
}

/// Matches results with a boxed error.
pub trait HasCauses {
    /// Returns the conversion to use.
    fn how_returned(&self) -> WithCauses {
        WithCauses
    }
}

impl<T, E: BoxedError> HasCauses for &&&Returned<'_, Result<T, E>> {}

/// Matches results whose error is an [`ExitReason`], or converts into one.
pub trait HasReason {
    /// Returns the conversion to use.
    fn how_returned(&self) -> AsItIs {
        AsItIs
    }
}

impl<T, E: Into<ExitReason>> HasReason for &&Returned<'_, Result<T, E>> {}

/// Matches results with any other error that implements `Display`.
pub trait HasText {
    /// Returns the conversion to use.
    fn how_returned(&self) -> ByText {
        ByText
    }
}

impl<T, E: Display> HasText for &Returned<'_, Result<T, E>> {}

/// Matches all other values, such as those that are not results.
pub trait HasNone {
    /// Returns the conversion to use.
    fn how_returned(&self) -> AsItIs {
        AsItIs
    }
}

impl<T> HasNone for Returned<'_, T> {}
