//! The nodes that run the cache too: what each of them has, and what it has been told.

use std::collections::BTreeSet;
use std::time::Duration;

use starlings_replication::proto::Output;
use starlings_replication::proto::batch::{Message, Need, encode};
use starlings_replication::proto::readers::{Have as Cursor, REFUSED_MIN, RETRY_MIN};
use starlings_replication::proto::reading::ACK_WAIT;
use starlings_runtime::NodeInstance;
use xxhash_rust::xxh3::xxh3_64;

use super::meeting::Meeting;
use super::{Event, Outbox, State};
use crate::proto::entry::Dot;
use crate::proto::log::Extent;
use crate::proto::replicas::{Replica, ReplicaId};
use crate::proto::seen::Vector;
use crate::proto::wire::{HAVE, Have, LEAVE, Leave, Met, MoreHave, read_more};

/// How long the operations that a lost replica lacks are kept for its return. 24 h. After it, or if they are too many
/// ([`LOG_MIN`](super::LOG_MIN)), it is sent a copy.
const ABSENCE_MAX: Duration = Duration::from_secs(24 * 3600);

/// Time after which a node is told everything again, in case a message was lost; doubles up to [`REPEAT_MAX`] while
/// nothing changes.
const REPEAT_MIN: Duration = Duration::from_secs(2);

/// Longest time between two repetitions. 60 s: of ten idle caches, some 20 B/s for each peer.
const REPEAT_MAX: Duration = Duration::from_secs(60);

/// For how long after a change of what was seen of a replica the repetitions name it.
const RECENT: Duration = Duration::from_secs(300);

/// How often replicas that have ended are looked at. 60 s, or when there are twice as many.
const TIDY_PAUSE: Duration = Duration::from_secs(60);

/// Replicas that are too few to look at earlier. Count.
const TIDY_LEN_MIN: usize = 64;

/// When this replica looks next for nodes and replicas that have ended.
#[derive(Debug)]
pub(super) struct Tidying {
    at: Duration,
    /// With how many replicas it looks earlier.
    len: usize,
}

impl Default for Tidying {
    fn default() -> Self {
        Self { at: Duration::ZERO, len: TIDY_LEN_MIN }
    }
}

/// What is known of another node that runs the cache.
#[derive(Debug, Default)]
pub(super) struct Peer {
    pub(super) is_up: bool,
    /// When it went.
    down_at: Duration,
    /// It closes the cache: nobody waits for it, and nothing is kept for it once it is gone.
    pub(super) has_left: bool,
    /// Its replica, once it has named itself in this session.
    pub(super) replica: Option<u32>,
    /// Its replica when it was heard of last.
    id: Option<ReplicaId>,
    /// The operations that it has, by replica.
    pub(super) seen: Vector,
    /// What this replica has, as the other one was told.
    told: Vector,
    /// Replicas that it has named, and that have left nothing here: it is told that they are known.
    past: Vec<ReplicaId>,
    /// It has forgotten its own operations up to this one.
    pub(super) floor: u64,
    /// Whether it may lack entries that are not gone.
    pub(super) is_partial: bool,
    pub(super) meeting: Meeting,
    /// Size of the operations that came from it since it was last told.
    pub(super) unacked_bytes: usize,
    /// Whether it is to tell everything that it has, again.
    asks: bool,
    /// When it is told next what is news to it.
    have_at: Option<Duration>,
    /// When it is told everything again, and how long after the time before.
    repeat_at: Option<Duration>,
    pause: Duration,
    pub(super) difference: Difference,
    /// Whether it has a bound.
    pub(super) has_bound: bool,
    /// Whether it has a file.
    pub(super) has_file: bool,
    /// The number of its operations when it had heard that this replica leaves.
    pub(super) last: Option<u64>,
    /// Whether it has nothing of what is missing here, though it may lack some itself.
    pub(super) is_searched: bool,
    /// Whether it held the same when it was heard of last.
    pub(super) is_equal: bool,
}

/// Whether another replica holds something else, though both have seen the same.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Difference {
    #[default]
    None,
    /// Their digests, and when this was found: what is on its way may still settle it.
    Found((u64, u64), Duration),
    /// A copy is needed.
    Lasting((u64, u64)),
    /// There was one, and it did not help.
    Kept((u64, u64)),
}

impl Peer {
    /// Whether it may have some of what is missing here.
    pub(super) const fn may_have_more(&self) -> bool {
        !self.is_partial || !self.is_searched
    }

    /// Whether operations are kept for it, until it has them.
    pub(super) const fn is_served(&self) -> bool {
        self.is_up || !self.has_left
    }

    /// Whether it is connected and has named its replica.
    pub(super) const fn is_known(&self) -> bool {
        self.is_up && self.replica.is_some()
    }

    /// It is told at this time at the latest.
    pub(super) fn tell_by(&mut self, at: Duration) {
        self.have_at = Some(self.have_at.map_or(at, |earlier| earlier.min(at)));
    }

    fn next_tell(&self) -> Option<Duration> {
        self.have_at.into_iter().chain(self.repeat_at).min()
    }

    /// Operations up to `floor` are forgotten here.
    pub(super) fn on_forgotten(&mut self, replica: u32, floor: u64) {
        if self.is_up && self.seen.get(replica) < floor {
            self.tell_by(Duration::ZERO);
        }
    }

    pub(super) fn forget(&mut self, replica: u32) {
        let vectors = [&mut self.seen, &mut self.told].into_iter().chain(&mut self.meeting.goal);
        vectors.for_each(|vector| vector.clear(replica));
    }
}

impl State {
    /// The connected nodes that run the cache.
    pub(super) fn connected(&self) -> impl Iterator<Item = (&NodeInstance, &Peer)> {
        self.peers.iter().filter(|(_, peer)| peer.is_up)
    }

    /// Whether a replica is connected itself.
    pub(super) fn is_direct(&self, replica: u32) -> bool {
        self.connected().any(|(_, peer)| peer.replica == Some(replica))
    }

    pub(super) fn on_up(&mut self, now: Duration, node: &NodeInstance) {
        // All other lives of the node have ended, whatever its clock says.
        let is_life = |other: &&NodeInstance| other.node == node.node && *other != node;
        for life in self.peers.keys().filter(is_life).cloned().collect::<Vec<_>>() {
            self.let_go(&life);
            self.peers.remove(&life);
        }
        self.let_go(node);
        let Peer { seen, id, has_bound, .. } = self.peers.remove(node).unwrap_or_default();
        let met = Peer { is_up: true, id, seen, has_bound, have_at: Some(now), ..Peer::default() };
        self.peers.insert(node.clone(), met);
        self.forget_operations();
        self.tidy(now);
    }

    pub(super) fn on_down(&mut self, now: Duration, node: &NodeInstance, outbox: &mut Outbox) {
        self.let_go(node);
        self.miss(now, node);
        if let Some(peer) = self.peers.get_mut(node) {
            (peer.is_up, peer.down_at, peer.replica) = (false, now, None);
            (peer.have_at, peer.repeat_at) = (None, None);
        }
        self.forget_left();
        if self.known.replicas.len() >= self.tidying.len {
            self.tidying.at = now;
        }
        self.forget_operations();
        self.review(now, outbox);
    }

    /// Nothing is sent to a node any more, and nothing is expected of it.
    fn let_go(&mut self, node: &NodeInstance) {
        for (_, replica) in self.known.replicas.iter_mut() {
            replica.readers.remove(node);
            replica.inflow.let_go(node);
        }
        self.copies.let_go(node);
        self.servings.let_go(node);
    }

    pub(super) fn on_refused(&mut self, now: Duration, node: &NodeInstance) {
        for (_, replica) in self.known.replicas.iter_mut() {
            replica.readers.on_refused(now, node);
        }
        self.servings.on_refused(now, node);
        if let Some(peer) = self.peers.get_mut(node).filter(|peer| peer.is_up) {
            peer.told = Vector::default();
            peer.tell_by(now + REFUSED_MIN);
        }
    }

    /// The cache is being closed: nobody has to wait for this replica. Others acknowledge an operation behind that, so it is
    /// known when they have heard it.
    pub(super) fn leave(&mut self, now: Duration, outbox: &mut Outbox) {
        let Dot { number, .. } = self.operate(0, Dot::NONE, Extent::Write);
        self.leaving = Some(number);
        let Some(replica) = self.me().cloned() else { return };
        let leave = encode(&Leave { replica, number });
        for (node, _) in self.connected() {
            Self::send(node, LEAVE, Need::Optional, &leave, outbox);
        }
        // What they have of others, they say seldom.
        self.ask_all(now);
        self.share(now, outbox);
    }

    /// Another replica closes its cache. What it had is on its way, or with others.
    pub(super) fn on_leave(
        &mut self,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (leave, _) = message.read::<Leave>()?;
        let peer = self.peers.get_mut(from)?;
        // It may not have named itself before.
        if *peer.id.get_or_insert_with(|| leave.replica.clone()) == leave.replica {
            peer.has_left = true;
            if let Some(place) = peer.replica {
                peer.seen.raise(place, leave.number);
            }
            self.forget_operations();
            self.wake_waiting(outbox);
        }
        Some(())
    }

    /// Another replica has named itself, has acknowledged something, or has left: those who wait for it look again.
    fn wake_waiting(&self, outbox: &mut Outbox) {
        if self.waiting > 0 {
            outbox.push(Output::Event(Event::Confirmed));
        }
    }

    /// Another replica says what it has.
    pub(super) fn on_have(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (have, more) = message.read::<Have>()?;
        let more: MoreHave = read_more(more)?;
        let peer = self.peers.get(from)?;
        let is_new = peer.replica.is_none() || peer.id.as_ref() != Some(&have.replica);
        let is_earlier = |id: &ReplicaId| id.start > have.replica.start;
        if peer.replica.is_some() && peer.id.as_ref().is_some_and(is_earlier) {
            return Some(());
        }
        let knew_past = !is_new && peer.meeting.knows_past();
        let replica = self.known.replicas.place(&have.replica)?;
        let (mut seen, mut past) = (Vec::with_capacity(have.seen.len()), Vec::new());
        for (id, number, has_gap) in &have.seen {
            if self.known.replicas.is_past(id, *number) {
                past.push(id.clone());
            } else {
                seen.push((self.known.replicas.place(id)?, *number, *has_gap));
            }
        }
        if is_new {
            self.meet(now, from, (replica, &have.replica));
        }
        self.on_met(now, from, is_new || have.asks, &more)?;
        let peer = self.peers.get_mut(from)?;
        peer.seen.raise_all(seen.iter().map(|(place, number, _)| (*place, *number)));
        peer.seen.raise(replica, more.number);
        if !knew_past && peer.meeting.knows_past() {
            // One that had left nothing there may have come back since: then it is named only now.
            peer.meeting.goal.iter_mut().for_each(|goal| goal.raise_all(peer.seen.iter()));
        }
        if !past.is_empty() {
            peer.past = past;
            peer.tell_by(now + ACK_WAIT);
        }
        peer.asks = false;
        peer.floor = peer.floor.max(have.floor);
        peer.is_partial = have.is_partial;
        (peer.has_bound, peer.has_file) = (more.has_bound, more.has_file);
        let has_heard = self.leaving.is_some_and(|leaving| peer.seen.get(self.me) >= leaving);
        peer.last = peer.last.or_else(|| has_heard.then_some(more.number));
        if have.asks {
            // It has met this replica anew, and knows of nothing that was asked of it before.
            peer.told = Vector::default();
            peer.tell_by(now);
            self.copies.ask_again(from, now);
        }
        // What is said to an earlier start of this cache may be news only.
        if peer.meeting.goal.is_none() && (more.is_all || more.met == Met::Unsaid) {
            peer.meeting.goal = Some(peer.seen.clone());
        }
        if is_new {
            let has = peer.seen.get(self.me);
            self.known.replicas.get_mut(self.me)?.readers.add(from.clone(), Some(has));
        }
        for (place, _, has_gap) in seen {
            let change = self.peers.get(from)?.seen.get(place);
            let replica = self.known.replicas.get_mut(place)?;
            let cursor = Cursor { change: change.min(replica.seen), has_gap };
            replica.readers.on_have(now, from, cursor, replica.seen);
            self.trim(place);
        }
        self.wake_waiting(outbox);
        self.forget_loaded();
        self.compare(now, from, more.digest);
        self.review(now, outbox);
        Some(())
    }

    /// A node has named its replica, for the first time in its session or since the cache was opened anew there.
    fn meet(&mut self, now: Duration, node: &NodeInstance, (replica, id): (u32, &ReplicaId)) {
        if self.peers.get(node).is_some_and(|peer| peer.replica.is_some()) {
            self.let_go(node);
        }
        let Some(peer) = self.peers.get_mut(node) else { return };
        // One that was closed and opened again has nothing of what it had.
        let is_same = peer.id.as_ref() == Some(id);
        let seen = if is_same { std::mem::take(&mut peer.seen) } else { Vector::default() };
        let has_left = is_same && peer.has_left;
        let (replica, id) = (Some(replica), Some(id.clone()));
        *peer = Peer { is_up: true, has_left, replica, id, seen, ..Peer::default() };
        peer.tell_by(now);
    }

    /// Two replicas that have seen the same hold the same. If not, one of them has something whose operations nobody
    /// sends any more: a copy brings it.
    fn compare(&mut self, now: Duration, node: &NodeInstance, digest: u64) {
        let (own, seen) = (self.digest(), self.known.seen());
        let Some(peer) = self.peers.get_mut(node) else { return };
        let is_same = own == 0 || digest == 0 || own == digest || !peer.seen.is_same(&seen);
        peer.is_equal = own != 0 && own == digest;
        peer.is_searched |= peer.is_equal;
        let both = (own, digest);
        peer.difference = match peer.difference {
            Difference::Kept(known) if known == both => return,
            _ if is_same => Difference::None,
            Difference::Found(known, at) if known == both && now < at + REPEAT_MIN => return,
            Difference::Found(known, _) | Difference::Lasting(known) if known == both => {
                Difference::Lasting(both)
            }
            Difference::None
            | Difference::Found(..)
            | Difference::Lasting(_)
            | Difference::Kept(_) => Difference::Found(both, now),
        };
    }

    /// A digest of the writes that are held and do not expire; 0 if that says nothing.
    pub(super) fn digest(&self) -> u64 {
        if self.known.is_bounded || self.copies.is_copying() {
            return 0;
        }
        let digests = self.content.digests().filter_map(|(place, digest)| {
            let id = self.known.replicas.get(place)?.id.digest();
            Some(xxh3_64(&[id.to_le_bytes(), digest.to_le_bytes()].concat()))
        });
        digests.fold(1, |all, digest| all ^ digest).max(1)
    }

    /// Asks others for what they have, if they may have said it in vain.
    pub(super) fn ask_anew(&mut self, now: Duration) {
        if self.known.replicas.take_come_back() {
            self.ask_all(now);
        }
    }

    /// Has all others say again what they have.
    fn ask_all(&mut self, now: Duration) {
        for peer in self.peers.values_mut().filter(|peer| peer.is_known()) {
            peer.asks = true;
            peer.tell_by(now);
        }
    }

    /// Tells the nodes that are due what this replica has.
    pub(super) fn tell(&mut self, now: Duration, outbox: &mut Outbox) {
        let is_due = |peer: &Peer| peer.next_tell().is_some_and(|at| at <= now);
        let due = self.peers.iter().filter(|(_, peer)| is_due(peer));
        for node in due.map(|(node, _)| node.clone()).collect::<Vec<_>>() {
            self.tell_one(now, &node, outbox);
        }
    }

    fn tell_one(&mut self, now: Duration, node: &NodeInstance, outbox: &mut Outbox) -> Option<()> {
        let (is_partial, has_bound) = (self.is_partial(), self.known.is_bounded);
        let (digest, is_leaving) = (self.digest(), self.leaving.is_some());
        let has_file = self.has_file();
        let start = |peer: &Peer| peer.id.as_ref().map(|id| id.start);
        let met = self.peers.get(node).filter(|peer| self.has_reached(peer)).and_then(start);
        let me = self.known.replicas.get(self.me)?;
        let (id, floor, number) = (me.id.clone(), me.log.floor, me.seen);
        let peer = self.peers.get_mut(node)?;
        let repeats = peer.have_at.is_none_or(|at| at > now);
        let (is_all, mut seen) = (peer.told.iter().next().is_none(), Vec::new());
        for (place, replica) in self.known.replicas.iter() {
            // Whoever sends operations gets an answer, also if they were no news.
            let is_sender = peer.replica == Some(place) || replica.inflow.relay() == Some(node);
            let is_recent = repeats && now < replica.changed_at + RECENT;
            if replica.seen > peer.told.get(place) || is_sender || is_recent {
                seen.push((
                    replica.id.clone(),
                    replica.seen,
                    replica.inflow.has_gap() && is_sender,
                ));
                peer.told.raise(place, replica.seen);
            }
        }
        let past = std::mem::take(&mut peer.past).into_iter();
        let past = past.map(|id| (id.clone(), self.known.replicas.seen_of(&id)));
        let is_all_past = std::mem::take(&mut peer.meeting.wants_past);
        let past = if is_all_past {
            self.known.replicas.past().map(|(id, number)| (id.clone(), number)).collect()
        } else {
            past.collect()
        };
        let past_digest = self.known.replicas.past_digest();
        let asks = peer.replica.is_none() || peer.asks || peer.meeting.asks_again(now);
        peer.have_at = None;
        if asks {
            // Until it has answered, it may not have heard anything.
            peer.told = Vector::default();
        }
        peer.pause = if repeats { REPEAT_MAX.min(2 * peer.pause) } else { REPEAT_MIN };
        peer.repeat_at = Some(now + peer.pause);
        peer.unacked_bytes = 0;
        peer.meeting.is_told = met.is_some();
        let met = met.map_or(Met::NotYet, Met::All);
        let more = MoreHave {
            digest,
            has_bound,
            number,
            past,
            past_digest,
            is_all_past,
            met,
            is_leaving,
            is_all,
            has_file,
        };
        let have = Have { replica: id, seen, floor, asks, is_partial };
        Self::send(node, HAVE, Need::Required, &encode(&(have, more)), outbox);
        Some(())
    }

    /// When a node is told next.
    pub(super) fn next_tell(&self) -> Option<Duration> {
        self.peers.values().filter_map(Peer::next_tell).min()
    }

    /// Forgets nodes that were away for too long, and replicas that have left nothing.
    pub(super) fn tidy(&mut self, now: Duration) {
        if self.next_tidy().is_none_or(|at| at > now) {
            return;
        }
        if self.copies.is_copying() || !self.servings.is_empty() {
            self.tidying.at = now + RETRY_MIN;
            return;
        }
        self.tidying.at = now + TIDY_PAUSE;
        let is_awaited = |peer: &Peer| peer.is_up || now < peer.down_at + ABSENCE_MAX;
        let before = self.peers.len();
        self.peers.retain(|_, peer| is_awaited(peer));
        if self.peers.len() < before {
            self.forget_operations();
        }
        let named = self.named();
        let has_nothing = |(place, replica): &(u32, &Replica)| {
            !named.contains(place) && self.content.held(*place) == 0 && replica.log.is_empty()
        };
        let over: Vec<_> = self.known.replicas.iter().filter(has_nothing).map(|it| it.0).collect();
        for place in over {
            self.known.forget(place);
            self.peers.values_mut().for_each(|peer| peer.forget(place));
        }
        self.tidying.len = TIDY_LEN_MIN.max(2 * self.known.replicas.len());
        self.ask_who_lacks(now);
    }

    /// Who seems to lack operations of a lost replica is told of them again, and asked what it has: either may have been
    /// said in vain. So is who may have what is missing here.
    fn ask_who_lacks(&mut self, now: Duration) {
        let needed = if self.known.is_bounded { Vector::default() } else { self.needed() };
        let direct: BTreeSet<_> = self.connected().filter_map(|(_, peer)| peer.replica).collect();
        let kept = self.known.replicas.iter().filter(|(_, replica)| !replica.log.is_empty());
        let lost = kept.filter(|(place, _)| *place != self.me && !direct.contains(place));
        let lost: Vec<_> = lost.map(|(place, replica)| (place, replica.seen)).collect();
        for peer in self.peers.values_mut().filter(|peer| peer.is_known()) {
            let lacks = |(place, seen): &(u32, u64)| peer.seen.get(*place) < *seen;
            if lost.iter().any(lacks) || !peer.seen.covers(&needed) {
                (peer.asks, peer.told) = (true, Vector::default());
                peer.tell_by(now);
            }
        }
    }

    /// The places of the replicas that are connected, or that something else names than their own writes and operations.
    fn named(&self) -> BTreeSet<u32> {
        let replicas = &self.known.replicas;
        let news = |(place, number): &(u32, u64)| *number > replicas.seen(*place);
        let news = self.peers.values().flat_map(|peer| peer.seen.iter()).filter(news);
        let direct = self.connected().filter_map(|(_, peer)| peer.replica);
        let logs = replicas.iter().flat_map(|(_, replica)| replica.log.named());
        let named = direct.chain(news.map(|(place, _)| place)).chain(logs);
        named.chain(self.known.named()).chain([self.me]).collect()
    }

    /// When [`State::tidy`] has something to do next: there are replicas that are not connected.
    pub(super) fn next_tidy(&self) -> Option<Duration> {
        let known = self.peers.values().filter(|peer| peer.is_known()).count();
        let is_tidy = self.known.replicas.len() <= known + 1 && self.peers.len() == known;
        (!is_tidy).then_some(self.tidying.at)
    }

    /// Forgets the operations that all others have.
    pub(super) fn forget_operations(&mut self) {
        let places: Vec<_> = self.known.replicas.iter().map(|(place, _)| place).collect();
        places.into_iter().for_each(|place| self.trim(place));
    }

    /// Forgets the operations of one replica that all others have.
    pub(super) fn trim(&mut self, place: u32) {
        let is_other = |peer: &&Peer| peer.is_served() && peer.replica != Some(place);
        let others = self.peers.values().filter(is_other);
        let least = others.map(|peer| peer.seen.get(place)).min();
        if let Some(replica) = self.known.replicas.get_mut(place) {
            replica.log.trim(least.unwrap_or(u64::MAX).min(replica.seen));
        }
    }
}
