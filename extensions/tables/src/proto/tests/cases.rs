//! Scenarios that random faults seldom produce, each run with many timings.

use std::time::Duration;

use starlings_simulator::world::{NetworkConditions, Random, run_all, seeds};

use super::cluster::{Cluster, secs};
use crate::proto::tests::machine::{Command, Disk, Event};
use crate::proto::{COPIES_MAX, HaltReason, NoQuorumCause, ReformError};

/// Runs a case on three voters, and lets them come to rest.
pub(super) fn case(
    label: &'static str,
    disk: Disk,
    may_lose_quorum: bool,
    steps: impl Fn(&mut Cluster) + Sync,
) {
    run_all(&seeds(12), |seed| {
        let conditions = NetworkConditions::sessions(&mut Random::new(seed));
        let mut cluster = Cluster::new(label, seed, (3, 3), conditions, disk, may_lose_quorum);
        steps(&mut cluster);
        cluster.come_to_rest();
    });
}

/// Waits until the Raft group is complete and every node has written. Returns the leader and the two followers.
pub(super) fn settled(cluster: &mut Cluster) -> [usize; 3] {
    cluster.expect("the group is complete", secs(30), Cluster::is_whole);
    (0..3).for_each(|node| cluster.write(node));
    cluster.world.run_for(secs(1));
    let leader = cluster.leader().unwrap();
    [leader, (leader + 1) % 3, (leader + 2) % 3]
}

/// Lets the first node found a Raft group, and isolates it before any other node learns of the group.
fn found_unheard(cluster: &mut Cluster) {
    while cluster.status(0).unwrap().group.is_none() {
        cluster.world.run_for(Duration::from_micros(50));
    }
    cluster.world.partition(&[0]);
    cluster.world.run_for(Duration::from_millis(100));
}

fn lock(cluster: &mut Cluster, node: usize) {
    for _ in 0..40 {
        let number = cluster.number();
        cluster.world.command(node, Command::Lock(number, 0));
        if cluster.until(secs(1), |it| holds(it, node)) {
            return;
        }
    }
    cluster.world.fail("progress", "the lock is not granted");
}

fn holds(cluster: &Cluster, node: usize) -> bool {
    cluster.world.machine(node).unwrap().holds(cluster.world.now()).next().is_some()
}

#[test]
fn a_founder_dies_unheard() {
    case("a_founder_dies_unheard", Disk::None, false, |cluster| {
        found_unheard(cluster);
        cluster.world.crash(0);
    });
}

/// Sequence: the other two nodes lose their member ids when they restart, because they had nothing to save.
#[test]
fn a_founders_disk_remembers_a_group_that_never_was() {
    case("a_founders_disk_remembers", Disk::Kept, false, |cluster| {
        found_unheard(cluster);
        (0..3).for_each(|node| cluster.world.crash(node));
    });
}

/// Goal: a member that has not received any operation does not abandon a group in which other members have.
#[test]
fn a_blank_member_stays_while_another_has_operations() {
    case("a_blank_member_stays", Disk::Kept, false, |cluster| {
        cluster.expect("the group is complete", secs(30), Cluster::is_whole);
        cluster.world.run_for(secs(1));
        let id = cluster.status(2).unwrap().id;
        cluster.world.partition(&[2]);
        cluster.write(0);
        cluster.world.crash(0);
        cluster.world.crash(1);
        cluster.start(1, Disk::Wiped);
        cluster.world.heal();
        cluster.world.run_for(secs(40));
        assert_eq!(cluster.status(2).unwrap().id, id);
    });
}

#[test]
fn a_wiped_voter_is_another_member() {
    case("a_wiped_voter_is_another_member", Disk::Kept, false, |cluster| {
        let [_, follower, _] = settled(cluster);
        let before = cluster.status(follower).unwrap().id;
        cluster.world.crash(follower);
        cluster.start(follower, Disk::Wiped);
        cluster.expect("the wiped node votes again", secs(15), Cluster::is_whole);
        assert!(!cluster.status(follower).unwrap().config.is_voter(before));
    });
}

#[test]
fn a_member_that_comes_back_deposes_no_leader() {
    case("a_member_that_comes_back", Disk::None, false, |cluster| {
        let [leader, follower, _] = settled(cluster);
        let term = cluster.status(leader).unwrap().term;
        for _ in 0..3 {
            cluster.world.cut_one_way(leader, follower);
            cluster.world.run_for(secs(12));
            cluster.world.heal();
            cluster.world.run_for(secs(8));
        }
        assert_eq!(cluster.status(follower).unwrap().term, term);
    });
}

/// Sequence: a frozen leader resumes, and sees all client sessions as expired.
#[test]
fn a_deposed_leader_ends_no_session() {
    case("a_deposed_leader_ends_no_session", Disk::Kept, false, |cluster| {
        let [leader, holder, _] = settled(cluster);
        cluster.world.command(leader, Command::Pause(secs(20)));
        cluster.world.run_for(secs(10));
        lock(cluster, holder);
        cluster.world.run_for(secs(25));
        assert!(holds(cluster, holder));
    });
}

#[test]
fn a_lock_outlasts_the_crash_of_the_leader() {
    case("a_lock_outlasts_the_crash", Disk::Kept, false, |cluster| {
        let [leader, holder, _] = settled(cluster);
        lock(cluster, holder);
        cluster.world.crash(leader);
        cluster.world.run_for(secs(25));
        assert!(holds(cluster, holder));
    });
}

#[test]
#[ignore = "slow"]
fn the_lock_of_a_node_that_is_cut_off_or_is_paused_goes_to_another() {
    for is_cut in [true, false] {
        case("the_lock_of_a_node_that_is_cut_off", Disk::None, false, |cluster| {
            let [leader, holder, other] = settled(cluster);
            for (holder, next) in [(holder, other), (leader, other)] {
                lock(cluster, holder);
                match is_cut {
                    true => cluster.world.partition(&[holder]),
                    false => drop(cluster.world.command(holder, Command::Pause(secs(30)))),
                }
                lock(cluster, next);
                cluster.world.command(next, Command::Unlock);
                cluster.world.heal();
                cluster.world.run_for(secs(30));
            }
        });
    }
}

/// Sequence: the leader commits a write that reads nothing, and the sender learns this only from the next leader.
#[test]
fn a_request_that_arrives_over_two_leaders_is_applied_once() {
    case("a_request_that_arrives_over_two_leaders", Disk::Kept, false, |cluster| {
        let [leader, sender, _] = settled(cluster);
        let number = cluster.number();
        cluster.world.command(sender, Command::SlowDisk(secs(2)));
        cluster.world.command(sender, Command::Transfer(number, 0, 0));
        cluster.world.run_for(secs(1));
        cluster.world.crash(leader);
        let is_done = |it: &Event| matches!(it, Event::Committed(of, ..) if *of == number);
        cluster.expect("the write is answered", secs(15), |it| it.has_said(is_done));
    });
}

#[test]
fn a_rolling_restart_of_three_memories_loses_nothing() {
    case("a_rolling_restart_of_three_memories", Disk::None, false, |cluster| {
        settled(cluster);
        for node in [0, 1, 2, 2, 1, 0] {
            cluster.restart_gracefully(node);
            // Wait as a readiness probe of the node's port would.
            cluster.expect("the node is connected", secs(15), |it| {
                (0..3).all(|other| other == node || it.world.is_linked(node, other))
            });
            cluster.world.run_for(Duration::from_millis(400));
        }
    });
}

#[test]
fn one_node_grows_to_three_and_writes_meanwhile() {
    run_all(&seeds(12), |seed| {
        let conditions = NetworkConditions::sessions(&mut Random::new(seed));
        let mut cluster =
            Cluster::new("one_node_grows", seed, (3, 0), conditions, Disk::Kept, false);
        cluster.write(2);
        (0..3).for_each(|node| cluster.world.crash(node));
        cluster.list = vec![0, 1, 2];
        cluster.start(2, Disk::Kept);
        // The other two nodes have also run alone, but without writing.
        for node in [0, 1] {
            cluster.write(2);
            cluster.start(node, Disk::Kept);
        }
        cluster.come_to_rest();
    });
}

#[test]
fn a_file_from_a_backup_halts_its_node() {
    case("a_file_from_a_backup", Disk::Kept, false, |cluster| {
        let [leader, follower, other] = settled(cluster);
        cluster.world.command(follower, Command::BackUp);
        cluster.world.partition(&[other]);
        cluster.write(follower);
        cluster.world.heal();
        cluster.world.run_for(secs(8));
        // Crash the leader too, which knows how much the follower had saved.
        [leader, follower].into_iter().for_each(|node| cluster.world.crash(node));
        cluster.start(follower, Disk::Backup);
        cluster.expect("the node halts", secs(10), |it| {
            it.state(follower).unwrap().halt() == Some(HaltReason::Backup)
        });
        cluster.world.crash(follower);
        cluster.start(follower, Disk::Wiped);
    });
}

#[test]
fn a_lost_quorum_is_reformed_where_the_log_is_longest() {
    run_all(&seeds(12), |seed| {
        let conditions = NetworkConditions::sessions(&mut Random::new(seed));
        let mut cluster =
            Cluster::new("a_lost_quorum_is_reformed", seed, (4, 3), conditions, Disk::Kept, true);
        settled(&mut cluster);
        let reform =
            |cluster: &mut Cluster, node| cluster.world.command(node, Command::Reform).pop();
        assert_eq!(reform(&mut cluster, 0), Some(Event::Reformed(Err(ReformError::NotLost))));
        cluster.world.partition(&[3]);
        cluster.write(2);
        for node in [0, 1] {
            cluster.world.crash(node);
            cluster.start(node, Disk::Wiped);
        }
        cluster.world.heal();
        cluster.world.run_for(secs(30));
        assert!(
            (0..4).all(|node| cluster.state(node).unwrap().cause() == NoQuorumCause::MajorityLost)
        );
        let behind = ReformError::Behind("n2@sim".parse().unwrap());
        assert_eq!(reform(&mut cluster, 3), Some(Event::Reformed(Err(behind))));
        let rows = |cluster: &Cluster, node| {
            cluster.state(node).unwrap().snapshot().unwrap().rows.table("done").unwrap().rows.len()
        };
        let before = rows(&cluster, 2);
        assert_eq!(reform(&mut cluster, 2), Some(Event::Reformed(Ok(()))));
        cluster.expect("all follow", secs(20), Cluster::is_whole);
        cluster.world.run_for(secs(2));
        assert!((0..4).all(|node| rows(&cluster, node) == before));
        cluster.come_to_rest();
    });
}

/// Goal: if two Raft groups both have rows, neither gives way to the other.
#[test]
fn files_of_two_groups_stay_as_they_are() {
    run_all(&seeds(6), |seed| {
        let conditions = NetworkConditions::sessions(&mut Random::new(seed));
        let mut cluster =
            Cluster::new("files_of_two_groups", seed, (2, 0), conditions, Disk::Kept, true);
        (0..2).for_each(|node| cluster.write(node));
        let groups = |cluster: &Cluster| [0, 1].map(|node| cluster.status(node).unwrap().group);
        let before = groups(&cluster);
        cluster.list = vec![0, 1];
        (0..2).for_each(|node| cluster.restart_gracefully(node));
        cluster.world.run_for(secs(60));
        assert_eq!(groups(&cluster), before);
        assert_ne!(before[0], before[1]);
    });
}

#[test]
fn a_voter_without_its_list_is_not_reformed() {
    case("a_voter_without_its_list", Disk::Kept, false, |cluster| {
        let [_, node, _] = settled(cluster);
        cluster.restart_without_list(node);
        cluster.world.run_for(secs(20));
        assert!(matches!(cluster.state(node).unwrap().cause(), NoQuorumCause::ListsDiffer(_)));
        let refused = Event::Reformed(Err(ReformError::NotLost));
        assert_eq!(cluster.world.command(node, Command::Reform).pop(), Some(refused));
    });
}

#[test]
fn a_member_that_has_got_no_rows_is_not_reformed() {
    case("a_member_that_has_got_no_rows", Disk::Kept, false, |cluster| {
        cluster.expect("the group is complete", secs(30), Cluster::is_whole);
        cluster.world.partition(&[2]);
        cluster.write(0);
        cluster.world.run_for(secs(20));
        let refused = Event::Reformed(Err(ReformError::NoRows));
        assert_eq!(cluster.world.command(2, Command::Reform).pop(), Some(refused));
    });
}

/// Sequence: replicas are replaced under new names in a rolling restart, while the group is at its size limit.
#[test]
#[ignore = "slow"]
fn a_new_copy_takes_the_place_of_one_that_has_left() {
    run_all(&seeds(2), |seed| {
        let (conditions, last) = (NetworkConditions::sessions(&mut Random::new(seed)), COPIES_MAX);
        let mut cluster =
            Cluster::new("a_new_copy_takes", seed, (last + 1, 3), conditions, Disk::Kept, false);
        cluster.world.crash(last);
        let is_full = |it: &Cluster| it.status(0).unwrap().config.members().count() == COPIES_MAX;
        cluster.expect("the group is full", secs(30), is_full);
        // A crashed replica keeps its place for a minute, because it may return.
        let wait_max = if seed % 2 == 0 {
            cluster.shut_down(last - 1);
            secs(20)
        } else {
            cluster.world.crash(last - 1);
            secs(80)
        };
        cluster.start(last, Disk::Kept);
        cluster.expect("the node has a replica", wait_max, |it| {
            it.world.machine(last).unwrap().view().is_some()
        });
    });
}

/// Goal: a voter whose disk hangs is reported as down, so that an operator does not stop a second voter.
#[test]
fn a_voter_whose_file_hangs_is_not_up() {
    case("a_voter_whose_file_hangs", Disk::Kept, false, |cluster| {
        let [stuck, node, other] = settled(cluster);
        let id = cluster.status(stuck).unwrap().id;
        let is_up = |it: &Cluster| [stuck, node].map(|at| it.state(at).unwrap().is_up(id));
        cluster.world.command(stuck, Command::SlowDisk(secs(60)));
        cluster.write(node);
        cluster.expect("both see it as down", secs(10), |it| is_up(it) == [false; 2]);
        assert_eq!(cluster.status(stuck).unwrap().leader, None);
        cluster.world.crash(other);
        let named = NoQuorumCause::Stuck(format!("n{stuck}@sim").parse().unwrap());
        cluster
            .expect("the cause names it", secs(10), |it| it.state(node).unwrap().cause() == named);
        cluster.expect("the voter is up again", secs(60), |it| is_up(it) == [true; 2]);
    });
}

/// Sequence: the only voter sends its first operation to a replica, and crashes before it has saved the operation.
#[test]
fn the_only_voter_keeps_a_blank_group_that_has_a_copy() {
    run_all(&seeds(12), |seed| {
        let conditions = NetworkConditions::sessions(&mut Random::new(seed));
        let mut cluster =
            Cluster::new("the_only_voter_keeps", seed, (2, 1), conditions, Disk::Kept, false);
        cluster.expect("the group is complete", secs(30), Cluster::is_whole);
        cluster.world.run_for(secs(2));
        let number = cluster.number();
        cluster.world.command(0, Command::SlowDisk(secs(2)));
        cluster.world.command(0, Command::Transfer(number, 0, 1));
        cluster.world.run_for(secs(1));
        cluster.world.crash(0);
        cluster.come_to_rest();
    });
}

/// Sequence: the leader accepts the first operation, and stalls before it has announced it. For longer than any election
/// takes, the other voter's latest hello from the leader says that the leader has no operations.
#[test]
fn a_blank_member_stays_while_a_majority_is_connected() {
    run_all(&seeds(12), |seed| {
        let conditions = NetworkConditions::sessions(&mut Random::new(seed));
        let mut cluster = Cluster::new(
            "a_blank_member_stays_while_a",
            seed,
            (2, 2),
            conditions,
            Disk::Kept,
            false,
        );
        cluster.expect("the group is complete", secs(30), Cluster::is_whole);
        cluster.world.run_for(secs(2));
        let (leader, number) = (cluster.leader().unwrap(), cluster.number());
        cluster.world.command(leader, Command::SlowDisk(secs(30)));
        cluster.world.partition(&[leader]);
        cluster.world.command(leader, Command::Transfer(number, 0, 1));
        cluster.world.run_for(Duration::from_millis(100));
        cluster.world.drop_session(0, 1);
        cluster.world.heal();
        cluster.world.run_for(secs(40));
        cluster.come_to_rest();
    });
}
