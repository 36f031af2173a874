//! How the survivors of a Raft group behave while one of them reforms it.

use std::time::Duration;

use starlings_simulator::world::{NetworkConditions, Random, run_all, seeds};

use super::cases::settled;
use super::cluster::{Cluster, secs};
use crate::proto::tests::machine::{Command, Disk, Event};

const VOTER: usize = 0;
const LEARNER: usize = 3;

/// Runs a case from the moment at which the last voter has joined the group that a learner has reformed.
fn after_a_reform(
    label: &'static str,
    disk: Disk,
    steps: impl Fn(&mut Cluster, &mut Random) + Sync,
) {
    run_all(&seeds(24), |seed| {
        let mut random = Random::new(seed);
        let conditions = NetworkConditions::sessions(&mut random);
        let mut cluster = Cluster::new(label, seed, (4, 3), conditions, disk, true);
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
    for disk in [Disk::None, Disk::Kept] {
        after_a_reform("a_survivor_can_reform_again", disk, |cluster, random| {
            cluster.world.run_for(random.between(Duration::ZERO, Duration::from_millis(100)));
            cluster.world.crash(LEARNER);
            if disk == Disk::Kept && random.chance(500) {
                cluster.world.crash(VOTER);
                cluster.start(VOTER, disk);
            }
            cluster.world.run_for(secs(20));
            reform(cluster, VOTER);
        });
    }
}

#[test]
fn a_survivor_follows_the_reformer_after_a_broken_connection() {
    after_a_reform("a_survivor_follows_the_reformer", Disk::Kept, |cluster, _| {
        cluster.world.partition(&[LEARNER]);
        cluster.world.run_for(secs(20));
        cluster.world.heal();
        cluster.world.run_for(secs(10));
        assert_eq!(cluster.status(VOTER).unwrap().group, cluster.status(LEARNER).unwrap().group);
    });
}

#[test]
fn a_reformer_without_a_file_passes_its_writes_on_before_it_leaves() {
    after_a_reform("a_reformer_without_a_file", Disk::None, |cluster, _| {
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

/// Runs a case on the last voter and a learner, some time after the other voters were lost.
fn with_two_survivors(
    label: &'static str,
    disk: Disk,
    steps: impl Fn(&mut Cluster, &mut Random) + Sync,
) {
    run_all(&seeds(48), |seed| {
        let mut random = Random::new(seed);
        let conditions = NetworkConditions::sessions(&mut random);
        let mut cluster = Cluster::new(label, seed, (4, 3), conditions, disk, true);
        settled(&mut cluster);
        cluster.world.crash(1);
        cluster.world.crash(2);
        cluster.world.run_for(secs(20));
        steps(&mut cluster, &mut random);
    });
}

/// Makes one attempt. Returns whether the node has reformed the group, or `None` while it waits for the other survivors.
fn claim(cluster: &mut Cluster, node: usize) -> Option<bool> {
    let events = cluster.world.command(node, Command::ClaimReform);
    events.iter().find_map(|event| {
        let Event::Reformed(outcome) = event else { return None };
        Some(outcome.is_ok())
    })
}

#[test]
fn only_one_of_two_connected_survivors_reforms() {
    for disk in [Disk::None, Disk::Kept] {
        with_two_survivors("only_one_of_two_connected", disk, |cluster, random| {
            let mut outcomes = [None; 2];
            let deadline = cluster.world.now() + secs(10);
            while outcomes.contains(&None) && cluster.world.now() < deadline {
                for (outcome, node) in outcomes.iter_mut().zip([VOTER, LEARNER]) {
                    if outcome.is_none() && random.chance(500) {
                        // A slow save delays the news of a reform.
                        cluster.world.command(node, Command::SlowDisk(secs(1)));
                        *outcome = claim(cluster, node);
                    }
                }
                cluster.world.run_for(random.between(Duration::ZERO, Duration::from_millis(20)));
            }
            outcomes.sort();
            assert_eq!(outcomes, [Some(false), Some(true)]);
            cluster.world.run_for(secs(10));
            assert_eq!(
                cluster.status(VOTER).unwrap().group,
                cluster.status(LEARNER).unwrap().group
            );
        });
    }
}

#[test]
fn a_survivor_that_is_saving_its_reform_acknowledges_no_claim() {
    with_two_survivors("a_survivor_that_is_saving", Disk::Kept, |cluster, _| {
        cluster.world.command(VOTER, Command::SlowDisk(secs(3)));
        assert!(claim_until_decided(cluster, VOTER));
        assert!(!claim_until_decided(cluster, LEARNER));
    });
}

#[test]
fn an_abandoned_claim_hinders_no_later_reform() {
    for [first, second] in [[VOTER, LEARNER], [LEARNER, VOTER]] {
        with_two_survivors("an_abandoned_claim", Disk::Kept, |cluster, _| {
            assert_eq!(claim(cluster, first), None);
            cluster.world.run_for(secs(2));
            assert!(claim_until_decided(cluster, second));
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_new_call_outranks_an_abandoned_claim_even_if_it_has_abandoned_one_itself() {
    for [first, second] in [[VOTER, LEARNER], [LEARNER, VOTER]] {
        with_two_survivors("a_new_call_outranks", Disk::Kept, |cluster, _| {
            for node in [first, second] {
                assert_eq!(claim(cluster, node), None);
                cluster.world.run_for(secs(10));
            }
            assert!(claim_until_decided(cluster, first));
        });
    }
}

#[test]
fn a_broken_connection_does_not_count_as_an_acknowledgement() {
    with_two_survivors("a_broken_connection", Disk::Kept, |cluster, _| {
        cluster.world.partition(&[LEARNER]);
        cluster.world.drop_session(VOTER, LEARNER);
        cluster.world.run_for(secs(1));
        assert_eq!([claim(cluster, VOTER), claim(cluster, LEARNER)], [None, None]);
        cluster.world.run_for(secs(5));
        assert!(claim_until_decided(cluster, VOTER));
    });
}

fn claim_until_decided(cluster: &mut Cluster, node: usize) -> bool {
    for _ in 0..500 {
        if let Some(has_reformed) = claim(cluster, node) {
            return has_reformed;
        }
        cluster.world.run_for(Duration::from_millis(20));
    }
    cluster.world.fail("progress", "the claim is never decided");
}
