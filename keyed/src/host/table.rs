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
use starlings_runtime::service::{Encoded, Handoff, QueuedStart};
use starlings_runtime::{AnyPid, NodeInstance, Reply, Timeout};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Failure, Found, Opened, Refusal};
use crate::proto::Shard;

/// How many values are dropped at a time. That takes about 0.1 s.
const EVICTED_MAX: usize = 1 << 18;

pub(super) struct Table {
    shards: Vec<ShardKeys>,
    /// The keys with resting values, the oldest first.
    ages: BTreeSet<(Instant, Shard, Arc<str>)>,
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
    Closed,
    Open,
    /// It waits for its actors to exit.
    Draining,
}

#[derive(Default)]
struct ShardKeys {
    stage: Stage,
    /// Limits the time in this stage.
    deadline: Option<Timeout>,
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
    /// How many instances in a row before this one have failed to start, or have exited without taking a message.
    pub(super) failures: u32,
}

/// The instance that receives the new messages of a key.
pub(super) struct Current {
    pub(super) instance: Instance,
    pub(super) phase: Phase,
    /// The senders that want its pid once it has started.
    pub(super) askers: Vec<Asker>,
}

/// A sender that waits for a pid, by the call that it has made.
pub(super) enum Asker {
    Find(Reply<Result<Found, Refusal>>),
    Open(Reply<Result<Opened, Refusal>>),
}

impl Asker {
    pub(super) fn send(self, answer: Result<Found, Refusal>) {
        match self {
            Self::Find(reply) => reply.send(answer),
            Self::Open(reply) => reply.send(answer.map(|found| Opened { found, on: None })),
        }
    }

    pub(super) fn is_given_up(&self) -> bool {
        match self {
            Self::Find(reply) => reply.is_given_up(),
            Self::Open(reply) => reply.is_given_up(),
        }
    }
}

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
    /// When the actor was last known to be in use, and how many messages it had taken then.
    pub(super) used_at: Instant,
    pub(super) handled: u64,
}

/// An instance that the host has asked to exit.
pub(super) struct Stopping {
    pub(super) instance: Instance,
    pub(super) since: Instant,
    /// When the host next checks the instance.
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
    /// Since when that node has been seen disconnected.
    pub(super) disconnected_at: Option<Instant>,
    /// Its serial, while it settles. Once this is `None`, the next instance may have accepted messages, so it stays `None`.
    pub(super) settling: Option<u64>,
}

struct Resting {
    values: Vec<Encoded>,
    since: Instant,
}

impl Table {
    pub(super) fn new(shards: u16) -> Self {
        let shards = (0..shards).map(|_| ShardKeys::default()).collect();
        Self { shards, ages: BTreeSet::new(), counts: Counts::default() }
    }

    pub(super) const fn counts(&self) -> Counts {
        self.counts
    }

    pub(super) fn stage(&self, shard: Shard) -> Stage {
        self.keys(shard).map(|keys| keys.stage).unwrap_or_default()
    }

    pub(super) fn set_stage(&mut self, shard: Shard, stage: Stage) {
        if let Some(keys) = self.keys_mut(shard) {
            keys.stage = stage;
            keys.deadline = None;
        }
    }

    /// Keeps a timeout until the shard leaves its stage.
    pub(super) fn limit_stage(&mut self, shard: Shard, deadline: Timeout) {
        if let Some(keys) = self.keys_mut(shard) {
            keys.deadline = Some(deadline);
        }
    }

    pub(super) fn count_open(&self) -> usize {
        self.shards.iter().filter(|keys| keys.stage == Stage::Open).count()
    }

    fn keys(&self, shard: Shard) -> Option<&ShardKeys> {
        self.shards.get(usize::from(shard))
    }

    fn keys_mut(&mut self, shard: Shard) -> Option<&mut ShardKeys> {
        self.shards.get_mut(usize::from(shard))
    }
}

/// Current instances.
impl Table {
    pub(super) fn current(&mut self, shard: Shard, key: &str) -> Option<&mut Current> {
        self.keys_mut(shard)?.current.get_mut(key)
    }

    /// The current instances of a shard, each with its key and whether that is kept.
    pub(super) fn all_current(
        &mut self,
        shard: Shard,
    ) -> impl Iterator<Item = (&Arc<str>, &mut Current, bool)> {
        self.keys_mut(shard).into_iter().flat_map(|ShardKeys { current, kept, .. }| {
            current.iter_mut().map(|(key, current)| (key, current, kept.contains(key)))
        })
    }

    pub(super) fn count_current(&self, shard: Shard) -> usize {
        self.keys(shard).map_or(0, |keys| keys.current.len())
    }

    pub(super) fn add_current(&mut self, shard: Shard, key: Arc<str>, current: Current) {
        if let Some(keys) = self.keys_mut(shard) {
            keys.current.insert(key, current);
            self.counts.actors += 1;
        }
    }

    pub(super) fn take_current(&mut self, shard: Shard, key: &str) -> Option<Current> {
        let current = self.keys_mut(shard)?.current.remove(key)?;
        self.counts.actors -= 1;
        Some(current)
    }

    pub(super) fn take_all_current(&mut self, shard: Shard) -> BTreeMap<Arc<str>, Current> {
        let all =
            self.keys_mut(shard).map(|it| std::mem::take(&mut it.current)).unwrap_or_default();
        self.counts.actors -= all.len();
        all
    }
}

/// Stopping instances.
impl Table {
    pub(super) fn stopping(&mut self, shard: Shard, key: &str) -> Option<&mut Stopping> {
        self.keys_mut(shard)?.stopping.get_mut(key)
    }

    pub(super) fn all_stopping(
        &mut self,
        shard: Shard,
    ) -> impl Iterator<Item = (&Arc<str>, &mut Stopping)> {
        self.keys_mut(shard).into_iter().flat_map(|keys| &mut keys.stopping)
    }

    pub(super) fn add_stopping(&mut self, shard: Shard, key: Arc<str>, stopping: Stopping) {
        if let Some(keys) = self.keys_mut(shard) {
            keys.stopping.insert(key, stopping);
            self.counts.actors += 1;
        }
    }

    pub(super) fn take_stopping(&mut self, shard: Shard, key: &str) -> Option<Stopping> {
        let stopping = self.keys_mut(shard)?.stopping.remove(key)?;
        self.counts.actors -= 1;
        Some(stopping)
    }
}

/// Pauses.
impl Table {
    pub(super) fn pause(&self, shard: Shard, key: &str) -> Option<&Pause> {
        self.keys(shard)?.paused.get(key)
    }

    pub(super) fn add_pause(&mut self, shard: Shard, key: Arc<str>, pause: Pause) {
        self.take_pause(shard, &key);
        self.counts.actors += usize::from(pause.failure.is_some());
        self.keys_mut(shard).map(|keys| keys.paused.insert(key, pause));
    }

    pub(super) fn take_pause(&mut self, shard: Shard, key: &str) -> Option<Pause> {
        let pause = self.keys_mut(shard)?.paused.remove(key)?;
        self.counts.actors -= usize::from(pause.failure.is_some());
        Some(pause)
    }

    pub(super) fn clear_pauses(&mut self, shard: Shard) {
        let all = self.keys_mut(shard).map(|it| std::mem::take(&mut it.paused)).unwrap_or_default();
        self.counts.actors -= all.values().filter(|pause| pause.failure.is_some()).count();
    }
}

/// Values.
impl Table {
    /// Takes a value, or a chunk of casts, that an instance has left.
    pub(super) fn give(&mut self, shard: Shard, key: &str, value: Encoded) {
        // A stopping instance passes the value on behind its own, which is the more recent one.
        if let Some(stopping) = self.stopping(shard, key).filter(|it| !it.is_late)
            && !value.is_backlog()
        {
            return stopping.instance.handoff.give(value);
        }
        match self.current(shard, key) {
            Some(current) => current.instance.handoff.give(value),
            None => self.rest(shard, key.into(), value),
        }
    }

    /// Whether casts wait for a key that has no instance.
    pub(super) fn has_backlog(&self, shard: Shard, key: &str) -> bool {
        let resting = self.keys(shard).and_then(|keys| keys.resting.get(key));
        resting.is_some_and(|resting| resting.values.iter().any(Encoded::is_backlog))
    }

    /// Takes those casts.
    pub(super) fn take_backlog(&mut self, shard: Shard, key: &str) -> Vec<Encoded> {
        if !self.has_backlog(shard, key) {
            return Vec::new();
        }
        let all = self.take_values(shard, key).into_iter();
        let (backlog, others): (Vec<_>, Vec<_>) = all.partition(Encoded::is_backlog);
        for value in others {
            self.rest(shard, key.into(), value);
        }
        backlog
    }

    /// Takes the resting values of a key.
    pub(super) fn take_values(&mut self, shard: Shard, key: &str) -> Vec<Encoded> {
        let resting = self.keys_mut(shard).and_then(|keys| keys.resting.remove_entry(key));
        let Some((owned, Resting { values, since })) = resting else { return Vec::new() };
        self.ages.remove(&(since, shard, owned));
        self.counts.values -= values.len();
        self.counts.value_bytes -= values.iter().map(|it| Value::weigh(key, it)).sum::<usize>();
        values
    }

    /// The same for all keys of a shard, the oldest first.
    pub(super) fn take_all_values(&mut self, shard: Shard) -> Vec<Value> {
        let resting = self.keys(shard).into_iter().flat_map(|keys| &keys.resting);
        let mut keys: Vec<_> = resting.map(|(key, it)| (it.since, Arc::clone(key))).collect();
        keys.sort_unstable();
        keys.iter().flat_map(|(_, key)| with_key(key, self.take_values(shard, key))).collect()
    }

    /// Drops the oldest values until all weigh no more than `bytes_max`, but none that has rested for less than
    /// `rested_min`. Returns how many were dropped.
    pub(super) fn evict_values(&mut self, bytes_max: usize, rested_min: Duration) -> usize {
        let now = Instant::now();
        let len = self.counts.values;
        while self.counts.value_bytes > bytes_max
            && len - self.counts.values < EVICTED_MAX
            && let Some((since, shard, key)) = self.ages.first().cloned()
            && since + rested_min <= now
            && !self.has_backlog(shard, &key)
        {
            self.take_values(shard, &key);
        }
        len - self.counts.values
    }

    fn rest(&mut self, shard: Shard, key: Arc<str>, value: Encoded) {
        let Some(keys) = self.shards.get_mut(usize::from(shard)) else { return };
        self.counts.values += 1;
        self.counts.value_bytes += Value::weigh(&key, &value);
        let new = |key: &Arc<str>| {
            let since = Instant::now();
            self.ages.insert((since, shard, Arc::clone(key)));
            Resting { values: Vec::with_capacity(1), since }
        };
        keys.resting.entry(key).or_insert_with_key(new).values.push(value);
    }
}

/// Labels the values of one key for their way to another host.
pub(super) fn with_key(key: &str, values: Vec<Encoded>) -> impl Iterator<Item = Value> {
    values.into_iter().map(|encoded| Value { key: key.to_owned(), encoded })
}

/// Late instances on other hosts.
impl Table {
    pub(super) fn awaited(&self, shard: Shard, key: &str) -> Option<&Awaited> {
        self.keys(shard)?.awaited.get(key)
    }

    pub(super) fn awaited_mut(&mut self, shard: Shard, key: &str) -> Option<&mut Awaited> {
        self.keys_mut(shard)?.awaited.get_mut(key)
    }

    pub(super) fn awaited_keys(&self, shard: Shard) -> Vec<Arc<str>> {
        self.keys(shard).into_iter().flat_map(|keys| keys.awaited.keys()).cloned().collect()
    }

    pub(super) fn await_exit(&mut self, shard: Shard, key: &str, awaited: Awaited) {
        self.keys_mut(shard).map(|keys| keys.awaited.insert(key.into(), awaited));
    }

    pub(super) fn stop_awaiting(&mut self, shard: Shard, key: &str) {
        self.keys_mut(shard).map(|keys| keys.awaited.remove(key));
    }

    pub(super) fn take_awaited(&mut self, shard: Shard) -> BTreeMap<Arc<str>, Awaited> {
        self.keys_mut(shard).map(|keys| std::mem::take(&mut keys.awaited)).unwrap_or_default()
    }
}

/// Kept keys.
impl Table {
    pub(super) fn kept(&self, shard: Shard) -> Vec<Arc<str>> {
        self.keys(shard).into_iter().flat_map(|keys| &keys.kept).cloned().collect()
    }

    pub(super) fn is_kept(&self, shard: Shard, key: &str) -> bool {
        self.keys(shard).is_some_and(|keys| keys.kept.contains(key))
    }

    pub(super) fn set_kept(&mut self, shard: Shard, key: &str, is_kept: bool) {
        match self.keys_mut(shard) {
            Some(keys) if is_kept => drop(keys.kept.insert(key.into())),
            Some(keys) => drop(keys.kept.remove(key)),
            None => {}
        }
    }
}
