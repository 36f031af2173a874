//! Scripted scenarios for any placer. A seed chooses the network delays and the durations of `init`.

use std::time::Duration;

use starlings_simulator::world::{Identity, NetworkConditions, Random, World, run_all, seeds};

use crate::cluster::{Cluster, Faults, TICK};
use crate::machine::{Command, Placer, Setup, Stage, name};

/// Runs a case with `len` seeds. `STARLINGS_SEEDS` is sized for swarm tests, so only a fiftieth of its seeds is used.
pub fn each_seed(len: usize, case: impl Fn(u64) + Sync) {
    let mut seeds = seeds(len as u64);
    seeds.truncate(len.max(seeds.len() / 50));
    run_all(&seeds, case);
}

/// Brings a cluster to rest with only its first `up` nodes running, after each child has counted some casts.
pub fn settled<P: Placer>(mut cluster: Cluster<P>, up: usize) -> Cluster<P> {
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

/// Fails unless this many instances have begun in all.
pub fn expect_starts<P: Placer>(cluster: &Cluster<P>, starts: u64) {
    cluster.expect(cluster.tally().starts == starts, &format!("{starts} starts"));
}

/// Fails unless the children have counted each handled cast once.
pub fn expect_counts<P: Placer>(cluster: &Cluster<P>) {
    cluster.expect(cluster.count() == cluster.tally().counted, "each count is kept, once");
}

/// Goal: when the partition heals, each loser exits once, no other child exits, and the older instance has both counts.
pub fn two_halves_with_many_children_meet<P: Placer>(children: u16) {
    let cluster = Cluster::<P>::new("two_halves", 0, (2, children), Faults::Cuts);
    let mut cluster = settled(cluster, 2);
    let places = |it: &Cluster<P>| (0..children).map(|child| it.places(child)).collect::<Vec<_>>();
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
    cluster.expect(cluster.tally().ends - apart.ends == children.into(), "each loser exits once");
    cluster.expect(places(&cluster) == before, "the older instances stay");
}

/// Method: a node leaves. The moment the successor has taken the name, kill its node, a third node or the leaving node.
pub fn a_node_is_killed_while_a_value_is_fetched<P: Placer>(seed: u64, victim: usize) {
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

/// Goal: a value that reaches a node in the last moments of its shutdown is not lost.
/// Method: a third node is killed, so the next successor may have to wait for its turn in the election.
pub fn the_node_that_fetches_leaves_too<P: Placer>(seed: u64) {
    let mut cluster =
        settled(Cluster::<P>::new("the_node_that_fetches", seed, (4, 1), Faults::Kills), 4);
    let [taker, third, _] = fetch(&mut cluster);
    cluster.world.command(taker, Command::Leave);
    cluster.kill(third);
    cluster.rest();
    expect_counts(&cluster);
}

/// Method: the third node is not a candidate. It tells the loser about the winner, and relays the loser's value.
pub fn two_nodes_heal_over_a_third_one_alone<P: Placer>(seed: u64) {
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

/// A standby that is in doubt must not take the name when the session is back but the owner's claims have not arrived
/// yet.
pub fn a_link_that_is_cut_or_flaps_makes_no_second_instance<P: Placer>(seed: u64) {
    let mut cluster = settled(Cluster::<P>::new("a_link_that_is", seed, (3, 9), Faults::Cuts), 3);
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

/// Method: there are only two nodes, so no third node can see the owner.
pub fn a_session_that_is_reset_makes_no_second_instance<P: Placer>(seed: u64) {
    let mut cluster = alert::<P>("a_session_that_is_reset", seed, 2);
    let starts = cluster.tally().starts;
    for _ in 0..10 {
        cluster.world.drop_session(0, 1);
        cluster.run_secs(2);
    }
    expect_starts(&cluster, starts);
}

/// Method: one link is cut, and the session between the owner and the only node that sees it is reset.
pub fn a_node_that_sees_the_owner_again_says_so<P: Placer>(seed: u64) {
    let mut cluster = alert::<P>("a_node_that_sees", seed, 3);
    let (starts, owner) = (cluster.tally().starts, cluster.places(0)[0]);
    cluster.world.cut_one_way(owner, (owner + 1) % 3);
    cluster.run_secs(5);
    cluster.world.drop_session(owner, (owner + 2) % 3);
    cluster.run_secs(10);
    expect_starts(&cluster, starts);
}

/// Method: the server of one node is stopped while its session is reset.
pub fn nothing_is_free_while_the_claims_of_a_node_that_is_back_are_on_their_way<P: Placer>(
    seed: u64,
) {
    let mut cluster = alert::<P>("nothing_is_free", seed, 2);
    let starts = cluster.tally().starts;
    cluster.world.command(cluster.places(0)[0], Command::Restart(30 * TICK));
    cluster.world.drop_session(0, 1);
    cluster.run_secs(10);
    expect_starts(&cluster, starts);
}

/// Goal: the successor takes over at once, although another candidate is draining.
pub fn five_nodes_are_rolled_twenty_times_and_no_count_is_lost<P: Placer>(seed: u64) {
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

/// Goal: the successor takes over at once, although another candidate is draining.
pub fn no_successor_waits_for_a_node_that_drains<P: Placer>(seed: u64) {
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

/// Goal: handoff values are passed on by nodes that take a name and release it again before the values arrive.
/// Method: all nodes but one begin to leave within a second of each other. In half of the runs, one node is killed first,
/// so that successors wait for its turn in the election.
pub fn several_nodes_leave_at_once<P: Placer>(seed: u64) {
    let faults = if seed.is_multiple_of(2) { Faults::None } else { Faults::Kills };
    let mut cluster = Cluster::<P>::new("several_nodes_leave", seed, (5, 12), faults);
    cluster.run_secs(2);
    (faults == Faults::Kills).then(|| cluster.kill(3));
    for node in 0..4 {
        cluster.world.command(node, Command::Leave);
        let pause = cluster.random.between(Duration::ZERO, 10 * TICK);
        cluster.world.run_for(pause);
    }
    cluster.rest();
}
