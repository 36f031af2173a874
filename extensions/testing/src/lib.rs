//! Deterministic tests for Starlings programs.

#[cfg(doctest)]
mod manual;
mod probe;
mod schemas;

pub use probe::{Probe, ProbeError};
pub use schemas::{SchemaChange, SchemaError, Schemas, Verdict};
