//! Sessions must outlast broken connections, and tell a killed peer from faults of the network that look like one.

use std::time::Duration;

use starlings_simulator::world::{Random, seeds};

use super::connect_all;
use super::isolation::{connected, sessions};
use super::net::Net;
use super::node::Input;
use crate::proto::session::Ending;
use crate::wire::Pulse;

/// Returns a full mesh whose silent period leaves time for a resumption on the slowest network.
fn patient_mesh(seed: u64) -> (Net, Random) {
    let (mut net, random) = connected(seed);
    for node in 0..net.nodes.len() {
        net.feed(node, Input::Beat(Pulse { heartbeat_ms: 1000, silent_ms: 5000 }));
    }
    net.run_for(Duration::from_secs(5));
    (net, random)
}

/// Goal: a session that can be resumed loses no envelope when its connections are reset.
// promise: session.resume
#[test]
fn resets_end_no_session_that_can_be_resumed() {
    let mut resumptions = 0;
    for seed in seeds(20) {
        let (mut net, mut random) = patient_mesh(seed);
        let resumable = |net: &Net| {
            let mut all = sessions(net);
            all.retain(|(node, peer, _)| net.node(node).can_resume(peer));
            all
        };
        let before = resumable(&net);
        for _ in 0..10 {
            (0..net.nodes.len()).for_each(|node| net.feed(node, Input::Say));
            net.cut_all(random.index(net.nodes.len()), Ending::Failed, Duration::ZERO);
            net.run_for(Duration::from_secs(3));
        }
        assert_eq!(resumable(&net), before, "seed {seed}");

        (0..net.nodes.len()).for_each(|node| net.feed(node, Input::Write));
        net.run_for(Duration::from_secs(1));
        if let Err(why) = net.oracle.settled() {
            net.fail(&why);
        }
        resumptions += net.resumptions;
    }
    assert!(resumptions > 0);
}

/// Goal: every peer that can tell a death does so, and no other peer.
#[test]
fn a_kill_is_a_death_for_each_peer_with_direct_connections() {
    let mut deaths = 0;
    for seed in seeds(400) {
        let (mut net, mut random) = patient_mesh(seed);
        let killed = random.index(net.nodes.len());
        let victim = net.node(&Net::name(killed));
        let witnesses = net.nodes.iter().flatten().filter(|node| {
            let is_direct = !node.is_behind_proxy && !victim.is_behind_proxy;
            is_direct && !node.is_patient() && node.has_sockets_of(&victim.me().node)
        });
        let expected = witnesses.count() as u64;

        net.crash_with(killed, |_| Ending::Closed);
        net.run_for(Duration::from_secs(1));
        assert_eq!(net.oracle.deaths, expected, "seed {seed}");
        deaths += expected;
    }
    assert!(deaths > 0);
}

/// Goal: outages that end sessions with refused dials show no death. The oracle checks each verdict.
#[test]
fn neither_a_firewall_nor_a_restarting_proxy_looks_like_a_death() {
    for seed in seeds(20) {
        let (mut net, mut random) = patient_mesh(seed);
        let ups = net.oracle.ups;
        for node in 0..net.nodes.len() {
            net.interrupt(node, Duration::from_secs(4));
            for _ in 0..16 {
                net.run_for(Duration::from_millis(500));
                connect_all(&mut net, &mut random);
            }
        }
        assert!(net.oracle.ups > ups && net.oracle.deaths == 0, "seed {seed}");
    }
}
