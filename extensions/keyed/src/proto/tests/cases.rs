//! Scripted scenarios. Each runs with several seeds, which choose the network delays and the durations of `init`.

use std::time::Duration;

use starlings_simulator::world::{Identity, NetworkConditions, Random, World, run_all, seeds};

use super::cluster::{Cluster, Faults, TICK};
use crate::proto::tests::machine::{Command, Placer, Setup, Shards, Stage, Standbys, name};

/// Runs a case with `len` seeds. `STARLINGS_SEEDS` is sized for swarm tests, so only a fiftieth of its seeds is used.
fn each_seed(len: usize, case: impl Fn(u64) + Sync) {
    let mut seeds = seeds(len as u64);
    seeds.truncate(len.max(seeds.len() / 50));
    run_all(&seeds, case);
}

/// Brings a cluster to rest with only its first `up` nodes running, after each child has counted some casts.
fn settled<P: Placer>(mut cluster: Cluster<P>, up: usize) -> Cluster<P> {
    (up..cluster.world.len()).for_each(|node| cluster.kill(node));
    cluster.run_secs(25);
    cluster.cast_to_all();
    cluster.run_secs(1);
    cluster
}

/// Like [`settled`], with nodes that detect the end of a session immediately, as after a connection reset.
fn alert<P: Placer>(label: &'static str, seed: u64, len: usize) -> Cluster<P> {
    let mut random = Random::new(seed);
    let conditions =
        NetworkConditions { detection_max: TICK, ..NetworkConditions::sessions(&mut random) };
    settled(
        Cluster::in_world(World::new(label, seed, len, conditions), random, 9, Faults::Cuts),
        len,
    )
}

/// Makes the node of child 0 leave, and runs until the moment a successor has taken the name. Returns the successor's
/// node, a third node, and the leaving node.
fn fetch<P: Placer>(cluster: &mut Cluster<P>) -> [usize; 3] {
    let giver = cluster.places(0)[0];
    cluster.world.command(giver, Command::Leave);
    let has_name = |it: &Cluster<P>, node| {
        let owner = it.placer(node).names().whereis(&name(0));
        node != giver && owner.map(|it| it.pid.instance()) == it.world.instance(node)
    };
    let taker = (0..50_000).find_map(|_| {
        cluster.world.run_for(TICK / 1000);
        (0..4).find(|node| has_name(cluster, *node))
    });
    let taker = taker.expect("a successor");
    let mut others = (0..4).filter(|node| ![giver, taker].contains(node));
    let third = others.nth(cluster.random.index(2)).unwrap();
    [taker, third, giver]
}

fn expect_starts<P: Placer>(cluster: &Cluster<P>, starts: u64) {
    cluster.expect(cluster.tally().starts == starts, &format!("{starts} starts"));
}

fn expect_counts<P: Placer>(cluster: &Cluster<P>) {
    cluster.expect(cluster.count() == cluster.tally().counted, "each count is kept, once");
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

/// Goal: when the partition heals, each loser exits once, no other child exits, and the older instance has both counts.
// promise: handoff.merged
#[test]
#[ignore = "slow"]
fn two_halves_with_many_children_meet() {
    fn case<P: Placer>(children: u16) {
        let cluster = Cluster::<P>::new("two_halves", 0, (2, children), Faults::Cuts);
        let mut cluster = settled(cluster, 2);
        let places =
            |it: &Cluster<P>| (0..children).map(|child| it.places(child)).collect::<Vec<_>>();
        cluster.run_secs(if P::REBALANCES { 40 } else { 0 });
        let before = places(&cluster);
        cluster.world.partition(&[0]);
        cluster.run_secs(6);
        cluster.cast_to_all();
        let apart = cluster.tally().clone();
        cluster.expect(apart.starts - apart.ends == 2 * u64::from(children), "each half has all");
        cluster.world.heal();
        cluster.run_secs(30);
        cluster.world.rest();
        expect_starts(&cluster, apart.starts);
        expect_counts(&cluster);
        cluster
            .expect(cluster.tally().ends - apart.ends == children.into(), "each loser exits once");
        cluster.expect(places(&cluster) == before, "the older instances stay");
    }
    case::<Standbys>(10_000);
    case::<Shards>(256);
}

/// Method: a node leaves. The moment the successor has taken the name, kill its node, a third node or the leaving node.
// promise: handoff.kept
#[test]
fn a_node_is_killed_while_a_value_is_fetched() {
    fn case<P: Placer>(seed: u64, victim: usize) {
        let mut cluster =
            settled(Cluster::<P>::new("a_node_is_killed", seed, (4, 1), Faults::Kills), 4);
        let victims = fetch(&mut cluster);
        cluster.kill(victims[victim]);
        let gap = cluster.until_all_run();
        cluster.expect(victim == 0 || gap < Duration::from_millis(2500), "the taker continues");
        cluster.rest();
        cluster.expect(cluster.tally().late == 0, "no value is late");
        (victim < 2).then(|| expect_counts(&cluster));
    }
    for victim in 0..3 {
        each_seed(6, |seed| case::<Standbys>(seed, victim));
        each_seed(6, |seed| case::<Shards>(seed, victim));
    }
}

/// Goal: a value that reaches a node in the last moments of its shutdown is not lost.
/// Method: a third node is killed, so the next successor may have to wait for its turn in the election.
// promise: handoff.kept
#[test]
fn the_node_that_fetches_leaves_too() {
    fn case<P: Placer>(seed: u64) {
        let mut cluster =
            settled(Cluster::<P>::new("the_node_that_fetches", seed, (4, 1), Faults::Kills), 4);
        let [taker, third, _] = fetch(&mut cluster);
        cluster.world.command(taker, Command::Leave);
        cluster.kill(third);
        cluster.rest();
        expect_counts(&cluster);
    }
    each_seed(40, case::<Standbys>);
    each_seed(40, case::<Shards>);
}

/// Method: the third node is not a candidate. It tells the loser about the winner, and relays the loser's value.
// promise: handoff.merged
#[test]
fn two_nodes_heal_over_a_third_one_alone() {
    fn case<P: Placer>(seed: u64) {
        let mut cluster = Cluster::<P>::new("two_nodes_heal", seed, (3, 6), Faults::Cuts);
        cluster.booting.remove(&2);
        let mut cluster = settled(cluster, 3);
        cluster.world.partition(&[0]);
        cluster.run_secs(8);
        cluster.cast_to_all();
        cluster.run_secs(1);
        let starts = cluster.tally().starts;
        cluster.world.heal();
        cluster.world.cut_one_way(0, 1);
        let overlap = cluster.until_all_run();
        cluster.expect(overlap < Duration::from_secs(5), "the losers exit within 5 s");
        cluster.run_secs(30);
        expect_starts(&cluster, starts);
        expect_counts(&cluster);
        cluster.rest();
    }
    each_seed(8, case::<Standbys>);
    each_seed(8, case::<Shards>);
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

/// A standby that is in doubt must not take the name when the session is back but the owner's claims have not arrived
/// yet.
// promise: supervisor.seen
#[test]
fn a_link_that_is_cut_or_flaps_makes_no_second_instance() {
    fn case<P: Placer>(seed: u64) {
        let mut cluster =
            settled(Cluster::<P>::new("a_link_that_is", seed, (3, 9), Faults::Cuts), 3);
        let (starts, owner) = (cluster.tally().starts, cluster.places(0)[0]);
        let other = (owner + 1) % 3;
        for _ in 0..20 {
            cluster.world.drop_session(owner, other);
            cluster.until("the link is back", |it| it.world.is_linked(owner, other));
            (0..2 + cluster.random.below(20)).for_each(|_| cluster.tick());
        }
        cluster.world.cut_one_way(owner, other);
        cluster.run_secs(20);
        expect_starts(&cluster, starts);
        cluster.kill(owner);
        let gap = cluster.until_all_run();
        cluster.expect(gap < Duration::from_secs(4), "a node that nobody sees is replaced");
        cluster.rest();
        cluster.expect(cluster.tally().beside == 0, "no second copy");
    }
    each_seed(8, case::<Standbys>);
    each_seed(8, case::<Shards>);
}

/// Method: there are only two nodes, so no third node can see the owner.
#[test]
fn a_session_that_is_reset_makes_no_second_instance() {
    fn case<P: Placer>(seed: u64) {
        let mut cluster = alert::<P>("a_session_that_is_reset", seed, 2);
        let starts = cluster.tally().starts;
        for _ in 0..10 {
            cluster.world.drop_session(0, 1);
            cluster.run_secs(2);
        }
        expect_starts(&cluster, starts);
    }
    each_seed(4, case::<Standbys>);
    each_seed(4, case::<Shards>);
}

/// Method: one link is cut, and the session between the owner and the only node that sees it is reset.
// promise: supervisor.seen
#[test]
fn a_node_that_sees_the_owner_again_says_so() {
    fn case<P: Placer>(seed: u64) {
        let mut cluster = alert::<P>("a_node_that_sees", seed, 3);
        let (starts, owner) = (cluster.tally().starts, cluster.places(0)[0]);
        cluster.world.cut_one_way(owner, (owner + 1) % 3);
        cluster.run_secs(5);
        cluster.world.drop_session(owner, (owner + 2) % 3);
        cluster.run_secs(10);
        expect_starts(&cluster, starts);
    }
    each_seed(4, case::<Standbys>);
    each_seed(4, case::<Shards>);
}

/// Method: the server of one node is stopped while its session is reset.
// promise: keyed.one
#[test]
fn nothing_is_free_while_the_claims_of_a_node_that_is_back_are_on_their_way() {
    fn case<P: Placer>(seed: u64) {
        let mut cluster = alert::<P>("nothing_is_free", seed, 2);
        let starts = cluster.tally().starts;
        cluster.world.command(cluster.places(0)[0], Command::Restart(30 * TICK));
        cluster.world.drop_session(0, 1);
        cluster.run_secs(10);
        expect_starts(&cluster, starts);
    }
    each_seed(4, case::<Standbys>);
    each_seed(4, case::<Shards>);
}

// promise: handoff.kept
// promise: keyed.move
#[test]
#[ignore = "slow"]
fn five_nodes_are_rolled_twenty_times_and_no_count_is_lost() {
    fn case<P: Placer>(seed: u64) {
        let mut cluster = settled(Cluster::<P>::new("five_nodes", seed, (5, 10), Faults::None), 5);
        for node in (0..5).cycle().take(100) {
            cluster.world.command(node, Command::Leave);
            let began = cluster.world.now();
            while cluster.stage(node).is_some() {
                let child = u16::try_from(cluster.random.below(10)).unwrap();
                cluster.tell_all(&Command::Cast(child));
                cluster.tick();
            }
            let time = cluster.world.now() - began;
            cluster.expect(time < Duration::from_millis(2400), "no successor waits for a turn");
            cluster.join(node, if node == 0 { Identity::Renamed } else { Identity::Next });
            cluster.until("the node is back", |it| it.stage(node) == Some(Stage::Stays));
        }
        cluster.rest();
        expect_counts(&cluster);
        let tally = cluster.tally();
        cluster.expect(tally.beside == 0 && tally.sent <= tally.counted, "no cast is lost");
    }
    each_seed(1, case::<Standbys>);
    each_seed(1, case::<Shards>);
}

#[test]
fn no_successor_waits_for_a_node_that_drains() {
    fn case<P: Placer>(seed: u64) {
        let mut cluster = alert::<P>("no_successor_waits", seed, 3);
        let owner = cluster.places(0)[0];
        let setup = Setup { drain: 100 * TICK, ..cluster.setup.clone() };
        cluster.world.command((owner + 1) % 3, Command::Set(setup));
        cluster.world.command((owner + 1) % 3, Command::Leave);
        cluster.world.command(owner, Command::Leave);
        cluster.run_secs(2);
        let gap = cluster.until_all_run();
        cluster.expect(gap.is_zero(), "all run");
        cluster.rest();
        expect_counts(&cluster);
    }
    each_seed(4, case::<Standbys>);
    each_seed(4, case::<Shards>);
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
