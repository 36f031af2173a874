//! Tracks how the operations of one other replica arrive: directly, or from a relay, which is a third node that was asked
//! to forward them.

use std::time::Duration;

use starlings_runtime::NodeInstance;
use starlings_runtime::internal::services::RetryPolicy;

#[derive(Debug, Default)]
pub(super) struct Inflow {
    /// The relay, and when the request to it is repeated.
    relay: Option<(NodeInstance, Duration)>,
    /// Whether a gap was reported since the last operation arrived.
    has_gap: bool,
    /// A node that was asked for the operations, and the number up to which it has trimmed them from its log.
    short: Option<(NodeInstance, u64)>,
}

impl Inflow {
    pub(super) fn relay(&self) -> Option<&NodeInstance> {
        self.relay.as_ref().map(|(relay, _)| relay)
    }

    /// When the relay is asked again.
    pub(super) fn again_at(&self) -> Option<Duration> {
        self.relay.as_ref().map(|(_, again_at)| *again_at)
    }

    pub(super) const fn has_gap(&self) -> bool {
        self.has_gap
    }

    /// The number up to which the node that was asked has trimmed the operations, or 0.
    pub(super) fn trimmed_to(&self) -> u64 {
        self.short.as_ref().map_or(0, |(_, floor)| *floor)
    }

    /// Sets the relay that is asked for the operations, or clears it.
    pub(super) fn ask(&mut self, now: Duration, relay: Option<NodeInstance>) {
        self.relay = relay.map(|relay| (relay, now + RetryPolicy::BACKGROUND.first));
    }

    /// Postpones repeating the request, because operations have arrived.
    pub(super) fn postpone(&mut self, now: Duration) {
        if let Some((_, again_at)) = &mut self.relay {
            *again_at = now + RetryPolicy::BACKGROUND.first;
        }
    }

    /// Records that operations arrived out of order. Returns whether the gap is new, since each gap is reported only
    /// once.
    pub(super) const fn open_gap(&mut self) -> bool {
        !std::mem::replace(&mut self.has_gap, true)
    }

    pub(super) const fn close_gap(&mut self) {
        self.has_gap = false;
    }

    /// Records that a node has trimmed the operations up to `floor`, so that only a full sync can replace them.
    pub(super) fn on_short(&mut self, node: &NodeInstance, floor: u64) {
        self.relay = None;
        self.short = Some((node.clone(), floor));
    }

    /// Forgets that the operations were trimmed, after a full sync that did not cover them.
    pub(super) fn forget_short(&mut self) {
        self.short = None;
    }

    /// Stops expecting anything from a node.
    pub(super) fn detach(&mut self, node: &NodeInstance) {
        self.relay.take_if(|(relay, _)| relay == node);
        self.short.take_if(|(short, _)| short == node);
    }
}
