//! The keys of a host, by shard: their lives, and the values of those that have no instance.
//!
//! A passivated key has no [`Life`], so it takes little memory, and sweeps do not visit it.
//!
//! Invariant: a key has a current instance or resting values, never both. The values of an instance are in its handoff.
//!
//! A value outlives passivation, so that a pause in the traffic does not lose state. The price is the memory for keys
//! that never return, up to `max_idle_bytes`.
//!
//! Keys are found by their hash, because every start and stop passes through the host. The order of a hash map differs from
//! run to run, so whatever acts on several keys sorts them first.

use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use foldhash::HashMap;
use starlings_registry::internal::keyed::names::Value;
use starlings_runtime::Timeout;
use starlings_runtime::internal::hosting::{Encoded, Handoff};
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use tokio::time::Instant;

use super::driving::Caller;
use super::starting::Gate;
use crate::proto::Shard;
use crate::proto::life::{self, Census};
use crate::proto::resident::ShardResidents;

pub(super) type Life = life::Life<Arc<Handoff>, Caller, Gate>;

/// How many values are dropped at a time. That takes about 0.1 s.
const EVICTED_MAX: usize = 1 << 18;

#[derive(Default)]
pub(super) struct Table {
    shards: Vec<ShardKeys>,
    /// How often a key has begun to rest.
    rested_count: u64,
    /// The keys whose lives have a deadline, the earliest first.
    pub(super) deadlines: OrdSet<(Duration, Shard, Arc<str>)>,
    pub(super) census: Census,
    /// The number of resting values.
    pub(super) values: usize,
    pub(super) value_bytes: usize,
}

/// What the host does with a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Stage {
    /// It starts no actors in it, and gives out no pids.
    #[default]
    Closed,
    /// It has the shard, and opens it when the roster of its residents has arrived.
    Loading,
    Open,
    /// It waits for its actors to exit.
    Draining,
}

#[derive(Default)]
pub(super) struct ShardKeys {
    stage: Stage,
    /// Limits the time in this stage.
    pub(super) deadline: Option<Timeout>,
    /// Only [`Table::update`] may change the census or the deadline of a life.
    pub(super) lives: HashMap<Arc<str>, Life>,
    pub(super) census: Census,
    resting: HashMap<Arc<str>, Resting>,
    /// The keys of `resting` by their numbers, and so the oldest first.
    ages: OrdMap<u64, Arc<str>>,
    /// Also while another node has the shard.
    pub(super) kept: OrdSet<Arc<str>>,
    pub(super) residents: ShardResidents,
}

struct Resting {
    values: Vec<Encoded>,
    since: Instant,
    /// Orders the resting keys of all shards by age.
    number: u64,
}

#[expect(clippy::indexing_slicing, reason = "hashes and orders use this host's number of shards")]
impl Table {
    pub(super) fn new(shards: u16) -> Self {
        Self { shards: (0..shards).map(|_| ShardKeys::default()).collect(), ..Self::default() }
    }

    pub(super) fn shard(&self, shard: Shard) -> &ShardKeys {
        &self.shards[usize::from(shard)]
    }

    pub(super) fn shard_mut(&mut self, shard: Shard) -> &mut ShardKeys {
        &mut self.shards[usize::from(shard)]
    }

    pub(super) fn stage(&self, shard: Shard) -> Stage {
        self.shard(shard).stage
    }

    pub(super) fn set_stage(&mut self, shard: Shard, stage: Stage) {
        let keys = self.shard_mut(shard);
        (keys.stage, keys.deadline) = (stage, None);
    }

    pub(super) fn count_open(&self) -> usize {
        self.shards.iter().filter(|keys| keys.stage == Stage::Open).count()
    }

    pub(super) fn life(&self, shard: Shard, key: &str) -> Option<&Life> {
        self.shard(shard).lives.get(key)
    }

    #[expect(clippy::disallowed_methods, reason = "the keys are sorted")]
    pub(super) fn live_keys(&self, shard: Shard) -> Vec<Arc<str>> {
        let mut keys: Vec<_> = self.shard(shard).lives.keys().cloned().collect();
        keys.sort_unstable();
        keys
    }

    /// Frees the memory of a shard that has lost most of its keys.
    pub(super) fn shrink(&mut self, shard: Shard) {
        let ShardKeys { lives, resting, .. } = self.shard_mut(shard);
        lives.shrink_to(2 * lives.len());
        resting.shrink_to(2 * resting.len());
    }

    /// The keys that wait for a late instance on another host. Each of them has a deadline.
    pub(super) fn awaiting(&self) -> Vec<(Shard, Arc<str>)> {
        let keys = self.deadlines.iter().map(|(_, shard, key)| (*shard, Arc::clone(key)));
        keys.filter(|(shard, key)| self.life(*shard, key).and_then(Life::remote).is_some())
            .collect()
    }

    /// Changes the life of a key, and keeps the counts and the deadlines in step with it.
    pub(super) fn update<T>(
        &mut self,
        shard: Shard,
        key: &Arc<str>,
        act: impl FnOnce(&mut Life) -> T,
    ) -> T {
        let keys = &mut self.shards[usize::from(shard)];
        let mut entry = match keys.lives.entry(Arc::clone(key)) {
            Entry::Occupied(entry) => entry,
            Entry::Vacant(entry) => entry.insert_entry(Life::NEW),
        };
        let life = entry.get_mut();
        let (old_census, old_deadline) = (life.census(), life.deadline());
        let result = act(life);
        let (census, deadline) = (life.census(), life.deadline());

        keys.census.replace(old_census, census);
        self.census.replace(old_census, census);
        if deadline != old_deadline {
            if let Some(at) = old_deadline {
                self.deadlines.remove(&(at, shard, Arc::clone(key)));
            }
            if let Some(at) = deadline {
                self.deadlines.insert((at, shard, Arc::clone(key)));
            }
        }
        if life.is_vacant() {
            entry.remove();
        }
        result
    }

    pub(super) fn kept(&self, shard: Shard) -> Vec<Arc<str>> {
        self.shard(shard).kept.iter().cloned().collect()
    }

    pub(super) fn set_kept(&mut self, shard: Shard, key: &str, is_kept: bool) {
        let kept = &mut self.shard_mut(shard).kept;
        _ = if is_kept { kept.insert(key.into()) } else { kept.remove(key) };
    }

    /// Takes a value, or a chunk of casts, that an instance has left.
    pub(super) fn give(&mut self, shard: Shard, key: &Arc<str>, value: Encoded) {
        match self.life(shard, key).and_then(|life| life.heir(value.is_backlog())) {
            Some(handoff) => handoff.give(value),
            None => self.rest(shard, Arc::clone(key), value),
        }
    }

    /// Whether casts wait for a key that has no instance.
    pub(super) fn has_backlog(&self, shard: Shard, key: &str) -> bool {
        let resting = self.shard(shard).resting.get(key);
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
        let keys = self.shard_mut(shard);
        // `remove` would hash the key even if the map is empty.
        let resting = if keys.resting.is_empty() { None } else { keys.resting.remove(key) };
        let Some(Resting { values, number, .. }) = resting else {
            return Vec::new();
        };
        keys.ages.remove(&number);
        self.values -= values.len();
        self.value_bytes -= values.iter().map(|it| Value::weigh(key, it)).sum::<usize>();
        values
    }

    /// The same for all keys of a shard, the oldest first.
    pub(super) fn take_all_values(&mut self, shard: Shard) -> Vec<Value> {
        let ages = std::mem::take(&mut self.shard_mut(shard).ages);
        let mut all = Vec::with_capacity(ages.len());
        for key in ages.into_values() {
            all.extend(with_key(&key, self.take_values(shard, &key)));
        }
        self.shrink(shard);
        all
    }

    /// Drops the oldest values until all weigh no more than `bytes_max`, but none that has rested for less than
    /// `rested_min`. Returns how many were dropped.
    pub(super) fn evict_values(&mut self, bytes_max: usize, rested_min: Duration) -> usize {
        if self.value_bytes <= bytes_max {
            return 0;
        }

        // The shards, by the number of their oldest resting key.
        let oldest_of = |shard, keys: &ShardKeys| Some((*keys.ages.first_key_value()?.0, shard));
        let shards = self.shards.iter().zip(0..=Shard::MAX);
        let mut oldest: OrdMap<u64, Shard> =
            shards.filter_map(|(keys, shard)| oldest_of(shard, keys)).collect();

        let now = Instant::now();
        let len = self.values;
        while self.value_bytes > bytes_max
            && len - self.values < EVICTED_MAX
            && let Some((number, shard)) = oldest.pop_first()
        {
            let keys = self.shard(shard);
            let key = Arc::clone(&keys.ages[&number]);
            if now < keys.resting[&key].since + rested_min || self.has_backlog(shard, &key) {
                break;
            }
            self.take_values(shard, &key);
            oldest.extend(oldest_of(shard, self.shard(shard)));
        }
        len - self.values
    }

    fn rest(&mut self, shard: Shard, key: Arc<str>, value: Encoded) {
        let keys = &mut self.shards[usize::from(shard)];
        self.values += 1;
        self.value_bytes += Value::weigh(&key, &value);
        let new = |key: &Arc<str>| {
            self.rested_count += 1;
            keys.ages.insert(self.rested_count, Arc::clone(key));
            Resting {
                values: Vec::with_capacity(1),
                since: Instant::now(),
                number: self.rested_count,
            }
        };
        keys.resting.entry(key).or_insert_with_key(new).values.push(value);
    }
}

/// Labels the values of one key for their way to another host.
pub(super) fn with_key(key: &str, values: Vec<Encoded>) -> impl Iterator<Item = Value> {
    values.into_iter().map(|encoded| Value { key: key.to_owned(), encoded })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resting_values_are_evicted_and_handed_off_oldest_first() {
        let mut table = Table::new(2);
        for (shard, key) in [(1, "f"), (0, "e"), (1, "d"), (0, "c"), (1, "b"), (0, "a")] {
            table.give(shard, &key.into(), Encoded { form: 0, bytes: vec![1].into() });
        }
        assert_eq!(table.evict_values(0, Duration::from_secs(3600)), 0);
        assert_eq!(table.evict_values(table.value_bytes / 2, Duration::ZERO), 3);

        let left = (0..2).flat_map(|shard| table.take_all_values(shard));
        assert_eq!(left.map(|value| value.key).collect::<Vec<_>>(), ["c", "a", "b"]);
        assert_eq!((table.values, table.value_bytes), (0, 0));
    }
}
