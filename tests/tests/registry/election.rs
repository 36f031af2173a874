//! The election of singletons and their state handoff, as pure state machines under faults.

use starlings_failover::cases::{self, each_seed, expect_starts, settled};
use starlings_failover::cluster::{Cluster, Faults};
use starlings_failover::machine::Standbys;
use starlings_failover::random::{run, swarm};
use starlings_simulator::swarm::{Trace, assert_repeats};
use starlings_simulator::world::{Identity, run_all, seeds};

// promise: handoff.kept
#[test]
fn standbys_without_faults() {
    swarm::<Standbys>("standbys_without_faults", Faults::None);
}

#[test]
fn standbys_under_kills() {
    swarm::<Standbys>("standbys_under_kills", Faults::Kills);
}

// promise: handoff.merged
#[test]
fn standbys_under_cuts() {
    swarm::<Standbys>("standbys_under_cuts", Faults::Cuts);
}

#[test]
fn standbys_under_losses() {
    swarm::<Standbys>("standbys_under_losses", Faults::Losses);
}

// promise: handoff.kept
#[test]
fn several_nodes_leave_at_once() {
    run_all(&seeds(40), cases::several_nodes_leave_at_once::<Standbys>);
}

#[test]
#[ignore = "slow"]
fn placement_repeats_itself() {
    let label = "placement_repeats_itself";
    assert_repeats(|seed| Trace::of(&run::<Standbys>(label, seed, Faults::Losses).world));
}

#[test]
fn twenty_nodes_join_and_no_child_starts() {
    each_seed(2, |seed| {
        let cluster = Cluster::<Standbys>::new("twenty_nodes_join", seed, (22, 10), Faults::None);
        let mut cluster = settled(cluster, 2);
        (2..22).for_each(|node| cluster.join(node, Identity::Next));
        cluster.rest();
        expect_starts(&cluster, 10);
    });
}

// promise: handoff.merged
#[test]
#[ignore = "slow"]
fn two_halves_with_many_children_meet() {
    cases::two_halves_with_many_children_meet::<Standbys>(10_000);
}

// promise: handoff.kept
#[test]
fn a_node_is_killed_while_a_value_is_fetched() {
    for victim in 0..3 {
        each_seed(6, |seed| {
            cases::a_node_is_killed_while_a_value_is_fetched::<Standbys>(seed, victim);
        });
    }
}

// promise: handoff.kept
#[test]
fn the_node_that_fetches_leaves_too() {
    each_seed(40, cases::the_node_that_fetches_leaves_too::<Standbys>);
}

// promise: handoff.merged
#[test]
fn two_nodes_heal_over_a_third_one_alone() {
    each_seed(8, cases::two_nodes_heal_over_a_third_one_alone::<Standbys>);
}

// promise: supervisor.seen
#[test]
fn a_link_that_is_cut_or_flaps_makes_no_second_instance() {
    each_seed(8, cases::a_link_that_is_cut_or_flaps_makes_no_second_instance::<Standbys>);
}

#[test]
fn a_session_that_is_reset_makes_no_second_instance() {
    each_seed(4, cases::a_session_that_is_reset_makes_no_second_instance::<Standbys>);
}

// promise: supervisor.seen
#[test]
fn a_node_that_sees_the_owner_again_says_so() {
    each_seed(4, cases::a_node_that_sees_the_owner_again_says_so::<Standbys>);
}

#[test]
fn nothing_is_free_while_the_claims_of_a_node_that_is_back_are_on_their_way() {
    each_seed(
        4,
        cases::nothing_is_free_while_the_claims_of_a_node_that_is_back_are_on_their_way::<Standbys>,
    );
}

// promise: handoff.kept
#[test]
#[ignore = "slow"]
fn five_nodes_are_rolled_twenty_times_and_no_count_is_lost() {
    each_seed(1, cases::five_nodes_are_rolled_twenty_times_and_no_count_is_lost::<Standbys>);
}

#[test]
fn no_successor_waits_for_a_node_that_drains() {
    each_seed(4, cases::no_successor_waits_for_a_node_that_drains::<Standbys>);
}
