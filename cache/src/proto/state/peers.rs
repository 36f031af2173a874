//! The other nodes that run the cache: what each of them has, and what it has been told.

use std::collections::BTreeSet;
use std::time::Duration;

use starlings_replication::proto::Output;
use starlings_replication::proto::batch::{Message, Need, encode};
use starlings_replication::proto::readers::{Have as Cursor, REFUSED_MIN, RETRY_MIN};
use starlings_replication::proto::reading::ACK_WAIT;
use starlings_runtime::NodeInstance;
use xxhash_rust::xxh3::xxh3_64;

use super::peer_sync::PeerSync;
use super::{Event, Outbox, State};
use crate::proto::entry::Dot;
use crate::proto::log::Extent;
use crate::proto::replicas::{Replica, ReplicaId};
use crate::proto::seen::Vector;
use crate::proto::wire::{HAVE, Have, LEAVE, Leave, Met, MoreHave, read_more};

/// How long the operations that a lost replica lacks are kept for its return. After that, or if there are too many
/// ([`LOG_MIN`](super::LOG_MIN)), it gets a full sync.
const ABSENCE_MAX: Duration = Duration::from_secs(24 * 3600);

/// The time after which a `Have` is repeated, in case a message was lost. It doubles up to [`REPEAT_MAX`] while nothing
/// changes.
const REPEAT_MIN: Duration = Duration::from_secs(2);

/// The longest time between two repetitions. With 60 s, ten idle caches send about 20 B/s to each peer.
const REPEAT_MAX: Duration = Duration::from_secs(60);

/// How long a replica is included in repeated `Have` messages after its seen number last changed.
const RECENT: Duration = Duration::from_secs(300);

/// How often to check for replicas that can be retired. The check also runs when the number of replicas has doubled.
const TIDY_PAUSE: Duration = Duration::from_secs(60);

/// The number of replicas below which the check never runs early.
const TIDY_LEN_MIN: usize = 64;

/// When to check next for peers to forget and replicas to retire.
#[derive(Debug)]
pub(super) struct Cleanup {
    at: Duration,
    /// The number of replicas at which the check runs early.
    len: usize,
}

impl Default for Cleanup {
    fn default() -> Self {
        Self { at: Duration::ZERO, len: TIDY_LEN_MIN }
    }
}

/// What is known of another node that runs the cache.
#[derive(Debug, Default)]
pub(super) struct Peer {
    pub(super) is_up: bool,
    /// When the peer was lost.
    down_at: Duration,
    /// Whether the peer is closing the cache. Nobody waits for it then, and nothing is kept for it once it disconnects.
    pub(super) has_left: bool,
    /// The index of its replica, once it has identified itself in this session.
    pub(super) replica: Option<u32>,
    /// The id of its replica when it was last heard from.
    id: Option<ReplicaId>,
    /// The operations that it has, by replica.
    pub(super) seen: Vector,
    /// This replica's operations as they were last reported to the peer.
    told: Vector,
    /// The replicas that the peer has named and that are retired here. The next `Have` confirms that they are known.
    past: Vec<ReplicaId>,
    /// The peer has trimmed its own operations up to this number.
    pub(super) floor: u64,
    /// Whether the peer may be missing entries that were not removed.
    pub(super) is_partial: bool,
    pub(super) sync: PeerSync,
    /// The bytes of operations received from the peer since the last `Have` to it.
    pub(super) unacked_bytes: usize,
    /// Whether to ask the peer to report its whole state again.
    asks: bool,
    /// When the next `Have` with news is due.
    have_at: Option<Duration>,
    /// When the next repeated `Have` is due, and the current interval between repetitions.
    repeat_at: Option<Duration>,
    pause: Duration,
    pub(super) difference: Difference,
    /// Whether the peer has a size limit or an idle limit.
    pub(super) has_bound: bool,
    /// Whether it has a file.
    pub(super) has_file: bool,
    /// The number of operations that the peer had made when it heard that this replica is leaving.
    pub(super) last: Option<u64>,
    /// Whether the peer is known to have none of the writes that are missing here, although it may be missing some
    /// itself.
    pub(super) is_searched: bool,
    /// Whether the peer held the same writes when it was last heard from.
    pub(super) is_equal: bool,
}

/// Whether a peer holds different writes, although both replicas have seen the same operations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Difference {
    #[default]
    None,
    /// The two digests, and when they were found to differ. Messages in flight may still resolve the difference.
    Found((u64, u64), Duration),
    /// The difference has persisted, so a full sync is needed.
    Lasting((u64, u64)),
    /// A full sync did not resolve the difference.
    Kept((u64, u64)),
}

impl Peer {
    /// Whether the peer may have some of the writes that are missing here.
    pub(super) const fn may_have_more(&self) -> bool {
        !self.is_partial || !self.is_searched
    }

    /// Whether operations are kept for it, until it has them.
    pub(super) const fn is_served(&self) -> bool {
        self.is_up || !self.has_left
    }

    /// Whether the peer is connected and has identified its replica.
    pub(super) const fn is_known(&self) -> bool {
        self.is_up && self.replica.is_some()
    }

    /// Schedules a `Have` to the peer for `at` at the latest.
    pub(super) fn schedule_have(&mut self, at: Duration) {
        self.have_at = Some(self.have_at.map_or(at, |earlier| earlier.min(at)));
    }

    fn next_have(&self) -> Option<Duration> {
        self.have_at.into_iter().chain(self.repeat_at).min()
    }

    /// Schedules a `Have` if the peer lacks operations up to `floor`, which were trimmed here.
    pub(super) fn on_forgotten(&mut self, replica: u32, floor: u64) {
        if self.is_up && self.seen.get(replica) < floor {
            self.schedule_have(Duration::ZERO);
        }
    }

    pub(super) fn forget(&mut self, replica: u32) {
        let vectors = [&mut self.seen, &mut self.told].into_iter().chain(&mut self.sync.goal);
        for vector in vectors {
            vector.clear(replica);
        }
    }
}

impl State {
    /// The connected nodes that run the cache.
    pub(super) fn connected(&self) -> impl Iterator<Item = (&NodeInstance, &Peer)> {
        self.peers.iter().filter(|(_, peer)| peer.is_up)
    }

    /// Whether a replica is directly connected.
    pub(super) fn is_direct(&self, replica: u32) -> bool {
        self.connected().any(|(_, peer)| peer.replica == Some(replica))
    }

    pub(super) fn on_up(&mut self, now: Duration, node: &NodeInstance) {
        // All other incarnations of the node have ended, whatever its clock says.
        let is_other_incarnation =
            |other: &&NodeInstance| other.node == node.node && *other != node;
        for incarnation in
            self.peers.keys().filter(is_other_incarnation).cloned().collect::<Vec<_>>()
        {
            self.detach(&incarnation);
            self.peers.remove(&incarnation);
        }
        self.detach(node);
        let Peer { seen, id, has_bound, .. } = self.peers.remove(node).unwrap_or_default();
        let met = Peer { is_up: true, id, seen, has_bound, have_at: Some(now), ..Peer::default() };
        self.peers.insert(node.clone(), met);
        self.forget_operations();
        self.tidy(now);
    }

    pub(super) fn on_down(&mut self, now: Duration, node: &NodeInstance, outbox: &mut Outbox) {
        self.detach(node);
        self.miss(now, node);
        if let Some(peer) = self.peers.get_mut(node) {
            peer.is_up = false;
            peer.down_at = now;
            peer.replica = None;
            peer.have_at = None;
            peer.repeat_at = None;
        }
        self.forget_left();
        if self.context.replicas.len() >= self.cleanup.len {
            self.cleanup.at = now;
        }
        self.forget_operations();
        self.request_missing(now, outbox);
    }

    /// Stops sending to a node, and stops expecting anything from it.
    fn detach(&mut self, node: &NodeInstance) {
        for (_, replica) in self.context.replicas.iter_mut() {
            replica.readers.remove(node);
            replica.inflow.detach(node);
        }
        self.sync_receiver.detach(node);
        self.outgoing_syncs.detach(node);
    }

    pub(super) fn on_refused(&mut self, now: Duration, node: &NodeInstance) {
        for (_, replica) in self.context.replicas.iter_mut() {
            replica.readers.on_refused(now, node);
        }
        self.outgoing_syncs.on_refused(now, node);
        if let Some(peer) = self.peers.get_mut(node).filter(|peer| peer.is_up) {
            peer.told = Vector::default();
            peer.schedule_have(now + REFUSED_MIN);
        }
    }

    /// Announces that the cache is closing, so that nobody waits for this replica. An empty operation follows the
    /// announcement, so its acknowledgement shows that a peer has heard it.
    pub(super) fn leave(&mut self, now: Duration, outbox: &mut Outbox) {
        let Dot { number, .. } = self.log_operation(0, Dot::NONE, Extent::Write);
        self.leaving = Some(number);
        let Some(replica) = self.me().cloned() else { return };
        let leave = encode(&Leave { replica, number });
        for (node, _) in self.connected() {
            Self::send(node, LEAVE, Need::Optional, &leave, outbox);
        }
        // Ask explicitly, because peers rarely report what they have of other replicas.
        self.ask_all(now);
        self.share(now, outbox);
    }

    /// Handles a peer's announcement that it is closing its cache. Its data is in flight, or other replicas have it.
    pub(super) fn on_leave(
        &mut self,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (leave, _) = message.read::<Leave>()?;
        let peer = self.peers.get_mut(from)?;
        // The peer may not have identified itself yet.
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

    /// Wakes the callers that wait for confirmation, after a peer has identified itself, acknowledged something, or left.
    fn wake_waiting(&self, outbox: &mut Outbox) {
        if self.waiting > 0 {
            outbox.push(Output::Event(Event::Confirmed));
        }
    }

    /// Handles a peer's report of what it has.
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
        let knew_past = !is_new && peer.sync.knows_past();
        let replica = self.context.replicas.place(&have.replica)?;
        let mut seen = Vec::with_capacity(have.seen.len());
        let mut past = Vec::new();
        for (id, number, has_gap) in &have.seen {
            if self.context.replicas.is_past(id, *number) {
                past.push(id.clone());
            } else {
                seen.push((self.context.replicas.place(id)?, *number, *has_gap));
            }
        }
        if is_new {
            self.meet(now, from, replica, &have.replica);
        }
        self.on_met(now, from, is_new || have.asks, &more)?;
        let peer = self.peers.get_mut(from)?;
        peer.seen.raise_all(seen.iter().map(|(place, number, _)| (*place, *number)));
        peer.seen.raise(replica, more.number);
        if !knew_past
            && peer.sync.knows_past()
            && let Some(goal) = &mut peer.sync.goal
        {
            // A replica that the peer had retired may have become active again, in which case it is first named now.
            goal.raise_all(peer.seen.iter());
        }
        if !past.is_empty() {
            peer.past = past;
            peer.schedule_have(now + ACK_WAIT);
        }
        peer.asks = false;
        peer.floor = peer.floor.max(have.floor);
        peer.is_partial = have.is_partial;
        peer.has_bound = more.has_bound;
        peer.has_file = more.has_file;
        let has_heard = self.leaving.is_some_and(|leaving| peer.seen.get(self.me) >= leaving);
        peer.last = peer.last.or_else(|| has_heard.then_some(more.number));
        if have.asks {
            // The peer has met this replica anew, and knows nothing of earlier requests.
            peer.told = Vector::default();
            peer.schedule_have(now);
            self.sync_receiver.ask_again(from, now);
        }
        // A `Have` meant for an earlier opening of this cache may list only changes, so it cannot serve as the goal.
        if peer.sync.goal.is_none() && (more.is_all || more.met == Met::Unsaid) {
            peer.sync.goal = Some(peer.seen.clone());
        }
        if is_new {
            let has = peer.seen.get(self.me);
            self.context.replicas.get_mut(self.me)?.readers.add(from.clone(), Some(has));
        }
        for (place, _, has_gap) in seen {
            let change = self.peers.get(from)?.seen.get(place);
            let replica = self.context.replicas.get_mut(place)?;
            let cursor = Cursor { change: change.min(replica.seen), has_gap };
            replica.readers.on_have(now, from, cursor, replica.seen);
            self.trim(place);
        }
        self.wake_waiting(outbox);
        self.forget_loaded();
        self.compare(now, from, more.digest);
        self.request_missing(now, outbox);
        Some(())
    }

    /// Handles a node that identifies its replica for the first time in its session, or after reopening the cache.
    fn meet(&mut self, now: Duration, node: &NodeInstance, replica: u32, id: &ReplicaId) {
        if self.peers.get(node).is_some_and(|peer| peer.replica.is_some()) {
            self.detach(node);
        }
        let Some(peer) = self.peers.get_mut(node) else { return };
        // A cache that was closed and reopened has none of its earlier data.
        let is_same = peer.id.as_ref() == Some(id);
        let seen = if is_same { std::mem::take(&mut peer.seen) } else { Vector::default() };
        let has_left = is_same && peer.has_left;
        let replica = Some(replica);
        let id = Some(id.clone());
        *peer = Peer { is_up: true, has_left, replica, id, seen, ..Peer::default() };
        peer.schedule_have(now);
    }

    /// Compares digests. Two replicas that have seen the same operations must hold the same writes. If they do not, one
    /// of them has writes whose operations are not sent any more, and a full sync repairs that.
    fn compare(&mut self, now: Duration, node: &NodeInstance, digest: u64) {
        let own = self.digest();
        let seen = self.context.seen();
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

    /// A digest of the held writes that do not expire, or 0 if it would be meaningless.
    pub(super) fn digest(&self) -> u64 {
        if self.context.is_bounded || self.sync_receiver.is_syncing() {
            return 0;
        }
        let digests = self.content.digests().filter_map(|(place, digest)| {
            let id = self.context.replicas.get(place)?.id.digest();
            Some(xxh3_64(&[id.to_le_bytes(), digest.to_le_bytes()].concat()))
        });
        digests.fold(1, |all, digest| all ^ digest).max(1)
    }

    /// Asks all peers to report again if a retired replica has become active, since their earlier reports of it were
    /// ignored.
    pub(super) fn ask_anew(&mut self, now: Duration) {
        if self.context.replicas.take_come_back() {
            self.ask_all(now);
        }
    }

    /// Asks all peers to report again what they have.
    fn ask_all(&mut self, now: Duration) {
        for peer in self.peers.values_mut().filter(|peer| peer.is_known()) {
            peer.asks = true;
            peer.schedule_have(now);
        }
    }

    /// Sends a `Have` to each peer that is due for one.
    pub(super) fn send_due_haves(&mut self, now: Duration, outbox: &mut Outbox) {
        let is_due = |peer: &Peer| peer.next_have().is_some_and(|at| at <= now);
        let due = self.peers.iter().filter(|(_, peer)| is_due(peer));
        for node in due.map(|(node, _)| node.clone()).collect::<Vec<_>>() {
            self.send_have(now, &node, outbox);
        }
    }

    fn send_have(&mut self, now: Duration, node: &NodeInstance, outbox: &mut Outbox) -> Option<()> {
        let is_partial = self.is_partial();
        let has_bound = self.context.is_bounded;
        let digest = self.digest();
        let is_leaving = self.leaving.is_some();
        let has_file = self.has_file();
        let start = |peer: &Peer| peer.id.as_ref().map(|id| id.start);
        let met = self.peers.get(node).filter(|peer| self.has_reached(peer)).and_then(start);
        let me = self.context.replicas.get(self.me)?;
        let id = me.id.clone();
        let floor = me.log.floor;
        let number = me.seen;
        let peer = self.peers.get_mut(node)?;
        let repeats = peer.have_at.is_none_or(|at| at > now);
        let is_all = peer.told.iter().next().is_none();
        let mut seen = Vec::new();
        for (place, replica) in self.context.replicas.iter() {
            // A peer that sends operations always gets an acknowledgement, even if they were duplicates.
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
        let past = past.map(|id| (id.clone(), self.context.replicas.seen_of(&id)));
        let is_all_past = std::mem::take(&mut peer.sync.wants_past);
        let past = if is_all_past {
            self.context.replicas.past().map(|(id, number)| (id.clone(), number)).collect()
        } else {
            past.collect()
        };
        let past_digest = self.context.replicas.past_digest();
        let asks = peer.replica.is_none() || peer.asks || peer.sync.asks_again(now);
        peer.have_at = None;
        if asks {
            // Until the peer has answered, assume that it has received nothing.
            peer.told = Vector::default();
        }
        peer.pause = if repeats { REPEAT_MAX.min(2 * peer.pause) } else { REPEAT_MIN };
        peer.repeat_at = Some(now + peer.pause);
        peer.unacked_bytes = 0;
        peer.sync.is_told = met.is_some();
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

    /// When the next `Have` is due.
    pub(super) fn next_have(&self) -> Option<Duration> {
        self.peers.values().filter_map(Peer::next_have).min()
    }

    /// Forgets peers that have been away for too long, and retires replicas of which nothing remains.
    pub(super) fn tidy(&mut self, now: Duration) {
        if self.next_tidy().is_none_or(|at| at > now) {
            return;
        }
        if self.sync_receiver.is_syncing() || !self.outgoing_syncs.is_empty() {
            self.cleanup.at = now + RETRY_MIN;
            return;
        }
        self.cleanup.at = now + TIDY_PAUSE;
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
        let over: Vec<_> =
            self.context.replicas.iter().filter(has_nothing).map(|it| it.0).collect();
        for place in over {
            self.context.forget(place);
            for peer in self.peers.values_mut() {
                peer.forget(place);
            }
        }
        self.cleanup.len = TIDY_LEN_MIN.max(2 * self.context.replicas.len());
        self.ask_who_lacks(now);
    }

    /// Exchanges full reports again with each peer that seems to lack operations of a lost replica, since a report in
    /// either direction may have been ignored. The same goes for peers that may have writes that are missing here.
    fn ask_who_lacks(&mut self, now: Duration) {
        let needed = if self.context.is_bounded { Vector::default() } else { self.needed() };
        let direct: BTreeSet<_> = self.connected().filter_map(|(_, peer)| peer.replica).collect();
        let kept = self.context.replicas.iter().filter(|(_, replica)| !replica.log.is_empty());
        let lost = kept.filter(|(place, _)| *place != self.me && !direct.contains(place));
        let lost: Vec<_> = lost.map(|(place, replica)| (place, replica.seen)).collect();
        for peer in self.peers.values_mut().filter(|peer| peer.is_known()) {
            let lacks = |(place, seen): &(u32, u64)| peer.seen.get(*place) < *seen;
            if lost.iter().any(lacks) || !peer.seen.covers(&needed) {
                peer.asks = true;
                peer.told = Vector::default();
                peer.schedule_have(now);
            }
        }
    }

    /// The indices of the replicas that are connected, or are referred to by something other than their own writes and
    /// operations.
    fn named(&self) -> BTreeSet<u32> {
        let replicas = &self.context.replicas;
        let news = |(place, number): &(u32, u64)| *number > replicas.seen(*place);
        let news = self.peers.values().flat_map(|peer| peer.seen.iter()).filter(news);
        let direct = self.connected().filter_map(|(_, peer)| peer.replica);
        let logs = replicas.iter().flat_map(|(_, replica)| replica.log.named());
        let named = direct.chain(news.map(|(place, _)| place)).chain(logs);
        named.chain(self.context.named()).chain([self.me]).collect()
    }

    /// When [`State::tidy`] is next due. It has work only if some replicas are not connected.
    pub(super) fn next_tidy(&self) -> Option<Duration> {
        let known = self.peers.values().filter(|peer| peer.is_known()).count();
        let is_tidy = self.context.replicas.len() <= known + 1 && self.peers.len() == known;
        (!is_tidy).then_some(self.cleanup.at)
    }

    /// Trims the operations that all peers have.
    pub(super) fn forget_operations(&mut self) {
        let places: Vec<_> = self.context.replicas.iter().map(|(place, _)| place).collect();
        for place in places {
            self.trim(place);
        }
    }

    /// Trims the operations of one replica that all peers have.
    pub(super) fn trim(&mut self, place: u32) {
        let is_other = |peer: &&Peer| peer.is_served() && peer.replica != Some(place);
        let others = self.peers.values().filter(is_other);
        let least = others.map(|peer| peer.seen.get(place)).min();
        if let Some(replica) = self.context.replicas.get_mut(place) {
            replica.log.trim(least.unwrap_or(u64::MAX).min(replica.seen));
        }
    }
}
