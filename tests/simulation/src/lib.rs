//! A deterministic simulation of a cluster, and the invariants that are checked in it.
//!
//! [`world`] runs the pure protocols of the other crates on virtual time, with faults drawn from a seed. [`machines`]
//! adapts the protocols to it. [`invariant`] defines the trait for properties that must hold in a run, and [`invariants`]
//! implements them, one in each file.

pub mod invariant;
pub mod invariants;
pub mod machines;
pub mod world;
