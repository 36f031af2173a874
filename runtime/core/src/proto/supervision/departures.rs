//! Counts the departure of a node as one restart, however many children ran on that node.
//!
//! When a node is lost, its children exit with `NoConnection`, one after another. When a node shuts down gracefully,
//! its children exit with `Killed`, and then the session is lost. The first such exit counts as a restart. For the
//! period of the restart intensity, the restarts of other children that were started on the node before that exit are
//! not counted. Children that were started there afterwards do count, so a flapping connection eventually exceeds the
//! intensity.
//!
//! A restart that finds no available node is not the child's fault, so it is retried after a delay and is not counted.
//! The loss of a node during a start is counted, because the child may have caused it.
//!
//! This is our own design: see D43 in `docs/contributing/decisions.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::backoff::Backoff;
use crate::error::SpawnError;
use crate::identity::NodeId;
use crate::reason::ExitReason;

/// An event that a node's departure may have caused: the exit of a child on that node, or a failed start there.
#[derive(Debug)]
pub(super) struct Evidence {
    pub(super) node: NodeId,
    pub(super) kind: EvidenceKind,
    /// The sequence number (`Tracks::next_sequence`) at which the child's start began.
    pub(super) start_sequence: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EvidenceKind {
    /// The child was killed by something other than its supervisor.
    Killed,
    /// The session was lost.
    Lost,
}

impl EvidenceKind {
    pub(super) fn from_exit_reason(reason: &ExitReason) -> Option<Self> {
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

/// The delay after the first start that found no node. It is long enough for a closing session to be gone.
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// The longest delay between starts that find no node. It bounds how long a child takes to start on a node that has
/// returned.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Returns the delay before the next start of a child that has found no node, after `pauses` earlier delays.
pub(super) fn pause(pauses: u32) -> Duration {
    Backoff::new(PAUSE_MIN, PAUSE_MAX).delay(pauses, 0.0)
}

/// Whether a start failed because no node was available for the child.
pub(super) fn lacks_node(error: &SpawnError) -> bool {
    matches!(error, SpawnError::ShuttingDown | SpawnError::NoPlace { .. })
}

/// Returns the lost node, if a start failed because the connection to its node was lost.
pub(super) fn lost_node(error: SpawnError) -> Option<NodeId> {
    if let SpawnError::NoConnection(node) = error { Some(node) } else { None }
}

/// The latest departure of each node within the period of the restart intensity. There is at most one entry for each
/// counted restart.
#[derive(Debug)]
pub(super) struct Departures {
    period: Duration,
    latest: BTreeMap<NodeId, Departure>,
}

#[derive(Debug)]
struct Departure {
    /// When the departure was counted as a restart.
    counted_at: Duration,
    /// Children whose starts have a lower sequence number are assumed to have exited because of this departure.
    sequence: u64,
    /// Whether the session is known to be lost. Until then, the node is assumed to be shutting down.
    is_lost: bool,
}

impl Departures {
    pub(super) fn new(period: Duration) -> Self {
        Self { period, latest: BTreeMap::new() }
    }

    /// Returns whether the evidence belongs to a departure that has already been counted. `sequence` must be a new
    /// number from `Tracks::next_sequence`.
    pub(super) fn is_already_counted(
        &mut self,
        now: Duration,
        evidence: &Evidence,
        sequence: u64,
    ) -> bool {
        let period = self.period;
        let known = self.latest.get_mut(&evidence.node);
        let is_recent = |known: &&mut Departure| now.saturating_sub(known.counted_at) <= period;
        let Some(known) = known.filter(is_recent) else { return false };
        // A graceful shutdown ends with the loss of the session, which also takes down the children that were started
        // on the node during its shutdown.
        let completes_shutdown = evidence.kind == EvidenceKind::Lost && !known.is_lost;
        let explained = completes_shutdown || evidence.start_sequence < known.sequence;
        if completes_shutdown {
            known.is_lost = true;
            known.sequence = sequence;
        }
        explained
    }

    /// Records evidence that was counted as a restart, because it may be the beginning of a departure.
    pub(super) fn record(&mut self, now: Duration, evidence: Evidence, sequence: u64) {
        let is_lost = evidence.kind == EvidenceKind::Lost;
        let period = self.period;
        self.latest.retain(|_, known| now.saturating_sub(known.counted_at) <= period);
        self.latest.insert(evidence.node, Departure { counted_at: now, sequence, is_lost });
    }
}
