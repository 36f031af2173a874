//! The protocols as simulated nodes: each state machine with a minimal driver.

pub mod cache;
pub mod placement;
pub mod registry;
pub mod tables;
