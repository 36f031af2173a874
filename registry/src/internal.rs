//! This crate's interface to the other crates of Starlings, with a module for each client. Any release may change it.

pub mod builder;
pub mod keyed;
