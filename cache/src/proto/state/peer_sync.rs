//! The synchronization state between this replica and each peer, which decides whether this replica is ready, whether its
//! writes are confirmed, and whether it may leave.
//!
//! When two replicas meet, each reports what it has, and later whether it has received all that the other one had.
//! Retired replicas are not listed, unless their digests differ, in which case each side sends all of them.

use std::time::Duration;

use starlings_replication::proto::readers::RETRY_MIN;
use starlings_runtime::NodeInstance;

use super::State;
use super::peers::Peer;
use crate::proto::context::CausalContext;
use crate::proto::replicas::ReplicaId;
use crate::proto::seen::Vector;
use crate::proto::wire::{Met, MoreHave};

/// How long to wait for a peer that was lost before all its data had arrived. 10 s is enough, since a broken session is
/// re-established within a few seconds.
const MISSED_MAX: Duration = Duration::from_secs(10);

/// The progress of synchronization with one peer since the two replicas met.
#[derive(Debug, Default)]
pub(super) struct PeerSync {
    /// The operations that the peer had when they met.
    pub(super) goal: Option<Vector>,
    /// If the peer was lost before all of `goal` had arrived, the time until which it is waited for.
    missed_until: Option<Duration>,
    /// Whether the peer was told that all of `goal` has arrived.
    pub(super) is_told: bool,
    /// Whether the peer has all that this replica had, or `None` if it runs an earlier build that does not say.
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

    /// Whether it is time to ask the peer again for its state and its retired replicas, since its answer may have been
    /// lost.
    pub(super) fn asks_again(&mut self, now: Duration) -> bool {
        let asks = !(self.knows_past && self.goal.is_some()) && self.ask_at <= now;
        if asks {
            self.ask_at = now + RETRY_MIN;
        }
        asks
    }
}

impl State {
    /// Handles a peer's report of its progress since the two met, and of its retired replicas.
    pub(super) fn on_met(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        is_new: bool,
        more: &MoreHave,
    ) -> Option<()> {
        let mut past = Vec::new();
        for (id, number) in &more.past {
            if more.is_all_past && self.context.replicas.lacks(id, *number) {
                // That replica may have removed writes that are held here, which only a full sync reveals.
                let place = self.context.replicas.place(id)?;
                let replica = self.context.replicas.get_mut(place)?;
                if replica.inflow.relay().is_none() {
                    replica.inflow.on_short(from, *number);
                }
                past.push((place, *number));
            } else {
                past.extend(self.context.replicas.find(id).map(|place| (place, *number)));
            }
        }
        let start = self.me().map_or(0, |me| me.start);
        let is_same = more.past_digest == self.context.replicas.past_digest();
        let Peer { sync, seen, has_left, .. } = self.peers.get_mut(from)?;
        *has_left |= more.is_leaving;
        if is_new {
            sync.ask_at = now + RETRY_MIN;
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
    pub(super) fn miss(&mut self, now: Duration, node: &NodeInstance) {
        // A leaving replica must also wait for peers that lack some of its data.
        let is_missed = |peer: &Peer| self.leaving.is_some() || !self.has_reached(peer);
        let is_missed = self.peers.get(node).is_some_and(is_missed);
        if let Some(peer) = self.peers.get_mut(node) {
            peer.sync.missed_until = is_missed.then_some(now + MISSED_MAX);
        }
    }

    /// Whether a peer has this replica's operations up to `number`, and all that this replica had when they met.
    fn has_all(&self, peer: &Peer, number: u64) -> bool {
        peer.is_known() && peer.sync.has_met != Some(false) && peer.seen.get(self.me) >= number
    }

    /// Whether everything that a peer had when they met has arrived.
    pub(super) fn has_reached(&self, peer: &Peer) -> bool {
        let has = |(place, number): (u32, u64)| self.context.replicas.seen(place) >= number;
        peer.sync.knows_past
            && peer.sync.goal.as_ref().is_some_and(|goal| goal.iter().all(has))
            && (self.context.is_bounded || self.context.missing.is_empty() || !peer.may_have_more())
    }

    /// Whether everything that the peers had when they were met has arrived, including from peers that were lost a moment
    /// ago.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        let is_awaited = |peer: &&Peer| peer.is_up || peer.sync.is_missed();
        let mut awaited = self.peers.values().filter(is_awaited);
        awaited.all(|peer| self.has_reached(peer)) && !self.is_searching()
    }

    /// Whether a connected peer may have writes that are missing here.
    fn is_searching(&self) -> bool {
        if self.context.is_bounded || self.context.missing.is_empty() {
            return false;
        }
        self.connected().any(|(_, peer)| peer.is_known() && peer.may_have_more())
    }

    /// The replicas that have all operations of this one up to a number, and all that it had when they met.
    #[doc(hidden)]
    #[must_use]
    pub fn confirmed_by(&self, number: u64) -> Vec<ReplicaId> {
        let has_all = self.peers.values().filter(|peer| self.has_all(peer, number));
        let ids = has_all.filter_map(|peer| self.context.replicas.get(peer.replica?));
        ids.map(|replica| replica.id.clone()).collect()
    }

    /// Returns how many replicas have this replica's operations up to `number`, and how many replicas there are. Both
    /// counts include this replica, and exclude those that have left.
    #[must_use]
    pub fn confirmed(&self, number: u64) -> (usize, usize) {
        let there = self.peers.values().filter(|peer| !peer.has_left);
        let has_all = there.clone().filter(|peer| self.has_all(peer, number));
        (1 + has_all.count(), 1 + there.count())
    }

    /// The peers that have not left, including those that were lost a moment ago.
    fn staying(&self) -> impl Iterator<Item = &Peer> {
        let stays = |peer: &&Peer| !peer.has_left && (peer.is_up || peer.sync.is_missed());
        self.peers.values().filter(stays)
    }

    pub(super) fn are_all_leaving(&self) -> bool {
        self.leaving.is_some() && self.staying().next().is_none()
    }

    /// Whether everything that this replica has is safe on other replicas or in its file.
    pub(super) fn are_others_whole(&self) -> bool {
        let are_all_leaving = self.are_all_leaving();
        let has_file = self.has_file();
        if has_file && !self.has_final_operations(are_all_leaving) {
            return false;
        }
        if !are_all_leaving {
            return self.have_all(&self.staying().collect::<Vec<_>>());
        }
        if has_file {
            return true;
        }
        let with_file: Vec<_> =
            self.connected().map(|(_, peer)| peer).filter(|peer| peer.has_file).collect();
        self.have_all(&with_file)
    }

    /// Whether stopping now would lose writes that a connected replica, or a file, can still take over.
    pub(super) fn is_needed(&self) -> bool {
        let staying: Vec<_> = self.staying().filter(|peer| peer.is_up).collect();
        if staying.is_empty() {
            return self.are_all_leaving() && !self.are_others_whole();
        }
        // The operation that announces leaving writes nothing.
        let written = self.number() - u64::from(self.leaving == Some(self.number()));
        // No peer fetches what an interrupted sync has delivered to a size-limited replica.
        !self.is_one_whole(&staying, written, |peer| {
            self.context.is_bounded || self.has_copied(peer)
        })
    }

    /// Whether the operations have arrived that the peers had made when they heard that this replica is leaving. If all
    /// replicas are leaving, their full syncs must have arrived too. Otherwise a sync is not waited for, since the
    /// staying replicas have that data.
    fn has_final_operations(&self, are_all_leaving: bool) -> bool {
        let mut others = self.connected().filter_map(|(_, peer)| Some((peer, peer.replica?)));
        others.all(|(peer, place)| {
            let has_come = peer.last.is_some_and(|last| self.context.replicas.seen(place) >= last);
            if are_all_leaving {
                has_come && self.has_reached(peer)
            } else {
                has_come || self.sync_receiver.is_syncing()
            }
        })
    }

    /// Whether all of `others` have this replica's operations, and at least one has everything that it holds.
    fn have_all(&self, others: &[&Peer]) -> bool {
        others.iter().all(|peer| peer.seen.get(self.me) >= self.number())
            && (others.is_empty()
                || self.is_one_whole(others, self.number(), |it| self.has_copied(it)))
    }

    /// Whether one of `others` has everything that this replica holds, with its operations up to `number`.
    fn is_one_whole(
        &self,
        others: &[&Peer],
        number: u64,
        has_copied: impl Fn(&Peer) -> bool,
    ) -> bool {
        let is_bounded = others.iter().all(|peer| peer.has_bound);
        // If a replica is lost or leaving, nobody else can pass on the operations that it sent only to this one.
        let lost = self.context.replicas.iter().filter(|(place, replica)| {
            let is_left = self.content.held(*place) > 0 || !replica.log.is_empty();
            let stays = |peer: &Peer| peer.replica == Some(*place) && !peer.has_left;
            *place != self.me && is_left && !self.connected().any(|(_, peer)| stays(peer))
        });
        let lost: Vec<_> = lost.map(|(place, replica)| (place, replica.seen)).collect();
        others.iter().any(|peer| {
            peer.seen.get(self.me) >= number
                && (is_bounded || !peer.has_bound)
                && (is_bounded || peer.is_equal || has_copied(peer))
                && peer.sync.has_met != Some(false)
                && lost.iter().all(|(place, seen)| peer.seen.get(*place) >= *seen)
        })
    }

    /// Whether a peer has the data that full syncs have delivered here. The operation numbers of this replica do not
    /// reflect a sync that was interrupted or is in progress.
    fn has_copied(&self, peer: &Peer) -> bool {
        let CausalContext { replicas, ahead, .. } = &self.context;
        let has_seen = |place| if peer.is_partial { 0 } else { peer.seen.get(place) };
        ahead.is_over(|place| replicas.seen(place).max(has_seen(place)))
    }

    /// A progress counter for the data that this replica waits for before it stops. It ignores what peers write after
    /// they have heard that this replica is leaving, and a sync of data that a staying peer has.
    pub(super) fn waited_for(&self) -> u64 {
        let seen = |place| self.context.replicas.seen(place);
        let takes_all = self.has_file() && self.are_all_leaving();
        let is_copied = !takes_all && self.staying().any(|peer| self.has_copied(peer));
        let copy = self.sync_receiver.arrived().filter(|_| !is_copied);
        let with_file = || self.connected().filter(|_| self.has_file());
        let others = with_file().filter_map(|(_, peer)| Some((peer, peer.replica?)));
        let made = others.map(|(peer, place)| seen(place).min(peer.last.unwrap_or(u64::MAX)));
        let goals = with_file().filter(|_| takes_all).filter_map(|it| it.1.sync.goal.as_ref());
        let met = goals.flat_map(Vector::iter).map(|(place, number)| seen(place).min(number));
        copy.into_iter().chain(made).chain(met).fold(0, u64::wrapping_add)
    }

    /// Schedules a report to each peer whose initial data has now all arrived.
    pub(super) fn note_met(&mut self, now: Duration) {
        let is_news = |(_, peer): &(&NodeInstance, &Peer)| {
            peer.is_known() && !peer.sync.is_told && self.has_reached(peer)
        };
        let news = self.peers.iter().filter(is_news).map(|(node, _)| node.clone());
        for node in news.collect::<Vec<_>>() {
            if let Some(peer) = self.peers.get_mut(&node) {
                peer.schedule_have(now);
            }
        }
    }

    /// Stops waiting for lost peers whose time is up.
    pub(super) fn give_up(&mut self, now: Duration) {
        for peer in self.peers.values_mut() {
            peer.sync.missed_until.take_if(|until| *until <= now);
        }
        self.forget_left();
    }

    /// Forgets the peers that have left, unless their data is still waited for.
    pub(super) fn forget_left(&mut self) {
        self.peers.retain(|_, peer| peer.is_up || !peer.has_left || peer.sync.is_missed());
    }

    pub(super) fn next_give_up(&self) -> Option<Duration> {
        self.peers.values().filter_map(|peer| peer.sync.missed_until).min()
    }
}
