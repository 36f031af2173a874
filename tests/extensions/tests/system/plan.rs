//! What a seed draws before the cluster starts.

use std::time::Duration;

use starlings_testing::World;

pub(crate) const NODES_MAX: usize = 7;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Plan {
    pub(crate) nodes: usize,
    pub(crate) voters: usize,
    /// Without files, only one voter at a time may lose its rows.
    pub(crate) has_files: bool,
    pub(crate) has_named_values: bool,
    pub(crate) drains: bool,
    /// Whether a node counts as ready before its actors have started, which takes a quorum.
    pub(crate) starts_in_background: bool,
    /// Whether actors with saved state confirm their ownership before each message.
    pub(crate) is_linearizable: bool,
    /// The number of keyed actors that the steady load uses.
    pub(crate) keys: u32,
    pub(crate) idle: Duration,
    pub(crate) requests_per_second: u64,
    /// The number of requests in the run's one burst.
    pub(crate) burst: u32,
    /// How long load and faults last.
    pub(crate) duration: Duration,
    /// The nodes beyond this number have no replica of the tables.
    pub(crate) replicas: usize,
    /// Whether saved state, locks and strong names are in a database. Jobs are always in the tables.
    pub(crate) has_database: bool,
}

impl Plan {
    /// Whether the plan has a real cluster, and yet runs quickly without optimization.
    pub(crate) fn is_small(&self) -> bool {
        let requests = self.requests_per_second * self.duration.as_secs() + u64::from(self.burst);
        (3..=4).contains(&self.nodes) && requests <= 600
    }

    pub(crate) fn draw(world: &World) -> Self {
        let one_in = |count: u32| world.random(0..count) == 0;
        let nodes = world.random(1..=NODES_MAX);
        let voters = if nodes >= 5 && one_in(3) { 5 } else { nodes.min(3) };
        Self {
            nodes,
            voters,
            has_files: voters < 3 || one_in(2),
            has_named_values: one_in(2),
            drains: one_in(2),
            starts_in_background: one_in(2),
            is_linearizable: one_in(3),
            keys: world.random(2..=40),
            idle: Duration::from_secs(if one_in(2) { 2 } else { 120 }),
            requests_per_second: world.random(5..=40),
            burst: if one_in(4) { world.random(1000..=3000) } else { 0 },
            duration: Duration::from_secs(world.random(30..=90)),
            replicas: if one_in(2) { voters + world.random(0..2) } else { NODES_MAX },
            has_database: one_in(2),
        }
    }
}
