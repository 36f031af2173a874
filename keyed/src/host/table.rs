//! The keys of a host, by shard: their instances, and the values of those that have none.
//!
//! A key has at most one current instance and one that is stopping. The current one does not run `init` until the other
//! has exited.
//!
//! Invariant: a key has a current instance or resting values, never both. The values of an instance are in its handoff.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use starlings_registry::proto::names::Value;
use starlings_runtime::{AnyPid, Encoded, Handoff, NodeInstance, QueuedStart, Reply};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Failure, Found, Refusal};
use crate::proto::Slot;

/// How many values are dropped at a time. That takes about 0.1 s.
const THINNED_MAX: usize = 1 << 18;

pub(super) struct Table {
    shards: Vec<Shard>,
    /// The keys with resting values, the oldest first.
    ages: BTreeSet<(Instant, Slot, Arc<str>)>,
    counts: Counts,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counts {
    /// Current and stopping instances, and keys that are paused after a failed start.
    pub(super) actors: usize,
    pub(super) values: usize,
    pub(super) value_bytes: usize,
}

/// What the host does with a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Stage {
    /// It starts no actors in it, and gives out no pids.
    #[default]
    Shut,
    Open,
    /// It waits for its actors to exit.
    Draining,
}

#[derive(Default)]
struct Shard {
    stage: Stage,
    current: BTreeMap<Arc<str>, Current>,
    stopping: BTreeMap<Arc<str>, Stopping>,
    paused: BTreeMap<Arc<str>, Pause>,
    resting: BTreeMap<Arc<str>, Resting>,
    awaited: BTreeMap<Arc<str>, Awaited>,
    /// Also while another node has the shard.
    kept: BTreeSet<Arc<str>>,
}

/// Distinguishes the instances of one host, in events that may be out of date.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct InstanceId(pub(super) u64);

pub(super) struct Instance {
    pub(super) id: InstanceId,
    /// `None` if the start failed before the actor had a mailbox.
    pub(super) pid: Option<AnyPid>,
    pub(super) handoff: Arc<Handoff>,
}

/// The instance that receives the new messages of a key.
pub(super) struct Current {
    pub(super) instance: Instance,
    pub(super) phase: Phase,
    /// The senders that want its pid once it has started.
    pub(super) askers: Vec<Asker>,
    /// How many instances in a row have failed to start before this one.
    pub(super) failures: u32,
}

pub(super) type Asker = Reply<Result<Found, Refusal>>;

pub(super) enum Phase {
    /// It has a mailbox, but may not run `init` yet.
    Waiting {
        start: oneshot::Sender<()>,
        _untimed: Option<QueuedStart>,
    },
    Starting,
    Running(Usage),
}

pub(super) struct Usage {
    pub(super) started_at: Instant,
    /// When the actor was last known to be in use, and how many messages it had taken then.
    pub(super) used_at: Instant,
    pub(super) handled: u64,
}

/// An instance that the host has asked to exit.
pub(super) struct Stopping {
    pub(super) instance: Instance,
    pub(super) since: Instant,
    /// When the host looks at it next.
    pub(super) check_at: Instant,
    /// Whether it has been told to stop after its current message.
    pub(super) is_overdue: bool,
    /// When it was first seen in `terminate`.
    pub(super) terminating_since: Option<Instant>,
    /// Whether its shard has moved on without it.
    pub(super) is_late: bool,
}

/// No instance of the key starts for a while.
pub(super) struct Pause {
    /// The instance that has caused it.
    pub(super) after: InstanceId,
    /// Senders get this error meanwhile.
    pub(super) failure: Option<Failure>,
    pub(super) failures: u32,
}

/// A late instance of a key, which an earlier host of its shard still runs.
pub(super) struct Awaited {
    pub(super) on: NodeInstance,
    pub(super) until: Instant,
}

struct Resting {
    values: Vec<Encoded>,
    since: Instant,
}

impl Table {
    pub(super) fn new(slots: u16) -> Self {
        let shards = (0..slots).map(|_| Shard::default()).collect();
        Self { shards, ages: BTreeSet::new(), counts: Counts::default() }
    }

    pub(super) const fn counts(&self) -> Counts {
        self.counts
    }

    pub(super) fn stage(&self, slot: Slot) -> Stage {
        self.shard(slot).map(|shard| shard.stage).unwrap_or_default()
    }

    pub(super) fn set_stage(&mut self, slot: Slot, stage: Stage) {
        self.shard_mut(slot).into_iter().for_each(|shard| shard.stage = stage);
    }

    pub(super) fn count_open(&self) -> usize {
        self.shards.iter().filter(|shard| shard.stage == Stage::Open).count()
    }

    fn shard(&self, slot: Slot) -> Option<&Shard> {
        self.shards.get(usize::from(slot))
    }

    fn shard_mut(&mut self, slot: Slot) -> Option<&mut Shard> {
        self.shards.get_mut(usize::from(slot))
    }
}

/// Current instances.
impl Table {
    pub(super) fn current(&mut self, slot: Slot, key: &str) -> Option<&mut Current> {
        self.shard_mut(slot)?.current.get_mut(key)
    }

    /// The current instances of a shard, each with its key and whether that is kept.
    pub(super) fn all_current(
        &mut self,
        slot: Slot,
    ) -> impl Iterator<Item = (&Arc<str>, &mut Current, bool)> {
        self.shard_mut(slot).into_iter().flat_map(|Shard { current, kept, .. }| {
            current.iter_mut().map(|(key, current)| (key, current, kept.contains(key)))
        })
    }

    pub(super) fn count_current(&self, slot: Slot) -> usize {
        self.shard(slot).map_or(0, |shard| shard.current.len())
    }

    pub(super) fn add_current(&mut self, slot: Slot, key: Arc<str>, current: Current) {
        if let Some(shard) = self.shard_mut(slot) {
            shard.current.insert(key, current);
            self.counts.actors += 1;
        }
    }

    pub(super) fn take_current(&mut self, slot: Slot, key: &str) -> Option<Current> {
        let current = self.shard_mut(slot)?.current.remove(key)?;
        self.counts.actors -= 1;
        Some(current)
    }

    pub(super) fn take_all_current(&mut self, slot: Slot) -> BTreeMap<Arc<str>, Current> {
        let all =
            self.shard_mut(slot).map(|it| std::mem::take(&mut it.current)).unwrap_or_default();
        self.counts.actors -= all.len();
        all
    }
}

/// Stopping instances.
impl Table {
    pub(super) fn stopping(&mut self, slot: Slot, key: &str) -> Option<&mut Stopping> {
        self.shard_mut(slot)?.stopping.get_mut(key)
    }

    pub(super) fn all_stopping(
        &mut self,
        slot: Slot,
    ) -> impl Iterator<Item = (&Arc<str>, &mut Stopping)> {
        self.shard_mut(slot).into_iter().flat_map(|shard| &mut shard.stopping)
    }

    pub(super) fn add_stopping(&mut self, slot: Slot, key: Arc<str>, stopping: Stopping) {
        if let Some(shard) = self.shard_mut(slot) {
            shard.stopping.insert(key, stopping);
            self.counts.actors += 1;
        }
    }

    pub(super) fn take_stopping(&mut self, slot: Slot, key: &str) -> Option<Stopping> {
        let stopping = self.shard_mut(slot)?.stopping.remove(key)?;
        self.counts.actors -= 1;
        Some(stopping)
    }
}

/// Pauses.
impl Table {
    pub(super) fn pause(&self, slot: Slot, key: &str) -> Option<&Pause> {
        self.shard(slot)?.paused.get(key)
    }

    pub(super) fn add_pause(&mut self, slot: Slot, key: Arc<str>, pause: Pause) {
        self.take_pause(slot, &key);
        self.counts.actors += usize::from(pause.failure.is_some());
        self.shard_mut(slot).map(|shard| shard.paused.insert(key, pause));
    }

    pub(super) fn take_pause(&mut self, slot: Slot, key: &str) -> Option<Pause> {
        let pause = self.shard_mut(slot)?.paused.remove(key)?;
        self.counts.actors -= usize::from(pause.failure.is_some());
        Some(pause)
    }

    pub(super) fn clear_pauses(&mut self, slot: Slot) {
        let all = self.shard_mut(slot).map(|it| std::mem::take(&mut it.paused)).unwrap_or_default();
        self.counts.actors -= all.values().filter(|pause| pause.failure.is_some()).count();
    }
}

/// Values.
impl Table {
    /// Takes a value, or a chunk of casts, that an instance has left.
    pub(super) fn give(&mut self, slot: Slot, key: &str, value: Encoded) {
        // A stopping instance passes the value on behind its own, which is the more recent one.
        if let Some(stopping) = self.stopping(slot, key).filter(|it| !it.is_late)
            && !value.is_backlog()
        {
            return stopping.instance.handoff.give(value);
        }
        match self.current(slot, key) {
            Some(current) => current.instance.handoff.give(value),
            None => self.rest(slot, key.into(), value),
        }
    }

    /// Whether casts wait for a key that has no instance.
    pub(super) fn has_backlog(&self, slot: Slot, key: &str) -> bool {
        let resting = self.shard(slot).and_then(|shard| shard.resting.get(key));
        resting.is_some_and(|resting| resting.values.iter().any(Encoded::is_backlog))
    }

    /// Takes those casts.
    pub(super) fn take_backlog(&mut self, slot: Slot, key: &str) -> Vec<Encoded> {
        if !self.has_backlog(slot, key) {
            return Vec::new();
        }
        let all = self.take_values(slot, key).into_iter();
        let (backlog, others): (Vec<_>, Vec<_>) = all.partition(Encoded::is_backlog);
        others.into_iter().for_each(|value| self.rest(slot, key.into(), value));
        backlog
    }

    /// Takes the resting values of a key.
    pub(super) fn take_values(&mut self, slot: Slot, key: &str) -> Vec<Encoded> {
        let resting = self.shard_mut(slot).and_then(|shard| shard.resting.remove_entry(key));
        let Some((owned, Resting { values, since })) = resting else { return Vec::new() };
        self.ages.remove(&(since, slot, owned));
        self.counts.values -= values.len();
        self.counts.value_bytes -= values.iter().map(|it| Value::weigh(key, it)).sum::<usize>();
        values
    }

    /// The same for all keys of a shard, the oldest first.
    pub(super) fn take_all_values(&mut self, slot: Slot) -> Vec<Value> {
        let resting = self.shard(slot).into_iter().flat_map(|shard| &shard.resting);
        let mut keys: Vec<_> = resting.map(|(key, it)| (it.since, Arc::clone(key))).collect();
        keys.sort_unstable();
        keys.iter().flat_map(|(_, key)| with_key(key, self.take_values(slot, key))).collect()
    }

    /// Drops the oldest values until all weigh no more than `bytes_max`, but none that has rested for less than
    /// `rested_min`. Returns how many were dropped.
    pub(super) fn thin(&mut self, bytes_max: usize, rested_min: Duration) -> usize {
        let (now, len) = (Instant::now(), self.counts.values);
        while self.counts.value_bytes > bytes_max
            && len - self.counts.values < THINNED_MAX
            && let Some((since, slot, key)) = self.ages.first().cloned()
            && since + rested_min <= now
            && !self.has_backlog(slot, &key)
        {
            self.take_values(slot, &key);
        }
        len - self.counts.values
    }

    fn rest(&mut self, slot: Slot, key: Arc<str>, value: Encoded) {
        let Some(shard) = self.shards.get_mut(usize::from(slot)) else { return };
        self.counts.values += 1;
        self.counts.value_bytes += Value::weigh(&key, &value);
        let new = |key: &Arc<str>| {
            let since = Instant::now();
            self.ages.insert((since, slot, Arc::clone(key)));
            Resting { values: Vec::with_capacity(1), since }
        };
        shard.resting.entry(key).or_insert_with_key(new).values.push(value);
    }
}

/// Labels the values of one key for their way to another host.
pub(super) fn with_key(key: &str, values: Vec<Encoded>) -> impl Iterator<Item = Value> {
    values.into_iter().map(|encoded| Value { key: key.to_owned(), encoded })
}

/// Late instances on other hosts.
impl Table {
    pub(super) fn awaited(&self, slot: Slot, key: &str) -> Option<&Awaited> {
        self.shard(slot)?.awaited.get(key)
    }

    pub(super) fn awaited_keys(&self, slot: Slot) -> Vec<Arc<str>> {
        self.shard(slot).into_iter().flat_map(|shard| shard.awaited.keys()).cloned().collect()
    }

    pub(super) fn await_exit(&mut self, slot: Slot, key: &str, awaited: Awaited) {
        self.shard_mut(slot).map(|shard| shard.awaited.insert(key.into(), awaited));
    }

    pub(super) fn stop_awaiting(&mut self, slot: Slot, key: &str) {
        self.shard_mut(slot).map(|shard| shard.awaited.remove(key));
    }

    pub(super) fn take_awaited(&mut self, slot: Slot) -> BTreeMap<Arc<str>, Awaited> {
        self.shard_mut(slot).map(|shard| std::mem::take(&mut shard.awaited)).unwrap_or_default()
    }
}

/// Kept keys.
impl Table {
    pub(super) fn kept(&self, slot: Slot) -> Vec<Arc<str>> {
        self.shard(slot).into_iter().flat_map(|shard| &shard.kept).cloned().collect()
    }

    pub(super) fn kept_len(&self, slot: Slot) -> usize {
        self.shard(slot).map_or(0, |shard| shard.kept.len())
    }

    pub(super) fn is_kept(&self, slot: Slot, key: &str) -> bool {
        self.shard(slot).is_some_and(|shard| shard.kept.contains(key))
    }

    pub(super) fn set_kept(&mut self, slot: Slot, key: &str, is_kept: bool) {
        match self.shard_mut(slot) {
            Some(shard) if is_kept => drop(shard.kept.insert(key.into())),
            Some(shard) => drop(shard.kept.remove(key)),
            None => {}
        }
    }

    pub(super) fn clear_kept(&mut self) {
        self.shards.iter_mut().for_each(|shard| shard.kept.clear());
    }
}
