//! Actors, pids, mailboxes, links, monitors and supervisors of one Starlings node, with the adapter for ractor.
//!
//! This crate re-exports `starlings-runtime-core` with its optional parts enabled. For local actors with few
//! dependencies, use `starlings-core`.

pub use runtime_core::*;
