//! The initial exchange with each peer: whether this replica has caught up with the peer, and the peer with this replica.
//!
//! Two replicas *meet* when one first hears from the other in a session, or after the other has reopened the cache. Then:
//!
//! 1. Each reports the operations that it has. That report becomes the other's *goal*.
//! 2. Reports leave out retired replicas, and carry only a digest of them. If the digests differ, each side sends its list.
//! 3. A replica that has the peer's retired replicas and has reached its goal has caught up, and reports that.
//!
//! A peer that is lost before this replica has caught up is still awaited for [`LOST_WAIT_MAX`].

use std::time::Duration;

use starlings_runtime::NodeInstance;
use starlings_runtime::internal::services::RetryPolicy;

use super::{Peer, Peers};
use crate::proto::context::CausalContext;
use crate::proto::seen::Vector;
use crate::proto::store::Store;
use crate::proto::wire::{Met, MoreHave};

/// How long to wait for a lost peer that may never return: for its data, and with eviction. 10 s is enough, since a broken
/// session is re-established within a few seconds.
pub(super) const LOST_WAIT_MAX: Duration = Duration::from_secs(10);

/// The state of the initial exchange with one peer.
#[derive(Debug, Default)]
pub(super) struct PeerSync {
    /// The operations that the peer had when they met, or when it heard that this replica had finished its first copy.
    /// `None` until a complete report has arrived.
    pub(super) goal: Option<Vector>,
    /// Whether all of the peer's retired replicas are known here.
    pub(super) has_retired_list: bool,
    /// When to ask the peer again for the goal and its retired replicas, if one of them is still missing then.
    ask_again_at: Duration,
    /// What this replica last reported to the peer of its own progress.
    pub(super) own_progress: CatchUp,
    /// What the peer last reported of its progress.
    peer_progress: CatchUp,
    /// Whether the next report to the peer must list all retired replicas.
    pub(super) is_retired_list_due: bool,
    /// If the peer was lost too early, the time until which it is still awaited.
    wait_deadline: Option<Duration>,
}

/// Whether one replica has everything that the other had when they met.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum CatchUp {
    #[default]
    Unreported,
    CatchingUp,
    CaughtUp,
}

impl CatchUp {
    /// Decodes a report about the replica with this [`start`](crate::proto::replicas::ReplicaId::start).
    const fn of(met: Met, start: u64) -> Self {
        match met {
            Met::Unsaid => Self::Unreported,
            Met::All(reported) if reported == start => Self::CaughtUp,
            // To have caught up with an earlier opening of this cache says nothing about the current one.
            Met::All(_) | Met::NotYet => Self::CatchingUp,
        }
    }
}

impl PeerSync {
    /// Whether the peer was lost a moment ago, and this replica still waits for its return.
    pub(super) const fn is_awaited_after_loss(&self) -> bool {
        self.wait_deadline.is_some()
    }

    /// Whether the peer has said that it lacks some of what this replica had when they met.
    pub(super) fn is_peer_catching_up(&self) -> bool {
        self.peer_progress == CatchUp::CatchingUp
    }

    /// Whether it is time to ask the peer again, since its answer may have been lost. If so, restarts that timer.
    pub(super) fn take_due_request(&mut self, now: Duration) -> bool {
        let has_answered = self.has_retired_list && self.goal.is_some();
        if has_answered || now < self.ask_again_at {
            return false;
        }

        self.ask_again_at = now + RetryPolicy::BACKGROUND.first;
        true
    }

    /// Records the peer's full list of retired replicas. The first such list extends the goal by their operations.
    fn on_retired_list(&mut self, retired: &[(u32, u64)]) {
        if !self.has_retired_list
            && let Some(goal) = &mut self.goal
        {
            goal.raise_all(retired.iter().copied());
        }
        self.has_retired_list = true;
    }
}

impl Peer {
    /// Whether this replica has caught up: everything that the peer had when they met has arrived.
    pub(super) fn has_delivered_initial_data(&self, context: &CausalContext) -> bool {
        let Some(goal) = &self.sync.goal else { return false };
        let has = |(local_index, number): (u32, u64)| context.replicas.seen(local_index) >= number;
        let is_searching =
            !context.is_bounded() && !context.missing.is_empty() && self.may_have_more();
        self.sync.has_retired_list && !is_searching && goal.iter().all(has)
    }
}

/// Reports.
impl Peers {
    /// Handles what a report says of the initial exchange. `is_meeting` means that one of the two has just met the other.
    pub(super) fn on_sync_report(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        is_meeting: bool,
        more: &MoreHave,
        store: &mut Store,
    ) -> Option<()> {
        let retired = read_retired(from, more, store)?;
        let are_retired_equal = more.retired_digest == store.replicas().retired_digest();
        let own_start = store.id().map_or(0, |me| me.start);

        let Peer { sync, seen, has_left, .. } = self.by_node.get_mut(from)?;
        *has_left |= more.is_leaving;
        sync.peer_progress = CatchUp::of(more.met, own_start);
        if is_meeting {
            sync.ask_again_at = now + RetryPolicy::BACKGROUND.first;
            sync.is_retired_list_due |= !are_retired_equal;
        }

        if more.has_all_retired {
            sync.on_retired_list(&retired);
        } else if are_retired_equal {
            sync.has_retired_list = true;
        }
        seen.raise_all(retired);
        Some(())
    }

    /// Schedules a report to each peer that does not know yet that this replica has caught up with it.
    pub(in crate::proto) fn report_caught_up(&mut self, now: Duration, context: &CausalContext) {
        for peer in self.by_node.values_mut() {
            let is_reported = peer.sync.own_progress == CatchUp::CaughtUp;
            if peer.is_known() && !is_reported && peer.has_delivered_initial_data(context) {
                peer.schedule_have(now);
            }
        }
    }
}

/// Returns the local index and the last number of each retired replica in a report, except for those that need no index here.
/// Returns `None` if there are too many replicas.
fn read_retired(
    from: &NodeInstance,
    more: &MoreHave,
    store: &mut Store,
) -> Option<Vec<(u32, u64)>> {
    let mut retired = Vec::new();
    for (id, number) in &more.retired {
        if more.has_all_retired && store.replicas().lacks(id, *number) {
            // That replica may have removed writes that are held here, which only a full sync reveals.
            let local_index = store.replicas_mut().local_index(id)?;
            let inflow = &mut store.replicas_mut().get_mut(local_index)?.inflow;
            if inflow.relay().is_none() {
                inflow.on_short(from, *number);
            }
            retired.push((local_index, *number));
        } else if let Some(local_index) = store.replicas().find(id) {
            retired.push((local_index, *number));
        }
    }
    Some(retired)
}

/// Lost peers.
impl Peers {
    /// Starts to wait for the return of a lost peer, if some of its data has not arrived.
    pub(super) fn wait_for_lost(
        &mut self,
        now: Duration,
        node: &NodeInstance,
        context: &CausalContext,
    ) {
        let Some(peer) = self.by_node.get_mut(node) else { return };
        // A leaving replica must also wait for peers that lack some of its data.
        let is_awaited = self.leaving.is_some() || !peer.has_delivered_initial_data(context);
        peer.sync.wait_deadline = if is_awaited { Some(now + LOST_WAIT_MAX) } else { None };
    }

    /// When the next wait for a lost peer ends.
    pub(in crate::proto) fn next_give_up(&self) -> Option<Duration> {
        self.by_node.values().filter_map(|peer| peer.sync.wait_deadline).min()
    }

    /// Stops waiting for lost peers whose time is up.
    pub(in crate::proto) fn give_up(&mut self, now: Duration) {
        for peer in self.by_node.values_mut() {
            peer.sync.wait_deadline.take_if(|until| *until <= now);
        }
        self.forget_left();
    }

    /// Forgets the disconnected peers that have closed the cache, unless they are still awaited.
    pub(super) fn forget_left(&mut self) {
        let is_kept = |peer: &Peer| peer.is_served() || peer.sync.is_awaited_after_loss();
        self.by_node.retain(|_, peer| is_kept(peer));
    }
}
