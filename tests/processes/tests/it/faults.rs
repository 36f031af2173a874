//! Nodes in separate processes that are killed, paused, disconnected and partitioned. The oracle in
//! `starlings_processes::faults` checks everything that they sent and received.
//!
//! - `STARLINGS_FAULTS_MESSAGES` sets the total number of messages, for the tests that support long runs.
//! - `STARLINGS_FAULTS_PEER` is the path of another build's `fault-node`, which runs the nodes named `b`.
//! - `STARLINGS_FAULTS_TRACED` turns on message tracing on all nodes.

#![expect(
    clippy::disallowed_methods,
    reason = "what waits for processes has deadlines of real time"
)]

mod jobs;
mod namespaces;
mod pair;
mod process;
mod relay;
mod shutdown;
mod signals;
mod stall_detector;
mod stopped;
mod strangers;

use std::time::Duration;

use pair::Pair;
use relay::{Direction, Fault};

/// The number of messages per stream and epoch in a normal run.
const MESSAGES: u64 = 5_000;

/// The number of epochs in a normal run.
const EPOCHS: u32 = 12;

/// A fault strikes within this many bytes times the number of messages per stream, which is before the epoch ends.
const BYTES: u64 = 2_500;

/// The number of messages per stream and epoch in a long run.
const MESSAGES_LONG: u64 = 20_000;

/// The total number of messages to send, if this is a long run.
fn long_run() -> Option<u64> {
    std::env::var("STARLINGS_FAULTS_MESSAGES").ok().map(|messages| messages.parse().unwrap())
}

/// The number of messages per stream and epoch: `usual`, except in a long run.
fn messages(usual: u64) -> u64 {
    long_run().map_or(usual, |_| MESSAGES_LONG)
}

/// Whether to run another epoch. A normal run has `usual` epochs, and a long run continues until it has sent enough.
fn goes_on(epochs: u32, usual: u32, sent: u64) -> bool {
    long_run().map_or(epochs < usual, |most| sent < most)
}

/// Goal: whatever the network does to two nodes that send to each other, no message is duplicated, reordered or delivered
/// after a gap, and every monitor fires once.
/// Method: a relay resets, truncates, silences and delays connections at byte offsets derived from a seed. The nodes
/// reconnect after each fault that ends the session. The last epoch has no fault.
#[test]
#[ignore = "very slow"]
fn a_network_that_cuts_truncates_delays_and_goes_silent_loses_order_of_nothing() {
    drive_through_faults(Pair::over_relay);
}

#[test]
fn sessions_that_are_not_resumed_keep_their_order_on_the_same_network() {
    drive_through_faults(Pair::without_resuming);
}

fn drive_through_faults(start: fn(u64, u64) -> Pair) {
    let messages = messages(MESSAGES);
    let seed = std::env::var("STARLINGS_FAULTS_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut pair = start(200, seed);
    let mut random = Random(seed);
    let (mut epoch, mut strikes) = (0, 0);
    while goes_on(epoch, EPOCHS, pair.sent()) {
        let bytes = random.below(messages * BYTES);
        let fault = match epoch % 6 {
            0 | 3 => Fault::Reset(bytes),
            1 => Fault::Truncate(bytes),
            2 => Fault::Silence(Direction::FromDialler, bytes),
            4 => Fault::Silence(Direction::FromListener, bytes),
            _ => Fault::Delay(Duration::from_millis(2)),
        };
        pair.relay.set(fault);
        pair.drive_both(messages);
        strikes += u32::from(pair.relay.has_triggered());
        epoch += 1;
    }
    let downs = pair.a.log().watcher.nodes_down;
    assert!(strikes > epoch / 3, "{strikes} faults in {epoch} epochs, and {downs:?}");
    pair.relay.set(Fault::None);
    pair.connect_and_drive_both(messages);
    let sent = pair.sent();
    let received = pair.judge();
    eprintln!(
        "{sent} messages were sent and {received} came in {epoch} epochs with {strikes} faults"
    );
}

/// A seeded random number generator.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 24) % bound
    }
}
