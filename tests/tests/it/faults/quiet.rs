//! Waits that last as long as the nodes make progress. An operation that is still pending after progress stops is stuck.

use std::time::Duration;

use starlings_tests::faults::{Driven, Waited};

use super::process::{Asked, Process};

/// After this long without progress, the nodes are considered stalled. It exceeds the silent period, and the default
/// timeouts of spawns and calls.
const QUIET_AFTER: Duration = Duration::from_secs(10);

/// The interval between polls for progress.
const LOOKS_EVERY: Duration = Duration::from_millis(50);

/// The progress counters of some nodes at the last poll, and how long they have been unchanged.
struct Quiet {
    moves: Vec<u64>,
    waited: Waited,
}

impl Quiet {
    fn start() -> Self {
        Self { moves: Vec::new(), waited: Waited::start() }
    }

    /// Polls the nodes, which must be the same each time. Panics with their pending operations once they have stalled.
    fn look(&mut self, nodes: &mut [&mut Process]) {
        let (mut moves, mut open) = (Vec::new(), Vec::new());
        for node in nodes {
            let (count, what) = node.moves();
            moves.push(count);
            open.push((node.name.clone(), what));
        }
        if self.moves != moves {
            *self = Self { moves, waited: Waited::start() };
        }
        let is_quiet = self.waited.is_over(QUIET_AFTER);
        assert!(!is_quiet, "no progress, but these operations are pending: {open:#?}");
    }
}

/// Waits until all these nodes have finished their epochs, for as long as any of them makes progress.
pub(crate) fn until_driven<const N: usize>(
    mut nodes: [&mut Process; N],
    asked: [&Asked; N],
) -> [Driven; N] {
    let (mut driven, mut quiet) = ([const { None }; N], Quiet::start());
    loop {
        for ((node, asked), driven) in nodes.iter_mut().zip(asked).zip(&mut driven) {
            *driven = driven.take().or_else(|| node.driven_within(asked, LOOKS_EVERY));
        }
        if driven.iter().all(Option::is_some) {
            return driven.map(Option::unwrap);
        }
        quiet.look(&mut nodes);
    }
}

/// Waits until a node has sent at least `count` messages, for as long as it makes progress.
pub(crate) fn until_sent(node: &mut Process, count: u64) {
    let mut quiet = Quiet::start();
    while node.progress() < count {
        quiet.look(&mut [&mut *node]);
    }
}
