//! Scripted scenarios. Each runs with several seeds, which choose the network delays and the durations of `init`.

use std::time::Duration;

use starlings_failover::cases::{self, each_seed, expect_counts, expect_starts, settled};
use starlings_failover::cluster::{Cluster, Faults, TICK};
use starlings_failover::machine::{Command, Setup, Stage};
use starlings_simulator::world::{Identity, NetworkConditions, Random, World};

use super::shards::Shards;

// promise: handoff.merged
#[test]
#[ignore = "slow"]
fn two_halves_with_many_children_meet() {
    cases::two_halves_with_many_children_meet::<Shards>(256);
}

// promise: handoff.kept
#[test]
fn a_node_is_killed_while_a_value_is_fetched() {
    for victim in 0..3 {
        each_seed(6, |seed| {
            cases::a_node_is_killed_while_a_value_is_fetched::<Shards>(seed, victim);
        });
    }
}

// promise: handoff.kept
#[test]
fn the_node_that_fetches_leaves_too() {
    each_seed(40, cases::the_node_that_fetches_leaves_too::<Shards>);
}

// promise: handoff.merged
#[test]
fn two_nodes_heal_over_a_third_one_alone() {
    each_seed(8, cases::two_nodes_heal_over_a_third_one_alone::<Shards>);
}

/// Method: the third host reconnects to the winner only after the loser has withdrawn its claim. The partition lasts until a
/// rebalancing, so that the third host is the first in line for some of the loser's shards.
#[test]
fn no_host_takes_a_shard_while_its_conflict_is_settled() {
    each_seed(4, |seed| {
        let mut random = Random::new(seed);
        let conditions = NetworkConditions {
            latency_max: Duration::from_millis(2),
            detection_max: TICK,
            ..NetworkConditions::sessions(&mut random)
        };
        let world = World::new("no_host_takes_a_shard", seed, 3, conditions);
        let mut cluster = settled(Cluster::<Shards>::in_world(world, random, 24, Faults::Cuts), 3);
        cluster.run_secs(40);
        cluster.world.partition(&[0]);
        cluster.run_secs(8);
        cluster.cast_to_all();
        cluster.run_secs(60);

        let apart = cluster.tally().clone();
        cluster.world.heal();
        cluster.world.cut_one_way(0, 2);
        cluster.until("a loser has exited", |it| it.tally().ends > apart.ends);
        cluster.world.run_for(3 * TICK);
        cluster.world.heal();
        cluster.run_secs(5);
        expect_starts(&cluster, apart.starts);
    });
}

// promise: supervisor.seen
#[test]
fn a_link_that_is_cut_or_flaps_makes_no_second_instance() {
    each_seed(8, cases::a_link_that_is_cut_or_flaps_makes_no_second_instance::<Shards>);
}

#[test]
fn a_session_that_is_reset_makes_no_second_instance() {
    each_seed(4, cases::a_session_that_is_reset_makes_no_second_instance::<Shards>);
}

// promise: supervisor.seen
#[test]
fn a_node_that_sees_the_owner_again_says_so() {
    each_seed(4, cases::a_node_that_sees_the_owner_again_says_so::<Shards>);
}

// promise: keyed.one
#[test]
fn nothing_is_free_while_the_claims_of_a_node_that_is_back_are_on_their_way() {
    each_seed(
        4,
        cases::nothing_is_free_while_the_claims_of_a_node_that_is_back_are_on_their_way::<Shards>,
    );
}

// promise: handoff.kept
// promise: keyed.move
#[test]
#[ignore = "slow"]
fn five_nodes_are_rolled_twenty_times_and_no_count_is_lost() {
    each_seed(1, cases::five_nodes_are_rolled_twenty_times_and_no_count_is_lost::<Shards>);
}

#[test]
fn no_successor_waits_for_a_node_that_drains() {
    each_seed(4, cases::no_successor_waits_for_a_node_that_drains::<Shards>);
}

/// Goal: shards move after the quiet period, 32 at a time and once each, and no cast is lost.
// promise: keyed.move
// promise: keyed.even
#[test]
#[ignore = "slow"]
fn casts_meet_the_moves_to_a_node_that_has_joined() {
    each_seed(3, |seed| {
        let mut cluster =
            settled(Cluster::<Shards>::new("casts_meet", seed, (3, 240), Faults::None), 2);
        let starts = cluster.tally().starts;
        cluster.join(2, Identity::Next);
        cluster.until("the node has joined", |it| it.stage(2) == Some(Stage::Stays));
        cluster.run_secs(9);
        expect_starts(&cluster, starts);
        for _ in 0..2000 {
            let child = u16::try_from(cluster.random.below(240)).unwrap();
            cluster.tell_all(&Command::Cast(child));
            cluster.world.run_for(TICK / 40);
            let tally = cluster.tally();
            // A few more are stopped, because a shard that its taker is still opening no longer counts for its giver.
            cluster.expect(tally.starts + 72 >= tally.ends + 240, "each of two gives 32 at a time");
        }
        expect_starts(&cluster, starts + 80);
        cluster.rest();
        expect_counts(&cluster);
        cluster.expect(cluster.tally().sent == cluster.tally().counted, "no cast is lost");
    });
}

/// Method: a caller's server is stopped, so the caller does not learn that shards are closing. It has no cached pids.
// promise: keyed.move
#[test]
fn a_shard_that_closes_returns_no_pids() {
    each_seed(3, |seed| {
        let conditions = NetworkConditions::sessions(&mut Random::new(seed));
        let world = World::new("a_shard_that_closes", seed, 2, conditions);
        let mut cluster =
            settled(Cluster::<Shards>::in_world(world, Random::new(seed), 120, Faults::Losses), 1);
        cluster.join(1, Identity::Next);
        cluster.run_secs(2);
        cluster.world.command(1, Command::Restart(30 * TICK));
        cluster.world.command(0, Command::Leave);
        for child in 0..120 {
            cluster.world.command(1, Command::Cast(child));
            cluster.world.run_for(TICK / 10);
        }
        cluster.rest();
        cluster.expect(cluster.tally().sent == cluster.tally().counted, "no cast is lost");
    });
}

/// Goal: the facts of this many shards span several messages, and no prefix of them shows a shard as free without its
/// pending values.
// promise: keyed.move
#[test]
#[ignore = "slow"]
fn thousands_of_shards_move_at_once_and_no_value_is_late() {
    let children = if cfg!(starlings_long) { 8000 } else { 2000 };
    let mut cluster = Cluster::<Shards>::new("thousands_of_shards", 0, (2, children), Faults::None);
    (cluster.setup.work_max, cluster.setup.lag_max) = Default::default();
    cluster.boot(0);
    let mut cluster = settled(cluster, 1);
    cluster.join(1, Identity::Next);
    cluster.run_secs(2);
    cluster.world.command(0, Command::Leave);
    cluster.until("the node has left", |it| it.stage(0).is_none());
    cluster.until_all_run();
    expect_counts(&cluster);
}

/// Goal: no shard moves to the new node, because it would appear free to the node that cannot see the new node.
// promise: keyed.even
#[test]
fn no_shard_moves_while_candidates_do_not_see_each_other() {
    each_seed(4, |seed| {
        let mut cluster =
            settled(Cluster::<Shards>::new("no_shard_moves", seed, (3, 12), Faults::Cuts), 2);
        let starts = cluster.tally().starts;
        cluster.join(2, Identity::Next);
        cluster.run_secs(3);
        cluster.world.cut_one_way(0, 2);
        cluster.run_secs(30);
        expect_starts(&cluster, starts);
        cluster.rest();
    });
}

/// Method: nodes join one by one while a third of all messages are lost, and a third are duplicated.
// promise: handoff.kept
#[test]
fn values_come_once_where_messages_are_lost_and_doubled() {
    each_seed(10, |seed| {
        let mut random = Random::new(seed);
        let conditions = NetworkConditions::careless(&mut random);
        let conditions =
            NetworkConditions { loss_permille: 300, duplication_permille: 300, ..conditions };
        let world = World::new("values_come_once", seed, 4, conditions);
        let mut cluster =
            settled(Cluster::<Shards>::in_world(world, random, 12, Faults::Losses), 1);
        for node in 1..4 {
            cluster.join(node, Identity::Next);
            cluster.run_secs(30);
        }
        cluster.rest();
        expect_counts(&cluster);
    });
}

/// Goal: the next owner learns of the late actors from their own node, because the notes die with the first taker.
// promise: keyed.one
#[test]
fn the_taker_dies_while_actors_outlast_their_shards() {
    each_seed(6, |seed| {
        let mut cluster =
            settled(Cluster::<Shards>::new("taker_dies", seed, (3, 6), Faults::Kills), 1);
        let late = Setup { late: Duration::from_secs(20), ..cluster.setup.clone() };
        cluster.world.command(0, Command::Set(late));
        cluster.join(1, Identity::Next);
        cluster.until("the actors are late", |it| (0..6).any(|child| it.places(child).is_empty()));
        cluster.run_secs(2);
        cluster.world.command(0, Command::Set(cluster.setup.clone()));
        cluster.join(2, Identity::Next);
        cluster.run_secs(1);
        cluster.kill(1);
        cluster.run_secs(30);
        cluster.expect(cluster.tally().beside == 0, "no child starts beside another copy");
        cluster.rest();
    });
}
