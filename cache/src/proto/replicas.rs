//! The replicas that this one has heard of.
//!
//! Each replica numbers its operations from 1 on. An operation makes a write, removes one, or both. All others get the
//! operations in order, from the replica itself or from one that has them.
//!
//! Of a replica that has ended, and of which nothing is left, only the number of its last operation is remembered. It
//! goes on from there, should it be named with a later one.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_replication::proto::readers::Readers;
use starlings_runtime::{Incarnation, NodeInstance};
use xxhash_rust::xxh3::xxh3_64;

use super::entry::{Dot, Entry};
use super::inflow::Inflow;
use super::log::Log;

/// Replicas of which something is left. Count; messages that name further ones are refused. 64 Ki.
pub const REPLICAS_MAX: usize = 1 << 16;

/// Replicas that have left nothing, and whose last number is remembered. Count; the oldest go first. Beyond it, a node
/// that was away since, or an old file, may bring back what such a replica had written.
pub(super) const PAST_MAX: usize = 4096;

/// One start of a cache, on one life of a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ReplicaId {
    /// The life of the node.
    pub instance: NodeInstance,
    /// Later starts have greater numbers.
    pub start: u64,
}

impl ReplicaId {
    /// The same on all nodes.
    pub(super) fn digest(&self) -> u64 {
        let NodeInstance { node, incarnation } = &self.instance;
        let numbers = [self.start.to_le_bytes(), incarnation.0.to_le_bytes()].concat();
        xxh3_64(&[node.as_str().as_bytes(), &numbers].concat())
    }
}

#[derive(Debug)]
pub(super) struct Replica {
    pub(super) id: ReplicaId,
    /// The operations up to this number have been applied here. Of its writes up to here, those that are not held are
    /// gone, or missing.
    pub(super) seen: u64,
    /// When that number has changed last.
    pub(super) changed_at: Duration,
    pub(super) log: Log,
    /// The nodes that get its operations from this one.
    pub(super) readers: Readers,
    pub(super) inflow: Inflow,
}

impl Replica {
    fn new(id: ReplicaId, seen: u64) -> Self {
        Self {
            id,
            seen,
            changed_at: Duration::ZERO,
            log: Log::behind(seen),
            readers: Readers::default(),
            inflow: Inflow::default(),
        }
    }
}

/// The last numbers of replicas that have left nothing, by their lives: all replicas forget the same ones.
#[derive(Debug, Default)]
struct Past {
    numbers: BTreeMap<(Incarnation, ReplicaId), u64>,
    digest: u64,
}

impl Past {
    fn mix(&mut self, id: &ReplicaId, number: u64) {
        self.digest ^= xxh3_64(&[id.digest().to_le_bytes(), number.to_le_bytes()].concat());
    }

    fn note(&mut self, id: ReplicaId, number: u64) {
        let number = number.max(self.take(&id));
        self.mix(&id, number);
        self.numbers.insert((id.instance.incarnation, id), number);
        if self.numbers.len() > PAST_MAX
            && let Some(((_, oldest), number)) = self.numbers.pop_first()
        {
            self.mix(&oldest, number);
        }
    }

    fn get(&self, id: &ReplicaId) -> Option<u64> {
        self.numbers.get(&(id.instance.incarnation, id.clone())).copied()
    }

    fn take(&mut self, id: &ReplicaId) -> u64 {
        let number = self.numbers.remove(&(id.instance.incarnation, id.clone()));
        number.iter().for_each(|number| self.mix(id, *number));
        number.unwrap_or(0)
    }

    /// Whether a replica may have been forgotten with the oldest.
    fn may_lack(&self, id: &ReplicaId) -> bool {
        let first = self.numbers.first_key_value().filter(|_| self.numbers.len() >= PAST_MAX);
        first.is_some_and(|((incarnation, first), _)| {
            (id.instance.incarnation, id) < (*incarnation, first)
        })
    }
}

/// All of them.
#[derive(Debug, Default)]
pub(super) struct Replicas {
    /// By place.
    all: Vec<Option<Replica>>,
    /// The places of those that are forgotten, for the next ones.
    free: Vec<u32>,
    places: BTreeMap<ReplicaId, u32>,
    past: Past,
    /// Whether one that had left nothing has come back: who else has seen its operations was not noted meanwhile.
    has_come_back: bool,
}

impl Replicas {
    /// As they were saved, each in its place, with the number up to which its operations had been applied.
    pub(super) fn restored(saved: &[Option<(ReplicaId, u64)>]) -> Self {
        let mut replicas = Self::default();
        for (place, known) in (0..).zip(saved) {
            let known = known.as_ref().filter(|(id, _)| !replicas.places.contains_key(id));
            replicas.places.extend(known.map(|(id, _)| (id.clone(), place)));
            replicas.free.extend(known.is_none().then_some(place));
            replicas.all.push(known.map(|(id, seen)| Replica::new(id.clone(), *seen)));
        }
        replicas
    }

    /// The place of a replica, which is noted if it is new; `None` if there are too many.
    pub(super) fn place(&mut self, id: &ReplicaId) -> Option<u32> {
        match self.places.get(id) {
            Some(place) => Some(*place),
            None if self.places.len() >= REPLICAS_MAX => None,
            None => Some(self.add(id)),
        }
    }

    /// The place of a replica that has left something.
    pub(super) fn find(&self, id: &ReplicaId) -> Option<u32> {
        self.places.get(id).copied()
    }

    /// Gives a new replica a place, however many there are: one's own replica always has one.
    pub(super) fn add(&mut self, id: &ReplicaId) -> u32 {
        let seen = self.past.take(id);
        self.has_come_back |= seen > 0;
        let replica = Some(Replica::new(id.clone(), seen));
        let free = self.free.pop().and_then(|free| Some((free, usize::try_from(free).ok()?)));
        let place = match free.and_then(|(free, at)| Some((free, self.all.get_mut(at)?))) {
            Some((free, slot)) => {
                *slot = replica;
                free
            }
            None => {
                self.all.push(replica);
                u32::try_from(self.all.len() - 1).unwrap_or(u32::MAX)
            }
        };
        self.places.insert(id.clone(), place);
        place
    }

    /// Whether a replica that had left nothing has come back since the last call.
    pub(super) const fn take_come_back(&mut self) -> bool {
        std::mem::replace(&mut self.has_come_back, false)
    }

    /// Whether it is known already that a replica has got so far, and has left nothing.
    pub(super) fn is_past(&self, id: &ReplicaId, number: u64) -> bool {
        self.past.get(id).is_some_and(|last| number <= last)
    }

    /// Forgets a replica but for its last number. Nothing may name its place any more.
    pub(super) fn forget(&mut self, place: u32) {
        let slot = usize::try_from(place).ok().and_then(|place| self.all.get_mut(place));
        if let Some(Replica { id, seen, .. }) = slot.and_then(Option::take) {
            self.places.remove(&id);
            self.free.push(place);
            if seen > 0 {
                self.past.note(id, seen);
            }
        }
    }

    /// A replica had left nothing when this was saved.
    pub(super) fn note_past(&mut self, id: ReplicaId, number: u64) {
        if !self.places.contains_key(&id) {
            self.past.note(id, number);
        }
    }

    /// The replicas that have left nothing, with their last numbers.
    pub(super) fn past(&self) -> impl Iterator<Item = (&ReplicaId, u64)> {
        self.past.numbers.iter().map(|((_, id), number)| (id, *number))
    }

    /// A digest of that.
    pub(super) const fn past_digest(&self) -> u64 {
        self.past.digest
    }

    /// Whether operations of a replica that has left nothing elsewhere were not applied here.
    pub(super) fn lacks(&self, id: &ReplicaId, number: u64) -> bool {
        self.seen_of(id) < number && !self.past.may_lack(id)
    }

    /// How many there are, without those that have left nothing.
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    /// How many places there are.
    pub(super) const fn places(&self) -> usize {
        self.all.len()
    }

    pub(super) fn get(&self, place: u32) -> Option<&Replica> {
        self.all.get(usize::try_from(place).ok()?)?.as_ref()
    }

    pub(super) fn get_mut(&mut self, place: u32) -> Option<&mut Replica> {
        self.all.get_mut(usize::try_from(place).ok()?)?.as_mut()
    }

    /// Up to which number its operations have been applied here.
    pub(super) fn seen(&self, place: u32) -> u64 {
        self.get(place).map_or(0, |replica| replica.seen)
    }

    /// The same by its identity. Of one that has left nothing, its last number.
    pub(super) fn seen_of(&self, id: &ReplicaId) -> u64 {
        let past = || self.past.get(id).unwrap_or(0);
        self.places.get(id).map_or_else(past, |place| self.seen(*place))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &Replica)> {
        (0..).zip(&self.all).filter_map(|(place, replica)| Some((place, replica.as_ref()?)))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (u32, &mut Replica)> {
        (0..).zip(&mut self.all).filter_map(|(place, replica)| Some((place, replica.as_mut()?)))
    }

    /// Of two writes, the one with the later stamp; of two with the same, that of the greater replica.
    pub(super) fn is_later(&self, one: &Entry, other: &Entry) -> bool {
        let order = one.stamp().cmp(&other.stamp());
        let (one, other) = (one.dot(), other.dot());
        let id = |dot: Dot| self.get(dot.replica).map(|replica| &replica.id);
        order.then_with(|| (id(one), one.number).cmp(&(id(other), other.number))).is_gt()
    }
}
