//! This crate's interface to the other crates of Starlings, with a module for each client. Any release may change it.

pub mod builder;
pub mod keyed;
pub mod shell;

/// For the fuzz targets.
#[cfg(starlings_fuzz)]
pub mod fuzzing {
    pub use crate::fuzzing::*;
}
