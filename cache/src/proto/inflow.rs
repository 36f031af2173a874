//! How the operations of one other replica get here: from itself, or from a relay, a node that was asked for them.

use std::time::Duration;

use starlings_replication::proto::readers::RETRY_MIN;
use starlings_runtime::NodeInstance;

#[derive(Debug, Default)]
pub(super) struct Inflow {
    /// The node that was asked for them, and when it is asked again.
    relay: Option<(NodeInstance, Duration)>,
    /// Whether a gap was reported since the last operation arrived.
    has_gap: bool,
    /// The node that was asked and has forgotten them up to a number.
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

    /// The number up to which the node that was asked has forgotten them.
    pub(super) fn short_of(&self) -> u64 {
        self.short.as_ref().map_or(0, |(_, floor)| *floor)
    }

    /// This node is asked for them, or none any more.
    pub(super) fn ask(&mut self, now: Duration, relay: Option<NodeInstance>) {
        self.relay = relay.map(|relay| (relay, now + RETRY_MIN));
    }

    /// Operations have come: the relay is not asked again so soon.
    pub(super) fn postpone(&mut self, now: Duration) {
        if let Some((_, again_at)) = &mut self.relay {
            *again_at = now + RETRY_MIN;
        }
    }

    /// Operations have come before their turn. Whether that is news: it is said once, until the gap is closed.
    pub(super) const fn open_gap(&mut self) -> bool {
        !std::mem::replace(&mut self.has_gap, true)
    }

    pub(super) const fn close_gap(&mut self) {
        self.has_gap = false;
    }

    /// A node has forgotten them up to `floor`: only a copy brings them.
    pub(super) fn on_short(&mut self, node: &NodeInstance, floor: u64) {
        (self.relay, self.short) = (None, Some((node.clone(), floor)));
    }

    /// The copy has not brought them.
    pub(super) fn forget_short(&mut self) {
        self.short = None;
    }

    /// Nothing is expected of a node any more.
    pub(super) fn let_go(&mut self, node: &NodeInstance) {
        self.relay.take_if(|(relay, _)| relay == node);
        self.short.take_if(|(short, _)| short == node);
    }
}
