//! Two nodes that send to each other epoch by epoch, and the logs of what they sent.

use std::time::Duration;

use starlings_tests::faults::oracle::{self, Sending};
use starlings_tests::faults::{Driven, Waited};

use super::process::{Asked, Process};
use super::quiet::until_driven;
use super::relay::Relay;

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
    pub(crate) from_a: Vec<Driven>,
    pub(crate) from_b: Vec<Driven>,
}

impl Pair {
    /// Two nodes with this heartbeat, in ms, and a relay with this seed.
    pub(crate) fn over_relay(heartbeat_ms: u64, seed: u64) -> Self {
        let (a, b) = (
            Process::start("a@localhost", heartbeat_ms),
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
        for driven in [&self.epochs.from_a, &self.epochs.from_b] {
            let last = driven.last().unwrap();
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
        let driven = self.from_a.iter().chain(&self.from_b);
        driven.flat_map(|driven| &driven.streams).map(|sent| sent.accepted).sum()
    }

    /// Begins an epoch in which each node sends to the other.
    pub(crate) fn begin(&mut self, a: &mut Process, b: &mut Process, messages: u64) -> [Asked; 2] {
        self.count += 1;
        let (to_a, to_b) = (a.started.clone(), b.started.clone());
        [a.drive(self.count, &to_b, messages), b.drive(self.count, &to_a, messages)]
    }

    /// Waits until the epoch has ended on both sides, and fails on any violation that no later event can undo.
    pub(crate) fn end(&mut self, a: &mut Process, b: &mut Process, [from_a, from_b]: &[Asked; 2]) {
        let [from_a, from_b] = until_driven([&mut *a, &mut *b], [from_a, from_b]);
        for (node, driven) in [(a, &from_a), (b, &from_b)] {
            let (broken, seen) = (oracle::broken(driven), oracle::violations(&node.log()));
            let (name, epoch) = (&node.name, self.count);
            assert!(broken.is_empty() && seen.is_empty(), "{name}, {epoch}: {broken:#?} {seen:#?}");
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
        let mut came = 0;
        settled(|| {
            let (of_a, of_b) = (a.log_at_end(), b.log_at_end());
            came = oracle::came(&of_a) + oracle::came(&of_b);
            let to_a = Sending { driven: &self.from_b, received: &of_a, sender: Some(&of_b) };
            let to_b = Sending { driven: &self.from_a, received: &of_b, sender: Some(&of_a) };
            [oracle::complaints(to_a), oracle::complaints(to_b)].concat()
        });
        came
    }
}

/// Repeats `judge` until it has no complaints, since missing events may still be on their way to the logs.
pub(crate) fn settled(mut judge: impl FnMut() -> Vec<String>) {
    let mut waited = Waited::start();
    loop {
        let complaints = judge();
        if complaints.is_empty() {
            return;
        }
        assert!(!waited.is_over(SETTLES), "{complaints:#?}");
    }
}
