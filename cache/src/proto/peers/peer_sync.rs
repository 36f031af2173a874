//! The progress of synchronization with each peer since the two replicas met.
//!
//! When two replicas meet, each reports what it has, and later whether it has received all that the other one had.
//! Retired replicas are not listed, unless their digests differ, in which case each side sends all of them.

use std::time::Duration;

use starlings_runtime::NodeInstance;
use starlings_runtime::service::RetryPolicy;

use super::{Peer, Peers};
use crate::proto::context::CausalContext;
use crate::proto::seen::Vector;
use crate::proto::store::Store;
use crate::proto::wire::{Met, MoreHave};

/// How long to wait for a lost peer that may never return: for its data, and with eviction. 10 s is enough, since a broken
/// session is re-established within a few seconds.
pub(super) const MISSED_MAX: Duration = Duration::from_secs(10);

/// The progress of synchronization with one peer since the two replicas met.
#[derive(Debug, Default)]
pub(super) struct PeerSync {
    /// The operations that the peer had when they met, or when it heard that this replica had finished its first copy.
    pub(super) goal: Option<Vector>,
    /// If the peer was lost before all of `goal` had arrived, the time until which it is waited for.
    missed_until: Option<Duration>,
    /// Whether the peer was told that all of `goal` has arrived.
    pub(super) is_told: bool,
    /// Whether the peer has all that this replica had, or `None` if it has not reported that.
    has_met: Option<bool>,
    /// Whether the peer is to be sent the full list of retired replicas.
    pub(super) wants_past: bool,
    /// Whether all of the peer's retired replicas are known here.
    knows_past: bool,
    /// When to ask the peer for them, if it has not sent them by then.
    ask_at: Duration,
}

impl PeerSync {
    /// Whether the peer was lost a moment ago, before all its data had arrived.
    pub(super) const fn is_missed(&self) -> bool {
        self.missed_until.is_some()
    }

    /// Whether all of the peer's retired replicas are known here.
    pub(super) const fn knows_past(&self) -> bool {
        self.knows_past
    }

    /// Whether the peer has said that it lacks some of what this replica had when they met.
    pub(super) fn is_catching_up(&self) -> bool {
        self.has_met == Some(false)
    }

    /// Whether it is time to ask the peer again for its state and its retired replicas, since its answer may have been
    /// lost.
    pub(super) fn asks_again(&mut self, now: Duration) -> bool {
        let asks = !(self.knows_past && self.goal.is_some()) && self.ask_at <= now;
        if asks {
            self.ask_at = now + RetryPolicy::BACKGROUND.first;
        }
        asks
    }
}

impl Peer {
    /// Whether everything that the peer had when they met has arrived.
    pub(super) fn has_arrived(&self, context: &CausalContext) -> bool {
        let has = |(local_index, number): (u32, u64)| context.replicas.seen(local_index) >= number;
        self.sync.knows_past
            && self.sync.goal.as_ref().is_some_and(|goal| goal.iter().all(has))
            && (context.is_bounded() || context.missing.is_empty() || !self.may_have_more())
    }
}

impl Peers {
    /// Handles a peer's report of its progress since the two met, and of its retired replicas.
    pub(super) fn on_met(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        is_new: bool,
        more: &MoreHave,
        store: &mut Store,
    ) -> Option<()> {
        let mut past = Vec::new();
        for (id, number) in &more.past {
            if more.is_all_past && store.replicas().lacks(id, *number) {
                // That replica may have removed writes that are held here, which only a full sync reveals.
                let local_index = store.replicas_mut().local_index(id)?;
                let replica = store.replicas_mut().get_mut(local_index)?;
                if replica.inflow.relay().is_none() {
                    replica.inflow.on_short(from, *number);
                }
                past.push((local_index, *number));
            } else {
                past.extend(store.replicas().find(id).map(|local_index| (local_index, *number)));
            }
        }
        let start = store.id().map_or(0, |me| me.start);
        let is_same = more.past_digest == store.replicas().past_digest();
        let Peer { sync, seen, has_left, .. } = self.by_node.get_mut(from)?;
        *has_left |= more.is_leaving;
        if is_new {
            sync.ask_at = now + RetryPolicy::BACKGROUND.first;
        }
        sync.has_met = match more.met {
            Met::Unsaid => None,
            Met::NotYet => Some(false),
            Met::All(of) => Some(of == start),
        };
        sync.wants_past |= is_new && !is_same;
        if more.is_all_past
            && !sync.knows_past
            && let Some(goal) = &mut sync.goal
        {
            goal.raise_all(past.iter().copied());
        }
        sync.knows_past |= is_same || more.is_all_past || more.met == Met::Unsaid;
        seen.raise_all(past);
        Some(())
    }

    /// Handles the loss of a peer. If some of its data has not arrived yet, it is waited for briefly.
    pub(super) fn miss(&mut self, now: Duration, node: &NodeInstance, context: &CausalContext) {
        // A leaving replica must also wait for peers that lack some of its data.
        let is_missed = |peer: &Peer| self.leaving.is_some() || !peer.has_arrived(context);
        let is_missed = self.by_node.get(node).is_some_and(is_missed);
        if let Some(peer) = self.by_node.get_mut(node) {
            peer.sync.missed_until = is_missed.then_some(now + MISSED_MAX);
        }
    }

    /// Schedules a report to each peer whose initial data has now all arrived.
    pub(in crate::proto) fn note_met(&mut self, now: Duration, context: &CausalContext) {
        let is_news = |(_, peer): &(&NodeInstance, &Peer)| {
            peer.is_known() && !peer.sync.is_told && peer.has_arrived(context)
        };
        let news = self.by_node.iter().filter(is_news).map(|(node, _)| node.clone());
        for node in news.collect::<Vec<_>>() {
            if let Some(peer) = self.by_node.get_mut(&node) {
                peer.schedule_have(now);
            }
        }
    }

    /// Stops waiting for lost peers whose time is up.
    pub(in crate::proto) fn give_up(&mut self, now: Duration) {
        for peer in self.by_node.values_mut() {
            peer.sync.missed_until.take_if(|until| *until <= now);
        }
        self.forget_left();
    }

    /// Forgets the peers that have left, unless their data is still waited for.
    pub(super) fn forget_left(&mut self) {
        self.by_node.retain(|_, peer| peer.is_up || !peer.has_left || peer.sync.is_missed());
    }

    pub(in crate::proto) fn next_give_up(&self) -> Option<Duration> {
        self.by_node.values().filter_map(|peer| peer.sync.missed_until).min()
    }
}
