//! The runtime's interface to the other crates of Starlings, with a module for each client.
//!
//! An item is in the module of its main client, or in [`services`] if many use it. To write a service, start with
//! `docs/contributing/adding-a-service.md`.
//!
//! The types that programs see have no public methods for these clients. Such a method is `pub(crate)`, and is documented
//! where it is defined. The client's module lists it in an extension trait, such as [`services::NodeForServices`], which
//! [`forward_to`] implements.
//!
//! # Stability
//!
//! Any release may change this module, so a crate that uses it must pin the exact version of `starlings-runtime`
//! (`version = "=x.y.z"`). Types that are sent to other nodes or stored keep their encoding.

pub mod builder;
pub mod durable;
pub mod hosting;
pub mod inspection;
pub mod jobs;
pub mod names;
pub mod services;
pub mod simulator;
pub mod transport;

pub use starlings_macros::forward_to;

/// Sorted maps and sets that compile faster than those of the standard library.
pub mod ordered {
    pub use crate::ordered::*;
}

/// Turns the bytes of a file into text.
pub mod text {
    pub use crate::text::{decode, is_blank};
}

/// For the fuzz targets: the parsers of a peer's bytes.
#[cfg(starlings_fuzz)]
pub mod fuzzing {
    pub use crate::fuzzing::*;
}
