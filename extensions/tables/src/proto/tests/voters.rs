//! `set_voters` under faults.

use std::time::Duration;

use starlings_simulator::say;
use starlings_simulator::world::{NetworkConditions, Random, run_all, seeds};

use super::cases::settled;
use super::cluster::{Cluster, secs};
use super::{ROUNDS, inject, random_conditions, work};
use crate::proto::tests::machine::{Command, Disk, Event};
use crate::proto::{HaltReason, VotersError};

/// Goal: whatever the faults, no promise breaks, and the last committed list becomes the voters although
/// most nodes keep their first list.
#[test]
#[ignore = "slow"]
fn tables_keep_their_promises_while_the_voters_change() {
    let seeds = seeds(200);
    let runs = run_all(&seeds, run);
    let changes: usize = runs.iter().sum();
    assert!(seeds.len() < 100 || changes > seeds.len());
    say!("voters: {} seeds, {changes} changes, 0 violations", runs.len());
}

/// Returns how many changes were submitted.
fn run(seed: u64) -> usize {
    let mut random = Random::new(seed ^ 0x707e5);
    let conditions = random_conditions(&mut random);
    let disk = if random.chance(600) { Disk::Kept } else { Disk::None };
    // A node may lose its state only if every list has three voters.
    let voters_min = if disk == Disk::Kept && random.chance(400) { 1 } else { 3 };
    let len = 4 + random.index(3);
    let voters = voters_min + random.index(2);
    let label = "tables_keep_their_promises_while_the_voters_change";
    let cluster = Cluster::stopped(label, seed, (len, voters), conditions, disk, false);
    let mut cluster = cluster.started(random.chance(300).then(|| voters + random.index(2)));
    let rates: [u32; 8] = [60, 40, 80, 60, 25, 30, 30, 30].map(|most| {
        if random.chance(500) { u32::try_from(random.below(most)).unwrap() } else { 0 }
    });
    for _ in 0..ROUNDS {
        for _ in 0..random.below(4) {
            work(&mut cluster, &mut random);
        }
        for (fault, rate) in rates.into_iter().enumerate() {
            if random.chance(rate) && (fault != 4 || voters_min == 3) {
                inject(&mut cluster, fault, &mut random);
            }
        }
        operate(&mut cluster, voters_min, &mut random);
        if random.chance(70) {
            cluster.world.heal();
        }
        if random.chance(200) {
            cluster.start(random.index(len), disk);
        }
        let span = *random.pick(&[1, 10, 10, 100, 100, 400, 1500, 3000]).unwrap();
        cluster.world.run_for(random.between(Duration::ZERO, Duration::from_millis(span)));
    }
    cluster.come_to_rest();
    cluster.count(|it| *it == Event::VotersPlanned(Ok(())))
}

/// Perhaps sets random voters, updates the configured list, or cuts the power.
fn operate(cluster: &mut Cluster, voters_min: usize, random: &mut Random) {
    let (len, disk) = (cluster.world.len(), cluster.disk);
    let node = random.index(len);
    let list: Vec<_> = (0..len).filter(|_| random.chance(550)).collect();
    match random.below(100) {
        0..20 if list.len() >= voters_min => drop(set_voters(cluster, node, &list)),
        35 if disk == Disk::Kept => cluster.list = cluster.voters(),
        36 if disk == Disk::Kept => (0..len).for_each(|node| cluster.crash(node)),
        _ => {}
    }
}

fn set_voters(
    cluster: &mut Cluster,
    node: usize,
    list: &[usize],
) -> Option<Result<(), VotersError>> {
    let events = cluster.world.command(node, Command::SetVoters(list.to_vec()));
    events.into_iter().find_map(|event| {
        let Event::VotersPlanned(outcome) = event else { return None };
        Some(outcome)
    })
}

/// Runs a case on three voters and three further replicas, all with files and with the list of the first three.
fn case(label: &'static str, steps: impl Fn(&mut Cluster) + Sync) {
    run_all(&seeds(24), |seed| {
        let conditions = NetworkConditions::sessions(&mut Random::new(seed));
        let mut cluster = Cluster::new(label, seed, (6, 3), conditions, Disk::Kept, false);
        cluster.expect("the group is complete", secs(30), Cluster::is_whole);
        (0..6).for_each(|node| cluster.write(node));
        steps(&mut cluster);
        cluster.come_to_rest();
    });
}

fn change_to(cluster: &mut Cluster, list: &[usize]) {
    assert_eq!(set_voters(cluster, 0, list), Some(Ok(())));
    cluster.expect("the voters change", secs(30), |it| it.voters() == list && it.is_whole());
}

/// Sequence: all nodes lose power right after the change, and two of the new voters return with lists that share no name.
#[test]
#[ignore = "slow"]
fn new_voters_find_each_other_with_the_first_list_and_the_latest() {
    case("new_voters_find_each_other", |cluster| {
        change_to(cluster, &[3, 4, 5]);
        cluster.world.run_for(secs(1));
        (0..6).for_each(|node| cluster.crash(node));
        cluster.start(3, Disk::Kept);
        cluster.list = vec![3, 4, 5];
        cluster.start(4, Disk::Kept);
        cluster.expect("one leads", secs(30), |it| it.leader().is_some());
        cluster.write(3);
    });
}

#[test]
fn a_quorum_halts_when_it_meets_the_group_that_was_reformed_from_it() {
    run_all(&seeds(12), |seed| {
        let conditions = NetworkConditions::sessions(&mut Random::new(seed));
        let mut cluster =
            Cluster::new("a_quorum_halts", seed, (3, 3), conditions, Disk::Kept, true);
        let [leader, other, apart] = settled(&mut cluster);
        cluster.world.partition(&[apart]);
        cluster.world.run_for(secs(20));
        assert!(cluster.world.command(apart, Command::Reform).contains(&Event::Reformed(Ok(()))));
        cluster.write(leader);
        let group = cluster.status(leader).unwrap().group;
        cluster.world.heal();
        cluster.expect("both halt", secs(30), |it| {
            [leader, other].map(|node| it.state(node).unwrap().halt())
                == [Some(HaltReason::Superseded); 2]
        });
        cluster.write(apart);
        assert_eq!(cluster.status(leader).unwrap().group, group, "it keeps its rows");
        cluster.come_to_rest();
    });
}
