//! Slow disks, and nodes without a replica.

use starlings_simulator::world::{NetworkConditions, Random, run_all, seeds};

use super::cluster::{Cluster, secs};
use crate::proto::tests::machine::{Command, Disk, Event};

/// Runs a case on three voters with files, and on further nodes of which one gets a replica.
fn case(label: &'static str, len: usize, play: fn(&mut Cluster)) {
    run_all(&seeds(80), |seed| {
        let conditions = NetworkConditions::sessions(&mut Random::new(seed));
        let mut cluster =
            Cluster::stopped(label, seed, (len, 3), conditions, Disk::Kept, false).started(Some(4));
        cluster.expect("the group is complete", secs(30), Cluster::is_whole);
        (0..len).for_each(|node| cluster.write(node));
        play(&mut cluster);
        cluster.come_to_rest();
    });
}

fn lock(cluster: &mut Cluster, node: usize) {
    let number = cluster.number();
    cluster.world.command(node, Command::Lock(number, 0));
    cluster.expect("the lock is granted", secs(5), |it| {
        it.has_said(|it| matches!(it, Event::Granted(..)))
    });
}

fn has_lost_lock(cluster: &Cluster) -> bool {
    cluster.has_said(|it| matches!(it, Event::Lost(_)))
}

fn is_guest(cluster: &Cluster, node: usize) -> bool {
    cluster.state(node).unwrap().is_guest()
}

// promise: table.slow-disk: A slow disk on one of three or more voters does not cost the other nodes their locks, even
// if that voter is the leader.
#[test]
fn a_leader_with_a_slow_disk_hands_over_and_costs_nobody_a_lock() {
    case("a_leader_with_a_slow_disk_hands_over_and_costs_nobody_a_lock", 3, |cluster| {
        let slow = cluster.leader().unwrap();
        let healthy = (slow + 1) % 3;
        lock(cluster, healthy);
        cluster.world.command(slow, Command::SlowSaves(secs(3)));
        for _ in 0..20 {
            let number = cluster.number();
            cluster.world.command(healthy, Command::Transfer(number, 0, 0));
            cluster.world.run_for(secs(1));
        }
        assert!(cluster.leader().is_some_and(|leader| leader != slow) && !has_lost_lock(cluster));
        cluster.world.command(slow, Command::SlowSaves(secs(0)));
    });
}

#[test]
#[ignore = "slow"]
fn equally_slow_disks_change_no_leader_and_cost_nobody_a_lock() {
    case("equally_slow_disks_change_no_leader_and_cost_nobody_a_lock", 3, |cluster| {
        let term = cluster.status(0).unwrap().term;
        lock(cluster, 0);
        (0..3).for_each(|node| drop(cluster.world.command(node, Command::SlowSaves(secs(1) / 2))));
        (0..10).for_each(|round| cluster.write(round % 3));
        assert!(cluster.status(0).unwrap().term == term && !has_lost_lock(cluster));
    });
}

/// Sequence: the only replica without a vote is cut off, and a guest takes its place. The two then keep their new roles.
#[test]
#[ignore = "slow"]
fn a_guest_keeps_its_lock_while_it_becomes_a_replica() {
    case("a_guest_keeps_its_lock_while_it_becomes_a_replica", 5, |cluster| {
        let (guest, replica) = if is_guest(cluster, 3) { (3, 4) } else { (4, 3) };
        assert!(is_guest(cluster, guest) && !is_guest(cluster, replica));
        lock(cluster, guest);
        cluster.world.partition(&[replica]);
        cluster.world.run_for(secs(30));
        assert!(is_guest(cluster, guest), "a short outage costs no node its replica");
        cluster.expect("the guest gets a replica", secs(90), |it| !is_guest(it, guest));
        cluster.world.heal();
        cluster.expect("the other node is a guest", secs(60), |it| is_guest(it, replica));
        cluster.write(replica);
        assert!(!has_lost_lock(cluster));
    });
}
