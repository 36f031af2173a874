//! The survivors of a group while one of them reforms it.

use std::time::Duration;

use starlings_simulation::machines::tables::{Command, Disc, Event};
use starlings_simulation::world::{Random, Weather, run_all, seeds};

use super::cases::settled;
use super::cluster::{Cluster, secs};

const VOTER: usize = 0;
const LEARNER: usize = 3;

/// Runs a case from the moment at which the last voter has joined the group that a learner has reformed.
fn after_a_reform(
    label: &'static str,
    disc: Disc,
    steps: impl Fn(&mut Cluster, &mut Random) + Sync,
) {
    run_all(&seeds(24), |seed| {
        let mut random = Random::new(seed);
        let weather = Weather::sessions(&mut random);
        let mut cluster = Cluster::new(label, seed, (4, 3), weather, disc, true);
        settled(&mut cluster);
        let rows = row_count(&cluster, VOTER);
        cluster.world.crash(1);
        cluster.world.crash(2);
        cluster.world.run_for(secs(20));
        let group = cluster.status(VOTER).unwrap().group;
        reform(&mut cluster, LEARNER);
        while cluster.status(VOTER).unwrap().group == group {
            cluster.world.run_for(Duration::from_micros(50));
        }
        steps(&mut cluster, &mut random);
        cluster.write(VOTER);
        assert!(row_count(&cluster, VOTER) > rows);
    });
}

fn reform(cluster: &mut Cluster, node: usize) {
    assert!(cluster.world.command(node, Command::Reform).contains(&Event::Reformed(Ok(()))));
}

fn row_count(cluster: &Cluster, node: usize) -> usize {
    cluster.state(node).unwrap().snapshot().unwrap().rows.table("done").unwrap().rows.len()
}

#[test]
fn a_survivor_can_reform_again_if_the_reformer_vanishes() {
    for disc in [Disc::None, Disc::Kept] {
        after_a_reform("a_survivor_can_reform_again", disc, |cluster, random| {
            cluster.world.run_for(random.between(Duration::ZERO, Duration::from_millis(100)));
            cluster.world.crash(LEARNER);
            if disc == Disc::Kept && random.chance(500) {
                cluster.world.crash(VOTER);
                cluster.start(VOTER, disc);
            }
            cluster.world.run_for(secs(20));
            reform(cluster, VOTER);
        });
    }
}

#[test]
fn a_survivor_follows_the_reformer_after_a_broken_connection() {
    after_a_reform("a_survivor_follows_the_reformer", Disc::Kept, |cluster, _| {
        cluster.world.partition(&[LEARNER]);
        cluster.world.run_for(secs(20));
        cluster.world.heal();
        cluster.world.run_for(secs(10));
        assert_eq!(cluster.status(VOTER).unwrap().group, cluster.status(LEARNER).unwrap().group);
    });
}

#[test]
fn a_reformer_without_a_file_passes_its_writes_on_before_it_leaves() {
    after_a_reform("a_reformer_without_a_file", Disc::None, |cluster, _| {
        let number = cluster.number();
        cluster.world.command(LEARNER, Command::Transfer(number, 0, 0));
        let rows = row_count(cluster, LEARNER);
        cluster.expect("the reformer knows of its follower", secs(5), |it| {
            it.status(LEARNER).unwrap().config.learners.len() == 1
        });
        cluster.shut_down(LEARNER);
        cluster.world.run_for(secs(20));
        reform(cluster, VOTER);
        assert_eq!(row_count(cluster, VOTER), rows);
    });
}
