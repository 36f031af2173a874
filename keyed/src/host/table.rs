//! The keys of a host, by slot: their actors, and the values of those that have none.
//!
//! Invariant: a key has an actor or resting values, never both. While it has an actor, its values are in the handoff.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use starlings_registry::proto::names::Value;
use starlings_runtime::{Encoded, Handoff, NodeInstance, Reply};
use tokio::time::Instant;

use super::lives::Resident;
use super::{Failure, Found, Refusal};
use crate::proto::Slot;

/// Values that are dropped at a time. Count: some 0.1 s, and more than a host starts actors until its next step.
const THINNED_MAX: usize = 1 << 18;

pub(super) struct Table {
    slots: Vec<Keys>,
    /// The keys with resting values, the oldest first.
    ages: BTreeSet<(Instant, Slot, Arc<str>)>,
    /// How many lives and resting values there are, and what these weigh.
    lives_len: usize,
    values_len: usize,
    bytes: usize,
}

/// What the host does with a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Stage {
    /// It starts no actors in it, and tells nobody of them.
    #[default]
    Shut,
    Open,
    /// It waits for the ends of its actors.
    Draining,
}

#[derive(Default)]
struct Keys {
    stage: Stage,
    lives: BTreeMap<Arc<str>, Life>,
    resting: BTreeMap<Arc<str>, Resting>,
    awaited: BTreeMap<Arc<str>, Awaited>,
    /// Also while another node has the slot.
    kept: BTreeSet<Arc<str>>,
}

/// The actor of a key.
pub(super) struct Life {
    pub(super) handoff: Arc<Handoff>,
    pub(super) phase: Phase,
    /// Whether its slot has gone on without it.
    pub(super) is_late: bool,
}

/// The late actor of a key, which an earlier host of its slot still runs.
pub(super) struct Awaited {
    pub(super) on: NodeInstance,
    pub(super) until: Instant,
}

pub(super) enum Phase {
    /// With the caller that came first. Others ask again.
    Starting(Option<Reply<Result<Found, Refusal>>>),
    Running(Running),
    /// The host has asked it to end.
    Ending(Resident),
    /// Its start has failed, or it is kept and has ended at once: no actor starts for a while.
    Paused(Option<Box<Failure>>),
}

pub(super) struct Running {
    pub(super) resident: Resident,
    pub(super) born_at: Instant,
    /// When it was last known to be in use, and how many messages it had taken then.
    pub(super) used_at: Instant,
    pub(super) handled: u64,
}

struct Resting {
    values: Vec<Encoded>,
    since: Instant,
}

impl Table {
    pub(super) fn new(slots: u16) -> Self {
        let slots = (0..slots).map(|_| Keys::default()).collect();
        Self { slots, ages: BTreeSet::new(), lives_len: 0, values_len: 0, bytes: 0 }
    }

    /// Lives, resting values, and the weight of these.
    pub(super) const fn counts(&self) -> [usize; 3] {
        [self.lives_len, self.values_len, self.bytes]
    }

    pub(super) fn stage(&self, slot: Slot) -> Stage {
        self.keys(slot).map(|keys| keys.stage).unwrap_or_default()
    }

    pub(super) fn set_stage(&mut self, slot: Slot, stage: Stage) {
        self.keys_mut(slot).into_iter().for_each(|keys| keys.stage = stage);
    }

    fn keys(&self, slot: Slot) -> Option<&Keys> {
        self.slots.get(usize::from(slot))
    }

    fn keys_mut(&mut self, slot: Slot) -> Option<&mut Keys> {
        self.slots.get_mut(usize::from(slot))
    }
}

/// Lives.
impl Table {
    pub(super) fn life(&mut self, slot: Slot, key: &str) -> Option<&mut Life> {
        self.keys_mut(slot)?.lives.get_mut(key)
    }

    /// The lives of a slot, each with its key and whether that is kept.
    pub(super) fn lives(
        &mut self,
        slot: Slot,
    ) -> impl Iterator<Item = (&Arc<str>, &mut Life, bool)> {
        self.keys_mut(slot).into_iter().flat_map(|Keys { lives, kept, .. }| {
            lives.iter_mut().map(|(key, life)| (key, life, kept.contains(key)))
        })
    }

    pub(super) fn has_lives(&self, slot: Slot) -> bool {
        self.keys(slot).is_some_and(|keys| !keys.lives.is_empty())
    }

    /// Gives a key a life, and that life the values of the key.
    pub(super) fn begin(&mut self, slot: Slot, key: Arc<str>, phase: Phase) -> Arc<Handoff> {
        let handoff = Arc::<Handoff>::default();
        self.wake(slot, &key).into_iter().for_each(|value| handoff.give(value));
        if let Some(keys) = self.keys_mut(slot) {
            keys.lives.insert(key, Life { handoff: Arc::clone(&handoff), phase, is_late: false });
            self.lives_len += 1;
        }
        handoff
    }

    /// Removes the life of a key: what it has left rests. Gives its last phase, and whether it was late.
    pub(super) fn end(&mut self, slot: Slot, key: &str) -> Option<(Phase, bool)> {
        let (key, Life { handoff, phase, is_late }) =
            self.keys_mut(slot)?.lives.remove_entry(key)?;
        self.lives_len -= 1;
        handoff.take_left().into_iter().for_each(|value| self.rest(slot, Arc::clone(&key), value));
        Some((phase, is_late))
    }

    /// Removes the lives of a slot that are pauses.
    pub(super) fn end_pauses(&mut self, slot: Slot) {
        let paused = self.lives(slot).filter(|(_, life, _)| matches!(life.phase, Phase::Paused(_)));
        let keys = paused.map(|(key, ..)| Arc::clone(key));
        keys.collect::<Vec<_>>().iter().for_each(|key| drop(self.end(slot, key)));
    }
}

/// Values.
impl Table {
    /// Takes a value that another life has left.
    pub(super) fn give(&mut self, slot: Slot, Value { key, encoded }: Value) {
        match self.life(slot, &key) {
            Some(life) => life.handoff.give(encoded),
            None => self.rest(slot, key.into(), encoded),
        }
    }

    /// Takes the resting values of a key.
    pub(super) fn take_values(&mut self, slot: Slot, key: &str) -> impl Iterator<Item = Value> {
        self.wake(slot, key).into_iter().map(|encoded| Value { key: key.to_owned(), encoded })
    }

    /// The same for all keys of a slot, the oldest first.
    pub(super) fn take_all_values(&mut self, slot: Slot) -> Vec<Value> {
        let mut values = Vec::new();
        self.oldest_first(slot)
            .iter()
            .for_each(|(_, key)| values.extend(self.take_values(slot, key)));
        values
    }

    /// Drops the oldest values until all weigh no more than this, but none that has rested for less than a time. Gives
    /// how many.
    pub(super) fn thin(&mut self, bytes_max: usize, rested_min: Duration) -> usize {
        let (now, len) = (Instant::now(), self.values_len);
        while self.bytes > bytes_max
            && len - self.values_len < THINNED_MAX
            && let Some((since, slot, key)) = self.ages.first().cloned()
            && since + rested_min <= now
        {
            self.wake(slot, &key);
        }
        len - self.values_len
    }

    fn oldest_first(&self, slot: Slot) -> Vec<(Instant, Arc<str>)> {
        let resting = self.keys(slot).into_iter().flat_map(|keys| &keys.resting);
        let mut all: Vec<_> = resting.map(|(key, it)| (it.since, Arc::clone(key))).collect();
        all.sort_unstable();
        all
    }

    fn rest(&mut self, slot: Slot, key: Arc<str>, value: Encoded) {
        let Some(keys) = self.slots.get_mut(usize::from(slot)) else { return };
        (self.values_len, self.bytes) =
            (self.values_len + 1, self.bytes + Value::weigh(&key, &value));
        let new = |key: &Arc<str>| {
            let since = Instant::now();
            self.ages.insert((since, slot, Arc::clone(key)));
            Resting { values: Vec::with_capacity(1), since }
        };
        keys.resting.entry(key).or_insert_with_key(new).values.push(value);
    }

    fn wake(&mut self, slot: Slot, key: &str) -> Vec<Encoded> {
        let resting = self.keys_mut(slot).and_then(|keys| keys.resting.remove_entry(key));
        let Some((owned, Resting { values, since })) = resting else { return Vec::new() };
        self.ages.remove(&(since, slot, owned));
        self.values_len -= values.len();
        self.bytes -= values.iter().map(|value| Value::weigh(key, value)).sum::<usize>();
        values
    }
}

/// Late actors of other hosts.
impl Table {
    pub(super) fn awaited(&self, slot: Slot, key: &str) -> Option<&Awaited> {
        self.keys(slot)?.awaited.get(key)
    }

    pub(super) fn await_end(&mut self, slot: Slot, key: &str, awaited: Awaited) {
        if let Some(keys) = self.keys_mut(slot) {
            keys.awaited.insert(key.into(), awaited);
        }
    }

    pub(super) fn keep_awaited(&mut self, slot: Slot, stays: impl Fn(&str, &Awaited) -> bool) {
        if let Some(keys) = self.keys_mut(slot) {
            keys.awaited.retain(|key, awaited| stays(key, awaited));
        }
    }

    pub(super) fn take_awaited(&mut self, slot: Slot) -> BTreeMap<Arc<str>, Awaited> {
        self.keys_mut(slot).map(|keys| std::mem::take(&mut keys.awaited)).unwrap_or_default()
    }
}

/// Kept keys.
impl Table {
    pub(super) fn kept(&self, slot: Slot) -> Vec<Arc<str>> {
        self.keys(slot).into_iter().flat_map(|keys| &keys.kept).cloned().collect()
    }

    pub(super) fn kept_len(&self, slot: Slot) -> usize {
        self.keys(slot).map_or(0, |keys| keys.kept.len())
    }

    pub(super) fn is_kept(&self, slot: Slot, key: &str) -> bool {
        self.keys(slot).is_some_and(|keys| keys.kept.contains(key))
    }

    pub(super) fn set_kept(&mut self, slot: Slot, key: &str, is_kept: bool) {
        match self.keys_mut(slot) {
            Some(keys) if is_kept => drop(keys.kept.insert(key.into())),
            Some(keys) => drop(keys.kept.remove(key)),
            None => {}
        }
    }

    pub(super) fn clear_kept(&mut self) {
        self.slots.iter_mut().for_each(|keys| keys.kept.clear());
    }
}
