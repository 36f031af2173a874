//! What the tests of all machines do alike: one run under faults, many seeds of it, and the same seed twice.

use std::time::Duration;

use starlings_simulation::world::{Chaos, Machine, Random, World, run_all, seeds};

/// Rounds of a run in which faults strike and users act.
const ROUNDS: usize = 150;

/// What came of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Trace {
    hash: u64,
    steps: u64,
}

impl Trace {
    pub(crate) fn of<M: Machine>(world: &World<M>) -> Self {
        Self { hash: world.trace_hash(), steps: world.steps() }
    }
}

/// What the users of a machine do in a run.
pub(crate) trait Users<M: Machine> {
    /// Long enough for the slowest repair, once faults have ended.
    const REST: Duration;

    /// Acts in one round. Gives the longest time until the next one: `pause`, unless something takes long.
    fn round(&mut self, random: &mut Random, world: &mut World<M>, pause: Duration) -> Duration;

    /// The commands that end the faults which users have caused on a node.
    fn calm() -> Vec<M::Command>;
}

/// Lets faults strike and users act; then ends all faults, and checks what must hold at rest.
pub(crate) fn run_under_faults<M: Machine, U: Users<M>>(
    seed: u64,
    mut random: Random,
    mut world: World<M>,
    mut users: U,
) -> Trace {
    let mut chaos = Chaos::new(seed);
    let pause = Duration::from_millis(1 + random.below(400));
    for _ in 0..ROUNDS {
        chaos.strike(&mut world);
        let pause = users.round(&mut random, &mut world, pause);
        world.run_for(random.between(Duration::ZERO, pause));
    }
    for node in 0..world.len() {
        for command in U::calm() {
            world.command(node, command);
        }
    }
    Chaos::calm(&mut world, U::REST);
    world.rest();
    Trace::of(&world)
}

/// Runs 200 seeds. A change that keeps the behaviour of a machine keeps the hash that this prints.
pub(crate) fn swarm(label: &str, run: impl Fn(u64) -> Trace + Sync) {
    let traces = run_all(&seeds(200), run);
    let steps: u64 = traces.iter().map(|trace| trace.steps).sum();
    let hash = traces.iter().fold(0, |all, trace| all ^ trace.hash);
    say!("{label}: {} seeds, {steps} steps, traces {hash:016x}, 0 violations", traces.len());
}

/// Asserts that the seed decides a run, and nothing else does.
pub(crate) fn assert_repeats(run: impl Fn(u64) -> Trace) {
    let first = run(3);
    assert_eq!(first, run(3));
    assert_ne!(first.hash, run(4).hash);
}
