//! Helpers for the tests of all machines: running under faults, running many seeds, and checking determinism.

use std::time::Duration;

use crate::say;
use crate::world::{Chaos, Machine, Random, World, run_all, seeds};

/// The number of rounds in a run. Each round injects faults and runs the workload.
const ROUNDS: usize = 150;

/// The result of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trace {
    hash: u64,
    steps: u64,
}

impl Trace {
    /// Summarizes the run that a world has had so far.
    pub fn of<M: Machine>(world: &World<M>) -> Self {
        Self { hash: world.trace_hash(), steps: world.steps() }
    }
}

/// The workload that a run applies to a machine.
pub trait Users<M: Machine> {
    /// Long enough for the slowest repair, once faults have ended.
    const REST: Duration;

    /// Runs one round of the workload. Returns the longest time until the next round, which is usually `pause`.
    fn round(&mut self, random: &mut Random, world: &mut World<M>, pause: Duration) -> Duration;

    /// The commands that end the faults that the workload has caused on a node.
    fn end_faults() -> Vec<M::Command>;
}

/// Runs the workload under faults. Then ends all faults, and checks the invariants at rest.
pub fn run_under_faults<M: Machine, U: Users<M>>(
    seed: u64,
    mut random: Random,
    mut world: World<M>,
    mut users: U,
) -> Trace {
    let mut chaos = Chaos::new(seed);
    let pause = Duration::from_millis(1 + random.below(400));
    for _ in 0..ROUNDS {
        chaos.inject(&mut world);
        let pause = users.round(&mut random, &mut world, pause);
        world.run_for(random.between(Duration::ZERO, pause));
    }
    for node in 0..world.len() {
        for command in U::end_faults() {
            world.command(node, command);
        }
    }
    Chaos::end_faults(&mut world, U::REST);
    world.rest();
    Trace::of(&world)
}

/// Runs 200 seeds, and prints a hash of their traces. A refactoring that preserves behaviour does not change the hash.
pub fn swarm(label: &str, run: impl Fn(u64) -> Trace + Sync) {
    let traces = run_all(&seeds(200), run);
    let steps: u64 = traces.iter().map(|trace| trace.steps).sum();
    let hash = traces.iter().fold(0, |all, trace| all ^ trace.hash);
    say!("{label}: {} seeds, {steps} steps, traces {hash:016x}, 0 violations", traces.len());
}

/// Asserts that the seed alone determines a run.
pub fn assert_repeats(run: impl Fn(u64) -> Trace) {
    let first = run(3);
    assert_eq!(first, run(3));
    assert_ne!(first.hash, run(4).hash);
}
