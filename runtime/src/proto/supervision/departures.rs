//! How the departure of a node counts: as one restart, however many children the node had.
//!
//! When a node is lost, its children end with `NoConnection`, one after another. When a node shuts down in
//! order, its children end with `Killed`, and at last the node is lost. The first of these signs counts as
//! a restart. While that restart counts, the restarts of children that began on the node before the sign do
//! not count again. The restarts of children that began there afterwards do count, so a connection that
//! comes and goes uses up the intensity.
//!
//! A restart that finds no node says nothing about the child. It is repeated after a pause, and does not count.
//! A node that is lost during a start does count: the child may be the cause.
//!
//! Source: ours; `docs/contributing/decisions.md`, D43.

use std::collections::BTreeMap;
use std::time::Duration;

use super::backoff::Backoff;
use crate::error::SpawnError;
use crate::identity::NodeId;
use crate::reason::ExitReason;

/// A possible effect of a node's departure: the end of a child on that node, or of a start.
#[derive(Debug)]
pub(super) struct Sign {
    pub(super) node: NodeId,
    pub(super) kind: SignKind,
    /// When the child or the start began, as a number of `Tracks::arrival`.
    pub(super) began: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SignKind {
    /// The child was killed, and not by its supervisor.
    Killed,
    /// The session was lost.
    Lost,
}

impl SignKind {
    pub(super) fn of_end(reason: &ExitReason) -> Option<Self> {
        match reason {
            ExitReason::Killed => Some(Self::Killed),
            ExitReason::NoConnection => Some(Self::Lost),
            ExitReason::Normal
            | ExitReason::Shutdown
            | ExitReason::NoProc
            | ExitReason::Panic(_)
            | ExitReason::Error(_)
            | ExitReason::Custom { .. } => None,
        }
    }
}

/// Pause after the first start that found no node. 100 ms: by then a session that was ending is gone.
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// Longest pause between such starts: so late does a child come to a node that is back. 2 s.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The pause before the next start, after this many pauses.
pub(super) fn pause(pauses: u32) -> Duration {
    Backoff::new(PAUSE_MIN, PAUSE_MAX).delay(pauses, 0.0)
}

/// Whether a start failed for want of a node that takes the child.
pub(super) fn lacks_node(error: &SpawnError) -> bool {
    matches!(error, SpawnError::ShuttingDown | SpawnError::NoPlace { .. })
}

/// The node whose loss made a start fail, if that is the reason.
pub(super) fn lost_with(error: SpawnError) -> Option<NodeId> {
    if let SpawnError::NoConnection(node) = error { Some(node) } else { None }
}

/// The latest departure of each node, as long as it counts: at most as many as there are counted restarts.
#[derive(Debug)]
pub(super) struct Departures {
    period: Duration,
    latest: BTreeMap<NodeId, Departure>,
}

#[derive(Debug)]
struct Departure {
    /// When it was counted.
    counted: Duration,
    /// Everything that began earlier has ended with the node.
    at: u64,
    /// Whether the session is known to be lost; before that the node was stopping.
    lost: bool,
}

impl Departures {
    pub(super) fn new(period: Duration) -> Self {
        Self { period, latest: BTreeMap::new() }
    }

    /// Whether a sign belongs to a departure that has been counted. `at` is a new number of
    /// `Tracks::arrival`.
    pub(super) fn explain(&mut self, now: Duration, sign: &Sign, at: u64) -> bool {
        let period = self.period;
        let known = self.latest.get_mut(&sign.node);
        let counts = |known: &&mut Departure| now.saturating_sub(known.counted) <= period;
        let Some(known) = known.filter(counts) else { return false };
        // A stopping node is lost at last, and with it the children that were started on it meanwhile.
        let goes_at_last = sign.kind == SignKind::Lost && !known.lost;
        let explained = goes_at_last || sign.began < known.at;
        if goes_at_last {
            (known.lost, known.at) = (true, at);
        }
        explained
    }

    /// Notes a sign that was counted as a restart: it may be the first one of a departure.
    pub(super) fn note(&mut self, now: Duration, sign: Sign, at: u64) {
        let lost = sign.kind == SignKind::Lost;
        let period = self.period;
        self.latest.retain(|_, known| now.saturating_sub(known.counted) <= period);
        self.latest.insert(sign.node, Departure { counted: now, at, lost });
    }
}
