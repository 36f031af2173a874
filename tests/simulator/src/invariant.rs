//! The trait for properties that a simulated run must satisfy.

use crate::world::{Machine, Step, World};

/// A property of a run, checked after every step and again when the world is at rest (quiescent).
pub trait Invariant<M: Machine> {
    /// The invariant's name in failure reports.
    fn name(&self) -> &'static str;

    /// Checks one step: a node's input, and the events that it produced.
    ///
    /// # Errors
    /// Returns a description of the violation.
    fn after_step(&mut self, world: &World<M>, step: &Step<M>) -> Result<(), String> {
        let (_, _) = (world, step);
        Ok(())
    }

    /// Checks the world at rest, when all network paths are healed and the nodes have nothing left to send.
    ///
    /// # Errors
    /// Returns a description of the violation.
    fn at_rest(&mut self, world: &World<M>) -> Result<(), String> {
        let _ = world;
        Ok(())
    }
}
