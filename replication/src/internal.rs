//! This crate's interface to the other crates of Starlings, with a module for each client. Any release may change it.

pub mod reports;
pub mod services;

/// For the services' state machines: the pure pieces of which they are made.
pub mod proto {
    pub use crate::proto::*;
}
