//! Gossip membership, with lost and late datagrams, and with hosts that crash or are starved of CPU time.

use std::time::Duration;

use starlings_simulator::say;
use starlings_simulator::world::{Random, seeds};

use crate::proto::membership::{Config, Input};

mod cluster;
mod faults;
mod figures;
mod net;
mod oracle;

use faults::Faults;
use net::Net;

/// All members must agree within this time after the network heals. A member that is down is contacted at random, every 5
/// s on average, and a failed probe can start a suspicion of up to 48 s.
const REST: Duration = Duration::from_secs(200);

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Goal: the oracle's properties hold under any faults, and at rest every member sees exactly the running members.
/// Method: a swarm test on 3 to 12 hosts, in which every tenth seed runs twice. The faults are lost, duplicated, replayed
/// and garbage datagrams, partitions, one-way cuts, crashes, restarts, leaves, starvation and flapping.
#[test]
#[ignore = "slow"]
fn membership_keeps_its_promises_under_faults() {
    let seeds = seeds(40);
    let mut steps = 0;
    for (at, seed) in seeds.iter().enumerate() {
        let first = swarm(*seed, 12);
        if at % 10 == 0 {
            assert_eq!(swarm(*seed, 12), first, "seed {seed} is not deterministic");
        }
        steps += first.1;
    }
    say!("membership: {} seeds, {steps} steps, 0 violations", seeds.len());
}

// promise: node.crash
#[test]
fn few_members_keep_their_promises_under_faults() {
    swarm(0, 4);
}

fn swarm(seed: u64, hosts_max: usize) -> (u64, u64) {
    let mut faults = Faults::new(seed);
    let len = 3 + faults.random.index(hosts_max - 2);
    let mut net = Net::new(seed, len, Config::default());
    for host in 0..len {
        net.start(host, &[0, 1]);
        net.run_for(faults.random.between(Duration::ZERO, secs(2)));
    }
    for _ in 0..60 {
        let pause = faults.random.between(Duration::ZERO, secs(12));
        net.run_for(pause);
        faults.inject(&mut net);
    }
    Faults::end_faults(&mut net);
    net.run_for(REST);
    if let Err(why) = net.oracle.agreement() {
        net.fail(&why);
    }
    (net.trace_hash(), net.steps)
}

/// Host 0 declares host 6 down. Host 6 refutes this on the other side of a partition, and then crashes. The partition
/// heals 11 s later, before that whole side has declared host 6 down. Host 0 therefore receives the refutation, marks
/// host 6 as up, and must declare it down again.
#[test]
#[ignore = "slow"]
fn refutation_that_outlives_its_member_costs_one_more_verdict() {
    swarm(1075, 12);
}

/// Goal: after a partition heals, both halves find each other again completely, even without a seed node.
/// Method: 40 hosts are split for two minutes, so that each half declares the other down. The only seed node has crashed
/// before the split.
#[test]
#[ignore = "slow"]
fn halves_of_a_healed_partition_find_each_other() {
    for seed in seeds(3) {
        let mut net = Net::cluster(seed, 40, Config::default());
        net.crash(0);
        net.run_for(secs(40));
        net.part(|host| host % 2);
        net.run_for(secs(120));
        let verdicts = 2 * 19 * 20;
        assert_eq!(net.oracle.who_sees(1), 19, "only its own half sees the host");
        assert_eq!(
            net.oracle.false_verdicts.len(),
            verdicts,
            "each host judges all of the other half"
        );
        net.heal();
        net.run_for(secs(60));
        if let Err(why) = net.oracle.agreement() {
            net.fail(&why);
        }
        assert_eq!(net.oracle.false_verdicts.len(), verdicts, "healing must cause no verdict");
    }
}

/// Goal: a seed node heals a partition that lasts longer than down members are remembered.
/// Method: down members are remembered for 60 s, and the partition lasts 200 s. Hosts 0 and 1 are the seed nodes.
#[test]
#[ignore = "slow"]
fn halves_that_have_forgotten_each_other_are_joined_by_a_seed() {
    let config = Config { down_memory: secs(60), ..Config::default() };
    let mut net = Net::new(1, 10, config);
    net.start(0, &[]);
    net.start(1, &[0]);
    (2..10).for_each(|host| net.start(host, &[0, 1]));
    net.run_for(secs(60));
    net.oracle.agreement().expect("all have joined");
    net.part(|host| host % 2);
    net.run_for(secs(200));
    net.heal();
    net.run_for(secs(120));
    if let Err(why) = net.oracle.agreement() {
        net.fail(&why);
    }
}

/// Goal: a host stays a member if only one other host can reach it, and also if only one other host cannot.
/// Method: first cut all paths of host 0 except those to host 1, and then cut only those to host 1.
#[test]
#[ignore = "very slow"]
fn one_friend_is_enough_and_one_accuser_is_not() {
    let mut net = Net::cluster(1, 10, Config::default());
    for other in 2..10 {
        net.cuts.extend([(0, other), (other, 0)]);
    }
    net.run_for(secs(300));
    assert_eq!(net.oracle.who_sees(0), 9, "{:?}", net.oracle.false_verdicts);
    net.heal();
    net.cuts.extend([(0, 1), (1, 0)]);
    net.run_for(secs(300));
    assert_eq!(net.oracle.false_verdicts, []);
}

/// Goal: a member that is cut off declares no other member down until it has probed all of them without success, because
/// until then it is their only accuser. After that, it behaves like any side of a partition.
/// Method: host 0 of 10 is isolated. The others declare it down, and readmit it after the network heals.
#[test]
#[ignore = "slow"]
fn member_that_is_cut_off_judges_nobody_until_it_has_asked_all() {
    for seed in seeds(5) {
        for (span, verdicts) in [(40, 9), (300, 18)] {
            let mut net = Net::cluster(seed, 10, Config::default());
            net.part(|host| usize::from(host == 0));
            net.run_for(secs(span));
            let by_it = |(subject, by): &&(usize, usize)| *subject != 0 && *by == 0;
            let of_it = net.oracle.false_verdicts.iter().filter(|(subject, _)| *subject == 0);
            assert_eq!(of_it.count(), 9, "{:?}", net.oracle.false_verdicts);
            let by_it = net.oracle.false_verdicts.iter().filter(by_it).count();
            assert_eq!(by_it + 9, verdicts, "after {span} s");
            net.heal();
            net.run_for(secs(60));
            net.oracle.agreement().expect("the host has rejoined");
        }
    }
}

/// Goal: the last survivor detects that all others have crashed at once, even though there is no second accuser.
/// Method: in clusters of 3, 5 and 10, all hosts but one crash and later restart. No running host may be declared down.
#[test]
fn the_last_one_finds_that_all_others_have_crashed() {
    for seed in seeds(3) {
        for (len, within) in [(3, 60), (5, 120), (10, 200)] {
            let mut net = Net::cluster(seed, len, Config::default());
            net.run_for(secs(10));
            (1..len).for_each(|host| net.crash(host));
            net.run_for(secs(within));
            if let Err(why) = net.oracle.agreement() {
                net.fail(&why);
            }
            let last = net.oracle.detections.iter().max().copied().unwrap_or_default();
            say!("{len} hosts, of which one is left: all others found after {last:.1?}");
            assert_eq!(net.oracle.detections.len(), len - 1);
            (1..len).for_each(|host| net.start(host, &[0]));
            net.run_for(secs(60));
            net.oracle.agreement().expect("the hosts have rejoined");
            assert_eq!(net.oracle.false_verdicts, []);
        }
    }
}

/// Goal: in a cluster of two, one accuser is enough for a verdict, because there is no other.
#[test]
fn member_of_two_judges_alone() {
    let mut net = Net::cluster(1, 2, Config::default());
    net.run_for(secs(10));
    net.crash(1);
    net.run_for(secs(20));
    assert_eq!(net.oracle.detections.len(), 1);
    net.start(1, &[0]);
    net.run_for(secs(5));
    net.oracle.agreement().expect("the host has rejoined");
}

/// Goal: all members promptly remove a member that leaves, and it stays removed until its next incarnation.
#[test]
fn leave_is_seen_by_all_and_nobody_is_accused() {
    let mut net = Net::cluster(1, 50, Config::default());
    net.loss = 100;
    net.run_for(secs(5));
    net.feed(7, Input::Leave);
    net.run_for(secs(6));
    assert_eq!(net.oracle.who_sees(7), 0);
    assert_eq!(net.oracle.detections.len(), 0, "a leave must not count as a crash");
    net.start(7, &[0]);
    net.run_for(secs(6));
    net.oracle.agreement().expect("its next incarnation is a member");
}

/// Goal: hosts that all start at the same moment with three seed nodes soon know each other.
#[test]
#[ignore = "slow"]
fn hundred_that_start_at_once_find_each_other() {
    let mut net = Net::new(1, 100, Config::default());
    (0..100).for_each(|host| net.start(host, &[0, 1, 2]));
    net.run_for(secs(30));
    if let Err(why) = net.oracle.agreement() {
        net.fail(&why);
    }
    assert_eq!(net.oracle.false_verdicts, []);
}

/// Goal: when a node restarts under the same name, all members learn of the new incarnation within a second or two, long
/// before any could suspect the old one.
#[test]
fn restart_supersedes_the_previous_incarnation_at_once() {
    let mut net = Net::cluster(1, 50, Config::default());
    net.run_for(secs(5));
    net.crash(9);
    net.run_for(Duration::from_millis(300));
    net.start(9, &[0]);
    net.run_for(secs(3));
    net.oracle.agreement().expect("all know the new incarnation");
    assert_eq!(net.oracle.detections.len(), 0, "no verdict should be needed");
    net.run_for(secs(60));
    assert_eq!(net.oracle.false_verdicts, []);
}

/// Goal: garbage and forgeries are counted and change nothing.
/// Method: send random bytes, and real datagrams with one bit flipped.
#[test]
fn garbage_is_counted_and_changes_nothing() {
    let mut net = Net::cluster(1, 10, Config::default());
    let mut random = Random::new(7);
    for _ in 0..2000 {
        net.run_for(Duration::from_millis(10));
        let bytes = match net.recorded.back() {
            Some(bytes) if random.chance(500) => {
                let mut bytes = bytes.clone();
                let at = random.index(bytes.len());
                if let Some(byte) = bytes.get_mut(at) {
                    *byte ^= 1 << random.index(8);
                }
                bytes
            }
            _ => (0..random.index(1600)).map(|_| random.number().to_le_bytes()[0]).collect(),
        };
        net.feed(random.index(10), Input::Received(bytes));
    }
    assert_eq!(net.sum(|metrics| metrics.bad), 2000);
    net.oracle.agreement().expect("nothing has changed");
    assert_eq!(net.oracle.accusations, 0);
}
