//! Sessions between simulated nodes, with simultaneous dials, silence, cuts, partitions, crashes and restarts.
//!
//! Most sessions resume on new connections, and can tell the death of their peer. These nodes exchange frames, so
//! `transport/src/transport/tests/middleboxes.rs` simulates the replay of bytes and the tunnels of detours with the real driver.

use std::collections::BTreeSet;
use std::time::Duration;

use starlings_simulator::say;
use starlings_simulator::world::{Random, run_all, seeds};

use crate::proto::peers::Side;

mod deaths;
mod isolation;
mod net;
mod node;
mod oracle;

use net::Net;
use node::{Input, any_pulse};

/// The results of one run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Run {
    hash: Option<u64>,
    steps: u64,
    delivered: u64,
    ups: u64,
    idle_ends: u64,
    carried: u64,
    partitions: u64,
    resumptions: u64,
    stalls: u64,
    deaths: u64,
}

/// Goal: sessions satisfy the oracle under any faults, and at rest every pair of nodes has exactly one.
/// Method: every twentieth seed runs twice more. There are 2 to 7 nodes, which keep dialing each other.
/// On each node, four senders send short and long messages to five receivers, addressed by pid, name or reply slot. Some
/// nodes close sessions that are idle for 100 to 1,000 ms, and need them again later.
/// Nodes change their heartbeat settings, and their clocks differ and jump ahead.
/// Firewalls and restarting proxies break connections and refuse dials, as crashes do.
// promise: message.once
// promise: node.events
#[test]
#[ignore = "slow"]
fn sessions_keep_their_promises_under_faults_and_recover() {
    let seeds = seeds(1000);
    let runs = run_all(&seeds, |seed| run(seed, false));
    let again: Vec<_> = seeds.iter().copied().step_by(20).collect();
    let both = [(); 2].map(|()| run_all(&again, |seed| run(seed, true)));
    for (seed, (first, second)) in again.iter().zip(both[0].iter().zip(&both[1])) {
        assert_eq!(first, second, "seed {seed} is not deterministic");
    }
    let sum = |of: fn(&Run) -> u64| runs.iter().map(of).sum::<u64>();
    assert!(sum(|run| run.delivered) > 0 && sum(|run| run.ups) > 0);
    assert!(sum(|run| run.idle_ends) > 0 && sum(|run| run.carried) > 0);
    assert!(sum(|run| run.partitions) > 0 && sum(|run| run.stalls) > 0);
    assert!(sum(|run| run.resumptions) > 0 && sum(|run| run.deaths) > 0);
    say!("session: {} seeds, {} steps, 0 violations", runs.len(), sum(|run| run.steps));
    say!(
        "         {} sessions made, {} envelopes delivered, {} partitions",
        sum(|run| run.ups),
        sum(|run| run.delivered),
        sum(|run| run.partitions)
    );
    say!(
        "         {} ends of one side for want of use, {} envelopes sent while they were agreed on",
        sum(|run| run.idle_ends),
        sum(|run| run.carried)
    );
    say!(
        "         {} resumptions of one side, {} stalled lanes, {} deaths found",
        sum(|run| run.resumptions),
        sum(|run| run.stalls),
        sum(|run| run.deaths)
    );
}

// promise: message.once
// promise: node.events
#[test]
fn sessions_keep_their_promises_with_three_seeds() {
    let runs = [0, 1, 2].map(|seed| run(seed, false));
    assert!(runs.iter().any(|run| run.delivered > 0), "choose a seed that delivers envelopes");
}

/// Goal: two nodes that dial each other at the same moment get exactly one session without retrying, whatever the
/// latencies.
/// Method: each seed has different latencies. Neither node dials again.
#[test]
fn dials_that_cross_make_one_session() {
    let mut made_by_the_greater = 0;
    let seeds = seeds(200);
    for seed in &seeds {
        let mut net = Net::new(*seed, 2);
        (0..2).for_each(|node| net.feed(node, Input::Need(true)));
        net.feed(0, Input::Connect(Net::name(1)));
        net.feed(1, Input::Connect(Net::name(0)));
        net.run_for(Duration::from_secs(4));
        all_are_connected_once(&net);
        assert_eq!(net.oracle.ups, 2, "seed {seed}");
        let greater = net.nodes[1].as_ref().unwrap();
        made_by_the_greater += usize::from(greater.sessions()[0].1.side == Side::Dialled);
    }
    assert!(made_by_the_greater * 2 > seeds.len(), "the greater name wins most races");
}

/// Returns a random subset of the nodes that is neither empty nor complete.
fn any_side(random: &mut Random, len: usize) -> BTreeSet<usize> {
    let (first, size) = (random.index(len), 1 + random.index(len - 1));
    (first..first + size).map(|node| node % len).collect()
}

fn run(seed: u64, is_traced: bool) -> Run {
    let mut faults = Faults::new(seed);
    let len = 2 + faults.random.index(6);
    let mut net = Net::new(seed, len);
    net.loss_permille = faults.loss;
    if is_traced {
        net = net.traced();
    }
    for _ in 0..250 {
        let pause = faults.random.between(Duration::ZERO, Duration::from_millis(300));
        net.run_for(pause);
        faults.inject(&mut net);
        connect_all(&mut net, &mut faults.random);
        if faults.random.chance(faults.talk) {
            net.feed(faults.random.index(len), Input::Say);
        }
    }
    (0..len).for_each(|node| net.restart(node));
    (0..len).for_each(|node| net.feed(node, Input::Need(true)));
    net.heal();
    net.loss_permille = 0;
    for _ in 0..80 {
        net.run_for(Duration::from_millis(500));
        connect_all(&mut net, &mut faults.random);
        (0..len).for_each(|node| net.feed(node, Input::Say));
    }
    all_are_connected_once(&net);
    // A frame that is lost from a stream is detected only at the lane's next frame, and there may be none.
    if faults.loss == 0 {
        (0..len).for_each(|node| net.feed(node, Input::Write));
        net.run_for(Duration::from_secs(10));
        if let Err(why) = net.oracle.settled() {
            net.fail(&why);
        }
    }
    Run {
        hash: net.trace_hash(),
        steps: net.steps,
        delivered: net.oracle.delivered,
        ups: net.oracle.ups,
        idle_ends: net.oracle.idle_ends,
        carried: net.oracle.carried,
        partitions: net.partitions,
        resumptions: net.resumptions,
        stalls: net.stalls,
        deaths: net.oracle.deaths,
    }
}

/// Makes nodes request sessions with each other, in a random order.
fn connect_all(net: &mut Net, random: &mut Random) {
    let len = net.nodes.len();
    let (first, step) = (random.index(len), random.index(len));
    for node in 0..len {
        for other in 0..len {
            let (from, to) = ((first + node) % len, (first + other + step) % len);
            if from != to && random.chance(500) {
                net.feed(from, Input::Connect(Net::name(to)));
            }
        }
    }
}

fn all_are_connected_once(net: &Net) {
    for node in net.nodes.iter().flatten() {
        let sessions = node.sessions();
        if sessions.len() != net.nodes.len() - 1 {
            net.fail(&format!("{:?} is connected to {sessions:?} only", node.me()));
        }
        for (peer, key) in sessions {
            let other = net.nodes.iter().flatten().find(|other| *other.me() == peer);
            let Some(other) = other else {
                net.fail(&format!("{:?} is connected to {peer:?}, which is gone", node.me()));
            };
            let mut theirs = other.sessions().into_iter();
            let same = theirs.any(|(back, theirs)| {
                let crossed = (key.side == Side::Dialled) != (theirs.side == Side::Dialled);
                back == *node.me() && theirs.id == key.id && crossed
            });
            if !same {
                net.fail(&format!("{:?} and {peer:?} have different sessions", node.me()));
            }
        }
    }
}

/// The faults of a run, and their rates. Each kind is absent from half of the runs.
struct Faults {
    random: Random,
    crash: u32,
    restart: u32,
    hold: u32,
    heal: u32,
    cut: u32,
    stall: u32,
    interrupt: u32,
    part: u32,
    disconnect: u32,
    stop: u32,
    loss: u32,
    need: u32,
    beat: u32,
    leap: u32,
    /// How often a node sends messages.
    talk: u32,
}

impl Faults {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0x5e55_1045);
        let mut rate = |most: u64| match random.chance(500) {
            true => u32::try_from(random.below(most)).unwrap_or(0),
            false => 0,
        };
        Self {
            crash: rate(80),
            restart: 200,
            hold: rate(80),
            heal: 50,
            cut: rate(150),
            stall: rate(150),
            interrupt: rate(60),
            part: rate(20),
            disconnect: rate(100),
            stop: rate(30),
            loss: rate(10),
            need: rate(100),
            beat: rate(100),
            leap: rate(30),
            talk: 1000 - rate(900),
            random,
        }
    }

    fn inject(&mut self, net: &mut Net) {
        let len = net.nodes.len();
        let node = self.random.index(len);
        let other = (node + 1 + self.random.index(len - 1)) % len;
        if self.random.chance(self.crash) {
            net.crash(node);
        }
        if self.random.chance(self.restart) {
            (0..len).for_each(|node| net.restart(node));
        }
        if self.random.chance(self.hold) {
            net.hold(node, other);
            if self.random.chance(500) {
                net.hold(other, node);
            }
        }
        if self.random.chance(self.heal) {
            net.heal();
        }
        if self.random.chance(self.cut) {
            net.cut_any();
        }
        if self.random.chance(self.stall) {
            net.stall_any();
        }
        if self.random.chance(self.interrupt) {
            let lasts = self.random.between(Duration::ZERO, Duration::from_secs(1));
            net.interrupt(node, lasts);
        }
        if self.random.chance(self.part) {
            let side = any_side(&mut self.random, len);
            net.part(&side);
            // The partition may or may not outlast the silent period.
            let lasts = self.random.between(Duration::ZERO, Duration::from_secs(12));
            net.run_for(lasts);
        }
        if self.random.chance(self.need) {
            let needs = self.random.chance(500);
            net.feed(node, Input::Need(needs));
        }
        if self.random.chance(self.beat) {
            let pulse = any_pulse(&mut self.random);
            net.feed(node, Input::Beat(pulse));
        }
        if self.random.chance(self.leap) {
            let by = self.random.between(Duration::ZERO, Duration::from_secs(10));
            net.leap(node, by);
        }
        if self.random.chance(self.disconnect) {
            net.feed(node, Input::Disconnect(Net::name(other)));
        }
        if self.random.chance(self.stop) {
            // A stopping node exits shortly afterwards, and admits no peer until then.
            net.feed(node, Input::Stop);
            net.run_for(Duration::from_millis(300));
            net.crash(node);
        }
    }
}
