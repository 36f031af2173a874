//! Deterministic tests for Starlings programs.

mod disk;
mod failure;
mod network;
mod process;
mod random;
mod record;
mod run;
mod runs;
mod scheduler;
mod world;

pub use failure::Failure;
pub use network::Traffic;
pub use runs::{Passed, Runs};
pub use world::World;
