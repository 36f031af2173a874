//! Shards under random faults. The scripted scenarios are in `scripted`.

mod scripted;
mod shards;

use starlings_failover::cases::{self};
use starlings_failover::cluster::Faults;
use starlings_failover::random::{run, swarm};
use starlings_simulator::swarm::{Trace, assert_repeats};
use starlings_simulator::world::{run_all, seeds};

use self::shards::Shards;

// promise: keyed.move
// promise: keyed.even
#[test]
fn shards_without_faults() {
    swarm::<Shards>("shards_without_faults", Faults::None);
}

// promise: keyed.one
#[test]
fn shards_under_kills() {
    swarm::<Shards>("shards_under_kills", Faults::Kills);
}

// promise: keyed.one
// promise: keyed.even
#[test]
fn shards_under_cuts() {
    swarm::<Shards>("shards_under_cuts", Faults::Cuts);
}

#[test]
fn shards_under_losses() {
    swarm::<Shards>("shards_under_losses", Faults::Losses);
}

// promise: handoff.kept
#[test]
fn several_nodes_leave_at_once() {
    run_all(&seeds(40), cases::several_nodes_leave_at_once::<Shards>);
}

/// A node gives a shard to a node that leaves immediately. The first node takes the shard back, and must not open it
/// while the values are still on their way there and back.
// promise: keyed.move
#[test]
fn a_shard_that_comes_back_waits_for_its_values() {
    run::<Shards>("a_shard_that_comes_back", 1563, Faults::None);
}

#[test]
#[ignore = "slow"]
fn placement_repeats_itself() {
    let label = "placement_repeats_itself";
    assert_repeats(|seed| Trace::of(&run::<Shards>(label, seed, Faults::Losses).world));
}
