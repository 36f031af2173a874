//! A simulated cluster whose children fail over between its nodes, around the pure state machines that place them.
//!
//! The core's tests run it with the [standbys](machine::Standbys) of singletons, and `starlings-keyed` with its shards.
//! [`random`] draws faults from a seed, and [`cases`] has the scripted scenarios that apply to both. Their functions panic
//! where a test should fail.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

pub mod cases;
pub mod cluster;
mod invariants;
pub mod machine;
pub mod random;
