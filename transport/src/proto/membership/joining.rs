//! Decides when a node that starts has learned the members of its cluster from its seeds.

use std::time::Duration;

use starlings_runtime::NodeId;
use starlings_runtime::internal::ordered::OrdMap;

/// The number of probe intervals for which a node waits for its seeds. It asks once in each, so one datagram may be lost.
const INTERVALS: u32 = 2;

/// The wait of a node that has asked its seeds for their tables.
#[derive(Debug)]
pub(super) struct Joining {
    until: Duration,
    /// The number of seeds that are asked at once.
    asked: usize,
    /// The digests of the tables of the members that have answered.
    answers: OrdMap<NodeId, u64>,
}

impl Joining {
    pub(super) fn new(now: Duration, probe_interval: Duration, asked: usize) -> Self {
        let until = now.saturating_add(probe_interval.saturating_mul(INTERVALS));
        Self { until, asked, answers: OrdMap::new() }
    }

    pub(super) fn on_answer(&mut self, from: &NodeId, digest: u64) {
        self.answers.insert(from.clone(), digest);
    }

    /// Whether the time is up, or all seeds have answered and this node's table equals that of one of them.
    pub(super) fn is_over(&self, now: Duration, own_digest: u64) -> bool {
        let has_table = self.answers.values().any(|digest| *digest == own_digest);
        now >= self.until || (self.answers.len() >= self.asked && has_table)
    }
}
