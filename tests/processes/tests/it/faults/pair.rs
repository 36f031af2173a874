//! Two nodes that send to each other epoch by epoch, and the logs of what they sent.

use std::time::Duration;

use starlings_processes::faults::oracle::{self, Sending};
use starlings_processes::faults::{SendLog, WaitTimer};

use super::process::{PendingCommand, Process};
use super::relay::Relay;
use super::stall_detector::until_send_logs;

/// How long a completed operation may take to appear in the logs.
const SETTLES: Duration = Duration::from_secs(10);

/// Two nodes, and a relay through which `a` dials `b`.
pub(crate) struct Pair {
    pub(crate) a: Process,
    pub(crate) b: Process,
    pub(crate) relay: Relay,
    pub(crate) epochs: Epochs,
}

/// The send logs between two node incarnations.
#[derive(Default)]
pub(crate) struct Epochs {
    pub(crate) count: u32,
    pub(crate) from_a: Vec<SendLog>,
    pub(crate) from_b: Vec<SendLog>,
}

impl Pair {
    /// Two nodes with this heartbeat, in ms, and a relay with this seed.
    pub(crate) fn over_relay(heartbeat_ms: u64, seed: u64) -> Self {
        Self::launched_by(&[], heartbeat_ms, seed)
    }

    /// Like [`Pair::over_relay`], but the end of a connection ends the session.
    pub(crate) fn without_resuming(heartbeat_ms: u64, seed: u64) -> Self {
        Self::launched_by(&["env", "STARLINGS_FAULTS_UNRESUMED=1"], heartbeat_ms, seed)
    }

    fn launched_by(prefix_of_a: &[&str], heartbeat_ms: u64, seed: u64) -> Self {
        let (a, b) = (
            Process::start_at("a@localhost", heartbeat_ms, "127.0.0.1:0", prefix_of_a),
            Process::start("b@localhost", heartbeat_ms),
        );
        let relay = Relay::to(&b.started.address, seed);
        Self { a, b, relay, epochs: Epochs::default() }
    }

    /// Connects if necessary, and has each node send `messages` messages per stream to the other. Returns when both
    /// directions have completed or lost the session.
    pub(crate) fn drive_both(&mut self, messages: u64) {
        self.a.meet(&mut self.b, &self.relay.address);
        self.epochs.drive_both((&mut self.a, &mut self.b), messages);
    }

    /// Like [`Pair::drive_both`], but asserts that no stream fails.
    pub(crate) fn connect_and_drive_both(&mut self, messages: u64) {
        self.drive_both(messages);
        let downs = [self.a.log(), self.b.log()].map(|log| log.watcher.nodes_down);
        for send_logs in [&self.epochs.from_a, &self.epochs.from_b] {
            let last = send_logs.last().unwrap();
            let is_whole = last.streams.iter().all(|sent| sent.failed.is_none());
            assert!(is_whole, "{last:?}, after {downs:?}");
        }
    }

    /// How many messages were accepted for sending.
    pub(crate) fn sent(&self) -> u64 {
        self.epochs.sent()
    }

    /// Closes the session, runs the oracle, and returns how many messages arrived.
    pub(crate) fn judge(mut self) -> u64 {
        self.a.disconnect("b@localhost");
        self.epochs.judge((&mut self.a, &mut self.b))
    }
}

impl Epochs {
    /// How many messages were accepted for sending.
    pub(crate) fn sent(&self) -> u64 {
        let send_logs = self.from_a.iter().chain(&self.from_b);
        send_logs.flat_map(|send_log| &send_log.streams).map(|sent| sent.accepted).sum()
    }

    /// Begins an epoch in which each node sends to the other.
    pub(crate) fn begin(
        &mut self,
        a: &mut Process,
        b: &mut Process,
        messages: u64,
    ) -> [PendingCommand; 2] {
        self.count += 1;
        let (to_a, to_b) = (a.started.clone(), b.started.clone());
        [a.drive(self.count, &to_b, messages), b.drive(self.count, &to_a, messages)]
    }

    /// Waits until the epoch has ended on both sides, and fails on any violation that no later event can undo.
    pub(crate) fn end(
        &mut self,
        a: &mut Process,
        b: &mut Process,
        [from_a, from_b]: &[PendingCommand; 2],
    ) {
        let [from_a, from_b] = until_send_logs([&mut *a, &mut *b], [from_a, from_b]);
        for (node, send_log) in [(a, &from_a), (b, &from_b)] {
            let (violations, seen) =
                (oracle::sender_violations(send_log), oracle::violations(&node.log()));
            let (name, epoch) = (&node.name, self.count);
            assert!(
                violations.is_empty() && seen.is_empty(),
                "{name}, {epoch}: {violations:#?} {seen:#?}"
            );
        }
        self.from_a.push(from_a);
        self.from_b.push(from_b);
    }

    pub(crate) fn drive_both(&mut self, (a, b): (&mut Process, &mut Process), messages: u64) {
        let asked = self.begin(a, b, messages);
        self.end(a, b, &asked);
    }

    /// Runs the oracle on both directions after all sessions have ended, and returns how many messages arrived.
    pub(crate) fn judge(&self, (a, b): (&mut Process, &mut Process)) -> u64 {
        let mut received = 0;
        settled(|| {
            let (of_a, of_b) = (a.log_at_end(), b.log_at_end());
            received = oracle::received(&of_a) + oracle::received(&of_b);
            let to_a = Sending { send_logs: &self.from_b, received: &of_a, sender: Some(&of_b) };
            let to_b = Sending { send_logs: &self.from_a, received: &of_b, sender: Some(&of_a) };
            [oracle::complaints(to_a), oracle::complaints(to_b)].concat()
        });
        received
    }
}

/// Repeats `judge` until it has no complaints, since missing events may still be on their way to the logs.
pub(crate) fn settled(mut judge: impl FnMut() -> Vec<String>) {
    let mut timer = WaitTimer::start();
    loop {
        let complaints = judge();
        if complaints.is_empty() {
            return;
        }
        assert!(!timer.is_over(SETTLES), "{complaints:#?}");
    }
}
