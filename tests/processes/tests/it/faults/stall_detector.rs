//! Waits that last as long as the nodes make progress. An operation that is still pending after progress stops is stuck.

use std::time::Duration;

use starlings_processes::faults::{SendLog, WaitTimer};

use super::process::{PendingCommand, Process};

/// After this long without progress, the nodes are considered stalled. It exceeds the silent period, and the default
/// timeouts of spawns and calls.
const STALLED_AFTER: Duration = Duration::from_secs(10);

/// The interval between polls for progress.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The progress counters of some nodes at the last poll, and how long they have been unchanged.
struct StallDetector {
    progress: Vec<u64>,
    timer: WaitTimer,
}

impl StallDetector {
    fn start() -> Self {
        Self { progress: Vec::new(), timer: WaitTimer::start() }
    }

    /// Polls the nodes, which must be the same each time. Panics with their pending operations once they have stalled.
    fn poll(&mut self, nodes: &mut [&mut Process]) {
        let (mut progress, mut open) = (Vec::new(), Vec::new());
        for node in nodes {
            let (count, what) = node.snapshot();
            progress.push(count);
            open.push((node.name.clone(), what));
        }
        if self.progress != progress {
            *self = Self { progress, timer: WaitTimer::start() };
        }
        let is_stalled = self.timer.is_over(STALLED_AFTER);
        assert!(!is_stalled, "no progress, but these operations are pending: {open:#?}");
    }
}

/// Waits until all these nodes have finished their epochs, for as long as any of them makes progress.
pub(crate) fn until_send_logs<const N: usize>(
    mut nodes: [&mut Process; N],
    asked: [&PendingCommand; N],
) -> [SendLog; N] {
    let (mut send_logs, mut detector) = ([const { None }; N], StallDetector::start());
    loop {
        for ((node, asked), send_log) in nodes.iter_mut().zip(asked).zip(&mut send_logs) {
            *send_log = send_log.take().or_else(|| node.send_log_within(asked, POLL_INTERVAL));
        }
        if send_logs.iter().all(Option::is_some) {
            return send_logs.map(Option::unwrap);
        }
        detector.poll(&mut nodes);
    }
}

/// Waits until a node has sent at least `count` messages, for as long as it makes progress.
pub(crate) fn until_sent(node: &mut Process, count: u64) {
    let mut detector = StallDetector::start();
    while node.progress() < count {
        detector.poll(&mut [&mut *node]);
    }
}
