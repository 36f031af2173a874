//! What a node learns about its writes after its session has expired.

use std::time::Duration;

use super::cases::case;
use super::cluster::{Cluster, secs};
use crate::proto::tests::machine::{Command, Disk, Event};

/// Makes a node send a write, and isolates the node until its client session has expired. Returns the write's number.
fn write_into_an_outage(cluster: &mut Cluster, node: usize, leader: usize) -> u64 {
    let number = cluster.number();
    // The leader reads the request only when the connection is already broken.
    cluster.world.command(leader, Command::Pause(Duration::from_millis(400)));
    cluster.world.command(node, Command::Transfer(number, 0, 0));
    cluster.world.run_for(Duration::from_millis(300));
    cluster.world.partition(&[node]);
    cluster.world.run_for(secs(20));
    // Write enough to compact the log, so that the node gets a snapshot and never sees its session while it is open.
    for _ in 0..20 {
        cluster.write(leader);
    }
    cluster.world.heal();
    cluster.world.run_for(secs(10));
    number
}

/// Sequence: the node never sees its first session open, so its second session has the same token.
#[test]
fn a_committed_write_is_reported_after_two_long_outages() {
    case("a_committed_write_is_reported", Disk::None, false, |cluster| {
        cluster.expect("the group is complete", secs(30), Cluster::is_whole);
        cluster.world.run_for(secs(2));
        let leader = cluster.leader().unwrap();
        let node = (leader + 1) % 3;
        write_into_an_outage(cluster, node, leader);
        cluster.write(node);
        let number = write_into_an_outage(cluster, node, leader);
        assert!(cluster.has_said(|it| matches!(it, Event::Committed(of, ..) if *of == number)));
    });
}
