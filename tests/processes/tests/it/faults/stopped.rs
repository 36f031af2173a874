//! Pausing a process while another node sends to it does not affect a third node.

use std::time::{Duration, Instant};

use starlings_processes::faults::oracle;
use starlings_transport::LANE_BYTES_HARD;

use super::process::{DEADLINE, Process, STREAMS};

/// Long enough that no heartbeat times out during the test.
const HEARTBEAT_MS: u64 = 60_000;

/// Messages per stream. `TOO_MANY` is more than can be buffered for the paused node. `FEW` is for the streams that must
/// complete, such as those to the third node.
const TOO_MANY: u64 = 1_000_000;
const FEW: u64 = 3_000;

/// The lane counts as full once it has accepted nothing for this long.
const STANDS_STILL: Duration = Duration::from_secs(1);

/// Waits until the lane to the paused node is full, and returns the total number of messages accepted.
fn until_full(node: &mut Process) -> u64 {
    let deadline = Instant::now() + DEADLINE;
    let (mut accepted, mut since) = (node.progress(), Instant::now());
    while since.elapsed() < STANDS_STILL {
        let now = node.progress();
        if now != accepted {
            (accepted, since) = (now, Instant::now());
        }
        assert!(Instant::now() < deadline, "the lane never filled up: {accepted}");
    }
    accepted
}

/// Goal: a paused node costs its sender no more memory than one lane's limit, and delays no other traffic: all messages
/// and calls to a third node continue.
#[test]
#[ignore = "very slow"]
fn a_node_that_is_paused_costs_no_memory_and_holds_up_no_third_one() {
    let [mut a, mut b, mut c] = ["a@localhost", "b@localhost", "c@localhost"]
        .map(|name| Process::start(name, HEARTBEAT_MS));
    for other in [&mut b, &mut c] {
        let address = other.started.address.clone();
        a.meet(other, &address);
    }
    for (epoch, other) in [(0, &b), (1, &c)] {
        let warm = a.drive(epoch, &other.started, FEW);
        assert!(oracle::sender_violations(&a.send_log(&warm)).is_empty());
    }
    let (before, memory) = (a.progress(), a.memory());
    let to_b = a.drive(2, &b.started, TOO_MANY);
    while a.progress() < before + STREAMS * 10 {}
    b.signal("-STOP");
    let full = until_full(&mut a);
    assert!(full < before + STREAMS * TOO_MANY);
    for epoch in 3..6 {
        let to_c = a.drive(epoch, &c.started, FEW);
        let send_log = a.send_log(&to_c);
        assert!(send_log.streams.iter().all(|sent| sent.confirmed == FEW), "{send_log:?}");
        assert!(send_log.asks.iter().all(|asked| asked.answered > 0), "{send_log:?}");
        assert!(oracle::sender_violations(&send_log).is_empty(), "{send_log:?}");
    }
    let grown = a.memory().saturating_sub(memory);
    assert!(grown <= LANE_BYTES_HARD as u64, "memory grew by {grown} bytes");
    assert_eq!(a.nodes(), ["b@localhost", "c@localhost"], "the paused node must stay connected");
    b.kill();
    let lost = a.send_log(&to_b);
    assert!(lost.streams.iter().all(|sent| sent.failed.is_some()), "{lost:?}");
    assert_eq!(a.nodes(), ["c@localhost"]);
}
