//! What two replicas have of each other once they have met: whether one is whole, has confirmed the other's writes, or may
//! leave.
//!
//! Each says what it had when they met, and whether it has all that the other one had. Replicas that have left nothing
//! are not named: if the digests of those differ, each tells all of them.

use std::time::Duration;

use starlings_replication::proto::readers::RETRY_MIN;
use starlings_runtime::NodeInstance;

use super::State;
use super::peers::Peer;
use crate::proto::known::Known;
use crate::proto::replicas::ReplicaId;
use crate::proto::seen::Vector;
use crate::proto::wire::{Met, MoreHave};

/// How long a replica that was lost before everything had come from it is waited for. 10 s: a session that breaks off is
/// made again within some seconds.
const MISSED_MAX: Duration = Duration::from_secs(10);

/// How far two replicas have got since they met.
#[derive(Debug, Default)]
pub(super) struct Meeting {
    /// What the other one had.
    pub(super) goal: Option<Vector>,
    /// The other one was lost before all of that had come, which is waited for until then.
    missed_until: Option<Duration>,
    /// Whether the other one was told that all of it has come.
    pub(super) is_told: bool,
    /// Whether the other one has all that this replica had; nothing from earlier builds.
    has_met: Option<bool>,
    /// Whether the other one is to be told all replicas that have left nothing here.
    pub(super) wants_past: bool,
    /// Whether all that have left nothing there are known here.
    knows_past: bool,
    /// When the other one is asked for them, if it has not told them by then.
    ask_at: Duration,
}

impl Meeting {
    /// Whether the other one was lost a moment ago, before everything had come.
    pub(super) const fn is_missed(&self) -> bool {
        self.missed_until.is_some()
    }

    /// Whether all are known that have left nothing there.
    pub(super) const fn knows_past(&self) -> bool {
        self.knows_past
    }

    /// Whether the other one is asked what it has, and what has left nothing there: its answer may have been lost.
    pub(super) fn asks_again(&mut self, now: Duration) -> bool {
        let asks = !(self.knows_past && self.goal.is_some()) && self.ask_at <= now;
        if asks {
            self.ask_at = now + RETRY_MIN;
        }
        asks
    }
}

impl State {
    /// Another replica says how far it has got since the two have met, and which replicas have left nothing there.
    pub(super) fn on_met(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        is_new: bool,
        more: &MoreHave,
    ) -> Option<()> {
        let mut past = Vec::new();
        for (id, number) in &more.past {
            if more.is_all_past && self.known.replicas.lacks(id, *number) {
                // It may have removed what is held here, and only a copy tells.
                let place = self.known.replicas.place(id)?;
                let replica = self.known.replicas.get_mut(place)?;
                if replica.inflow.relay().is_none() {
                    replica.inflow.on_short(from, *number);
                }
                past.push((place, *number));
            } else {
                past.extend(self.known.replicas.find(id).map(|place| (place, *number)));
            }
        }
        let start = self.me().map_or(0, |me| me.start);
        let is_same = more.past_digest == self.known.replicas.past_digest();
        let Peer { meeting, seen, has_left, .. } = self.peers.get_mut(from)?;
        *has_left |= more.is_leaving;
        if is_new {
            meeting.ask_at = now + RETRY_MIN;
        }
        meeting.has_met = match more.met {
            Met::Unsaid => None,
            Met::NotYet => Some(false),
            Met::All(of) => Some(of == start),
        };
        meeting.wants_past |= is_new && !is_same;
        if more.is_all_past && !meeting.knows_past {
            meeting.goal.iter_mut().for_each(|goal| goal.raise_all(past.iter().copied()));
        }
        meeting.knows_past |= is_same || more.is_all_past || more.met == Met::Unsaid;
        seen.raise_all(past);
        Some(())
    }

    /// A node is lost. What it had and has not come yet is waited for, for a short time.
    pub(super) fn miss(&mut self, now: Duration, node: &NodeInstance) {
        // One that leaves has to wait for those that lack something of it, too.
        let is_missed = |peer: &Peer| self.leaving.is_some() || !self.has_reached(peer);
        let is_missed = self.peers.get(node).is_some_and(is_missed);
        if let Some(peer) = self.peers.get_mut(node) {
            peer.meeting.missed_until = is_missed.then_some(now + MISSED_MAX);
        }
    }

    /// Whether another replica has the operations of this one up to a number, and all that this one had when they met.
    fn has_all(&self, peer: &Peer, number: u64) -> bool {
        peer.is_known() && peer.meeting.has_met != Some(false) && peer.seen.get(self.me) >= number
    }

    /// Whether everything has come that another replica had when it was met.
    pub(super) fn has_reached(&self, peer: &Peer) -> bool {
        let has = |(place, number): (u32, u64)| self.known.replicas.seen(place) >= number;
        peer.meeting.knows_past
            && peer.meeting.goal.as_ref().is_some_and(|goal| goal.iter().all(has))
            && (self.known.is_bounded || self.known.missing.is_empty() || !peer.may_have_more())
    }

    /// Whether everything has come that the others had when they were met, also those that were lost a moment ago.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        let is_awaited = |peer: &&Peer| peer.is_up || peer.meeting.is_missed();
        let mut awaited = self.peers.values().filter(is_awaited);
        awaited.all(|peer| self.has_reached(peer)) && !self.is_searching()
    }

    /// Whether somebody may have what is missing here.
    fn is_searching(&self) -> bool {
        if self.known.is_bounded || self.known.missing.is_empty() {
            return false;
        }
        self.connected().any(|(_, peer)| peer.is_known() && peer.may_have_more())
    }

    /// The replicas that have all operations of this one up to a number, and all that it had when they met.
    #[doc(hidden)]
    #[must_use]
    pub fn confirmed_by(&self, number: u64) -> Vec<ReplicaId> {
        let has_all = self.peers.values().filter(|peer| self.has_all(peer, number));
        let ids = has_all.filter_map(|peer| self.known.replicas.get(peer.replica?));
        ids.map(|replica| replica.id.clone()).collect()
    }

    /// How many replicas have all operations of this one up to a number, and how many there are, without those that have
    /// left. This one counts.
    #[must_use]
    pub fn confirmed(&self, number: u64) -> (usize, usize) {
        let there = self.peers.values().filter(|peer| !peer.has_left);
        let has_all = there.clone().filter(|peer| self.has_all(peer, number));
        (1 + has_all.count(), 1 + there.count())
    }

    /// The replicas that have not left, also those that were lost a moment ago.
    fn staying(&self) -> impl Iterator<Item = &Peer> {
        let stays = |peer: &&Peer| !peer.has_left && (peer.is_up || peer.meeting.is_missed());
        self.peers.values().filter(stays)
    }

    pub(super) fn are_all_leaving(&self) -> bool {
        self.leaving.is_some() && self.staying().next().is_none()
    }

    /// Whether others have everything that this replica has, or its file has it.
    pub(super) fn are_others_whole(&self) -> bool {
        let (are_all_leaving, has_file) = (self.are_all_leaving(), self.has_file());
        if has_file && !self.has_what_was_made(are_all_leaving) {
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

    /// Whether writes would be lost if this replica ended now, though a connected replica, or a file, can still take them.
    pub(super) fn is_needed(&self) -> bool {
        let staying: Vec<_> = self.staying().filter(|peer| peer.is_up).collect();
        if staying.is_empty() {
            return self.are_all_leaving() && !self.are_others_whole();
        }
        // The operation that tells of its leaving writes nothing.
        let written = self.number() - u64::from(self.leaving == Some(self.number()));
        // Nobody comes for what a copy that broke off has brought to a replica with a bound.
        !self.is_one_whole(&staying, written, |peer| self.known.is_bounded || self.has_copied(peer))
    }

    /// Whether the operations have come that others had made when they heard that this replica leaves; and if all leave, the
    /// copies of what they had. Otherwise a copy need not be waited for: those who stay have it.
    fn has_what_was_made(&self, are_all_leaving: bool) -> bool {
        let mut others = self.connected().filter_map(|(_, peer)| Some((peer, peer.replica?)));
        others.all(|(peer, place)| {
            let has_come = peer.last.is_some_and(|last| self.known.replicas.seen(place) >= last);
            if are_all_leaving {
                has_come && self.has_reached(peer)
            } else {
                has_come || self.copies.is_copying()
            }
        })
    }

    /// Whether all of these have the operations of this replica, and one has everything that it holds.
    fn have_all(&self, others: &[&Peer]) -> bool {
        others.iter().all(|peer| peer.seen.get(self.me) >= self.number())
            && (others.is_empty()
                || self.is_one_whole(others, self.number(), |it| self.has_copied(it)))
    }

    /// Whether one of these has everything that this replica holds, with its operations up to a number.
    fn is_one_whole(
        &self,
        others: &[&Peer],
        number: u64,
        has_copied: impl Fn(&Peer) -> bool,
    ) -> bool {
        let is_bounded = others.iter().all(|peer| peer.has_bound);
        // What a replica has told this one only, nobody else passes on if that one is lost or leaves.
        let lost = self.known.replicas.iter().filter(|(place, replica)| {
            let is_left = self.content.held(*place) > 0 || !replica.log.is_empty();
            let stays = |peer: &Peer| peer.replica == Some(*place) && !peer.has_left;
            *place != self.me && is_left && !self.connected().any(|(_, peer)| stays(peer))
        });
        let lost: Vec<_> = lost.map(|(place, replica)| (place, replica.seen)).collect();
        others.iter().any(|peer| {
            peer.seen.get(self.me) >= number
                && (is_bounded || !peer.has_bound)
                && (is_bounded || peer.is_equal || has_copied(peer))
                && peer.meeting.has_met != Some(false)
                && lost.iter().all(|(place, seen)| peer.seen.get(*place) >= *seen)
        })
    }

    /// Whether another replica has what copies have brought here. Of one that broke off, or is under way, no operation of
    /// this replica tells.
    fn has_copied(&self, peer: &Peer) -> bool {
        let Known { replicas, ahead, .. } = &self.known;
        let has_seen = |place| if peer.is_partial { 0 } else { peer.seen.get(place) };
        ahead.is_over(|place| replicas.seen(place).max(has_seen(place)))
    }

    /// How far that has come which this replica waits for before it ends. What others write once they have heard that it
    /// leaves does not count, nor a copy of what one has that stays.
    pub(super) fn waited_for(&self) -> u64 {
        let seen = |place| self.known.replicas.seen(place);
        let takes_all = self.has_file() && self.are_all_leaving();
        let is_copied = !takes_all && self.staying().any(|peer| self.has_copied(peer));
        let copy = self.copies.arrived().filter(|_| !is_copied);
        let with_file = || self.connected().filter(|_| self.has_file());
        let others = with_file().filter_map(|(_, peer)| Some((peer, peer.replica?)));
        let made = others.map(|(peer, place)| seen(place).min(peer.last.unwrap_or(u64::MAX)));
        let goals = with_file().filter(|_| takes_all).filter_map(|it| it.1.meeting.goal.as_ref());
        let met = goals.flat_map(Vector::iter).map(|(place, number)| seen(place).min(number));
        copy.into_iter().chain(made).chain(met).fold(0, u64::wrapping_add)
    }

    /// Tells the others, if everything has come that they had.
    pub(super) fn note_met(&mut self, now: Duration) {
        let is_news = |(_, peer): &(&NodeInstance, &Peer)| {
            peer.is_known() && !peer.meeting.is_told && self.has_reached(peer)
        };
        let news = self.peers.iter().filter(is_news).map(|(node, _)| node.clone());
        for node in news.collect::<Vec<_>>() {
            self.peers.get_mut(&node).into_iter().for_each(|peer| peer.tell_by(now));
        }
    }

    /// Does not wait any more for what lost replicas had.
    pub(super) fn give_up(&mut self, now: Duration) {
        for peer in self.peers.values_mut() {
            peer.meeting.missed_until.take_if(|until| *until <= now);
        }
        self.forget_left();
    }

    /// Forgets those that have left, unless something of theirs is waited for.
    pub(super) fn forget_left(&mut self) {
        self.peers.retain(|_, peer| peer.is_up || !peer.has_left || peer.meeting.is_missed());
    }

    pub(super) fn next_give_up(&self) -> Option<Duration> {
        self.peers.values().filter_map(|peer| peer.meeting.missed_until).min()
    }
}
