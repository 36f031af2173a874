//! Voters that leave: by a graceful shutdown, or because a new list omits them.

use std::time::Duration;

use starlings_replication::internal::proto::Machine as _;
use starlings_simulator::world::{NetworkConditions, Random, run_all, seeds};

use super::cases::{case, settled};
use super::cluster::{Cluster, secs};
use crate::proto::tests::machine::{Command, Disk};

/// Starts a node whose connections come up only after a delay.
fn start_late(cluster: &mut Cluster, node: usize) {
    cluster.world.partition(&[node]);
    cluster.start(node, cluster.disk);
}

/// Method: the list of voters changes, and the current leader fails just after it has appended its nth configuration
/// entry.
#[test]
#[ignore = "slow"]
fn a_group_survives_an_outage_at_each_step_of_removing_its_leader() {
    let changes: [(usize, &[usize]); 5] =
        [(1, &[3]), (2, &[1, 3]), (2, &[2, 3]), (3, &[1, 2, 3]), (3, &[1])];
    for (voters, list) in changes {
        run_all(&seeds(24), |seed| {
            let mut random = Random::new(seed);
            let conditions = NetworkConditions::sessions(&mut random);
            let mut cluster = Cluster::new(
                "a_group_survives_an_outage",
                seed,
                (4, voters),
                conditions,
                Disk::Kept,
                false,
            );
            cluster.expect("the group is complete", secs(30), Cluster::is_whole);
            cluster.write(0);
            cluster.list = list.to_vec();
            for node in 0..4 {
                cluster.world.crash(node);
                cluster.start(node, Disk::Kept);
            }
            for _ in 0..=random.below(6) {
                let config = |it: &Cluster| Some(it.status(it.leader()?)?.config);
                let before = config(&cluster);
                let end = cluster.world.now() + secs(10);
                while config(&cluster) == before && cluster.world.now() < end {
                    cluster.world.run_for(Duration::from_micros(500));
                }
            }
            if let Some(leader) = cluster.leader() {
                // The leader's entry may reach the others before the leader has saved it.
                cluster.world.run_for(random.between(Duration::ZERO, Duration::from_millis(10)));
                match random.chance(500) {
                    true => cluster.world.partition(&[leader]),
                    false => cluster.world.crash(leader),
                }
            }
            cluster.world.run_for(secs(8));
            cluster.come_to_rest();
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_leader_has_a_successor_before_it_leaves() {
    for disk in [Disk::None, Disk::Kept] {
        case("a_leader_has_a_successor", disk, false, |cluster| {
            let [leader, ..] = settled(cluster);
            cluster.world.command(leader, Command::Leave);
            cluster.expect("the node has left", secs(3), |it| it.has_left(leader));
            assert!(cluster.leader().is_some_and(|successor| successor != leader));
            cluster.world.crash(leader);
        });
    }
}

#[test]
fn a_rolling_restart_without_files_waits_for_nodes_that_connect_late() {
    case("a_rolling_restart_without_files_waits", Disk::None, false, |cluster| {
        settled(cluster);
        cluster.shut_down(2);
        start_late(cluster, 2);
        for node in [0, 1] {
            cluster.world.command(node, Command::Leave);
            assert!(!cluster.until(secs(6), |it| it.has_left(node)));
            assert!(cluster.state(node).unwrap().would_lose());
            cluster.world.heal();
            cluster.expect("the node has left", secs(14), |it| it.has_left(node));
            cluster.world.crash(node);
            start_late(cluster, node);
        }
    });
}

#[test]
fn two_voters_without_files_that_shut_down_together_leave_one_at_a_time() {
    case("two_voters_without_files", Disk::None, false, |cluster| {
        let [leader, follower, _] = settled(cluster);
        let mut leaving = vec![leader, follower];
        for node in &leaving {
            cluster.world.command(*node, Command::Leave);
        }
        cluster.world.run_for(secs(2));
        while !leaving.is_empty() {
            cluster.expect("one has left", secs(15), |it| {
                leaving.iter().any(|node| it.has_left(*node))
            });
            let left: Vec<_> = leaving.extract_if(.., |node| cluster.has_left(*node)).collect();
            assert_eq!(left.len(), 1);
            cluster.world.crash(left[0]);
            cluster.start(left[0], Disk::None);
        }
    });
}

#[test]
fn voters_that_all_shut_down_do_not_wait_for_each_other() {
    run_all(&seeds(12), |seed| {
        let conditions = NetworkConditions::sessions(&mut Random::new(seed));
        let mut cluster =
            Cluster::new("voters_that_all_shut_down", seed, (3, 3), conditions, Disk::None, false);
        settled(&mut cluster);
        cluster.shut_down(0);
        cluster.world.command(1, Command::Leave);
        cluster.world.run_for(secs(1));
        assert!(cluster.shut_down(2) < secs(3));
        cluster.expect("the last one has left", secs(10), |it| it.has_left(1));
    });
}

#[test]
fn a_restarted_voter_is_ready_once_it_votes_or_while_there_is_no_leader() {
    case("a_restarted_voter_is_ready", Disk::None, false, |cluster| {
        let [_, node, _] = settled(cluster);
        cluster.shut_down(node);
        start_late(cluster, node);
        assert!(cluster.state(node).unwrap().is_ready());
        cluster.world.heal();
        while cluster.status(node).unwrap().group.is_none() {
            cluster.world.run_for(Duration::from_micros(50));
        }
        while !cluster.state(node).unwrap().is_ready() {
            cluster.world.run_for(Duration::from_micros(50));
        }
        let status = cluster.status(node).unwrap();
        assert!(status.config.voters.contains(&status.id));
    });
}

/// Goal: a rolling restart of five voters does not use up the margin that five voters have.
#[test]
fn a_voter_without_a_file_stays_until_a_connected_replacement_votes() {
    run_all(&seeds(6), |seed| {
        let conditions = NetworkConditions::sessions(&mut Random::new(seed));
        let mut cluster = Cluster::new(
            "a_voter_without_a_file_stays",
            seed,
            (5, 5),
            conditions,
            Disk::None,
            false,
        );
        settled(&mut cluster);
        cluster.shut_down(4);
        cluster.start(4, Disk::None);
        let id = cluster.status(4).unwrap().id;
        while cluster.state(0).unwrap().node_of(id).is_none() {
            cluster.world.run_for(Duration::from_micros(50));
        }
        cluster.world.command(4, Command::Pause(secs(3)));
        cluster.world.command(0, Command::Leave);
        cluster.expect("the node has left", secs(15), |it| it.has_left(0));
        assert!(cluster.status(0).unwrap().config.voters.contains(&id));
    });
}

/// Goal: neither of two followers counts on the other because of a hello that was sent before their shutdowns began.
#[test]
fn two_followers_that_never_wrote_do_not_leave_at_the_same_moment() {
    case("two_followers_that_never_wrote", Disk::None, false, |cluster| {
        let [leader, first, second] = written_by_the_leader(cluster);
        cluster.world.command(first, Command::Leave);
        cluster.world.command(second, Command::Leave);
        assert!(!cluster.has_left(first) && !cluster.has_left(second));
        cluster.expect("one has left", secs(5), |it| it.has_left(first) || it.has_left(second));
        let [left, last] = if cluster.has_left(first) { [first, second] } else { [second, first] };
        cluster.world.crash(left);
        assert!(!cluster.until(secs(3), |it| it.has_left(last)));
        cluster.write(leader);
        cluster.start(left, Disk::None);
        cluster.expect("the other has left", secs(15), |it| it.has_left(last));
        cluster.world.crash(last);
    });
}

#[test]
fn a_voter_without_a_file_does_not_count_on_a_voter_that_has_fallen_silent() {
    case("a_voter_without_a_file_does_not", Disk::None, false, |cluster| {
        let [_, leaving, silent] = written_by_the_leader(cluster);
        cluster.world.command(silent, Command::Pause(secs(3)));
        cluster.world.command(leaving, Command::Leave);
        assert!(!cluster.until(secs(2), |it| it.has_left(leaving)));
        cluster.expect("the node has left", secs(15), |it| it.has_left(leaving));
        cluster.world.crash(leaving);
    });
}

/// Returns the leader and the two followers, which have no session to end when they leave.
fn written_by_the_leader(cluster: &mut Cluster) -> [usize; 3] {
    cluster.expect("the group is complete", secs(30), Cluster::is_whole);
    let leader = cluster.leader().unwrap();
    cluster.write(leader);
    cluster.world.run_for(secs(1));
    [leader, (leader + 1) % 3, (leader + 2) % 3]
}
