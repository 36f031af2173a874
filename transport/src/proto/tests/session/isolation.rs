//! Sessions must survive faults that affect only other sessions, and changes to their own heartbeat settings.

use std::collections::BTreeSet;
use std::time::Duration;

use starlings_runtime::NodeId;
use starlings_simulator::world::{Random, seeds};

use super::net::Net;
use super::node::{Input, Node, any_pulse};
use super::{all_are_connected_once, any_side, connect_all};
use crate::proto::peers::SessionKey;

/// Goal: a partition times out all sessions across it at both ends, and none within a side. After it heals, every pair
/// has a session again.
/// Method: 3 to 7 nodes that keep dialing, and sides of any size.
#[test]
fn partition_ends_the_sessions_across_it_and_no_others() {
    for seed in seeds(100) {
        let (mut net, mut random) = connected(seed);
        let len = net.nodes.len();
        let within = |net: &Net, side: &BTreeSet<usize>| {
            let is_inside = |node: &NodeId| side.iter().any(|inside| Net::name(*inside) == *node);
            let mut all = sessions(net);
            all.retain(|(node, peer, _)| {
                let is_within = is_inside(node) == is_inside(peer);
                if !is_within && net.partitions > 0 {
                    net.fail(&format!("seed {seed}: {node} is connected to {peer} still"));
                }
                is_within
            });
            all
        };
        let side = any_side(&mut random, len);
        let before = within(&net, &side);
        net.part(&side);
        for _ in 0..20 {
            net.run_for(Duration::from_millis(500));
            connect_all(&mut net, &mut random);
            (0..len).for_each(|node| net.feed(node, Input::Say));
        }
        assert_eq!(within(&net, &side), before, "seed {seed}: sessions within a side must survive");
        net.heal();
        for _ in 0..40 {
            net.run_for(Duration::from_millis(500));
            connect_all(&mut net, &mut random);
        }
        all_are_connected_once(&net);
    }
}

/// Goal: changing the heartbeat settings closes no session.
/// Method: nodes change their settings repeatedly, even while the previous change is still in flight.
#[test]
fn sessions_outlive_changes_of_their_times() {
    for seed in seeds(100) {
        let (mut net, mut random) = connected(seed);
        let before = sessions(&net);
        for _ in 0..100 {
            net.run_for(random.between(Duration::ZERO, Duration::from_millis(500)));
            let (node, pulse) = (random.index(net.nodes.len()), any_pulse(&mut random));
            net.feed(node, Input::Beat(pulse));
        }
        net.run_for(Duration::from_secs(10));
        assert_eq!(sessions(&net), before, "seed {seed}");
    }
}

/// Goal: a clock jump closes at most the sessions of its own node, and those are reopened.
/// Method: one clock jumps ahead by up to an hour.
#[test]
#[ignore = "very slow"]
fn clock_that_jumps_ends_no_sessions_but_its_own() {
    let mut ended = 0;
    for seed in seeds(1600) {
        let (mut net, mut random) = connected(seed);
        let jumps = random.index(net.nodes.len());
        let of_others = |net: &Net| {
            let all = sessions(net).into_iter();
            let others = all.filter(|(node, peer, _)| ![node, peer].contains(&&Net::name(jumps)));
            others.collect::<Vec<_>>()
        };
        let (before, ups) = (of_others(&net), net.oracle.ups);
        let most = [Duration::from_millis(100), Duration::from_secs(3600)][random.index(2)];
        net.leap(jumps, random.between(Duration::ZERO, most));
        for _ in 0..40 {
            net.run_for(Duration::from_millis(500));
            connect_all(&mut net, &mut random);
        }
        all_are_connected_once(&net);
        assert_eq!(of_others(&net), before, "seed {seed}");
        ended += u64::from(net.oracle.ups > ups);
    }
    assert!(ended > 0, "a jump that is long enough looks like silence");
}

/// Returns a full mesh of 3 to 7 nodes that all need their sessions.
pub(super) fn connected(seed: u64) -> (Net, Random) {
    let mut random = Random::new(seed ^ 0x9a27);
    let len = 3 + random.index(5);
    let mut net = Net::new(seed, len);
    (0..len).for_each(|node| net.feed(node, Input::Need(true)));
    for _ in 0..40 {
        net.run_for(Duration::from_millis(500));
        connect_all(&mut net, &mut random);
    }
    all_are_connected_once(&net);
    (net, random)
}

/// Lists each session once for each end, as the node, its peer and the session's key.
pub(super) fn sessions(net: &Net) -> Vec<(NodeId, NodeId, SessionKey)> {
    let nodes = net.nodes.iter().flatten();
    let of = |node: &Node| {
        let me = node.me().node.clone();
        let sessions = node.sessions().into_iter();
        sessions.map(|(peer, key)| (me.clone(), peer.node, key)).collect::<Vec<_>>()
    };
    nodes.flat_map(of).collect()
}
