//! Which actors watch which keys.

use std::sync::Arc;
use std::time::Duration;

use starlings_replication::internal::proto::subscriptions::{Subscriptions, TooMany};
use starlings_runtime::AnyPid;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::RetryPolicy;

use super::entry::Entry;

/// The keys that a watch follows.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Keys {
    /// A single key.
    One(Vec<u8>),
    /// All keys that start with this prefix.
    Prefix(Vec<u8>),
}

/// The watches of one replica.
#[derive(Debug, Default)]
pub(super) struct Watches {
    all: Subscriptions<Keys>,
    /// The lengths of the prefixes that are or were watched.
    sizes: OrdSet<usize>,
    /// The latest snapshot of each watch.
    snapshots: OrdMap<u64, LatestSnapshot>,
    /// When the lagging subscribers were last checked.
    checked_at: Duration,
}

#[derive(Debug, Default)]
struct LatestSnapshot {
    /// Set while the snapshot is being collected: the changes that were made in the meantime.
    held: Option<Changes>,
    /// The backoff before the subscriber can get another snapshot, and when it ends.
    pause: Duration,
    next_at: Duration,
}

/// The latest entries of keys that have changed.
pub(crate) type Changes = OrdMap<Arc<[u8]>, Option<Entry>>;

impl Watches {
    pub(super) fn add(&mut self, keys: Keys, subscriber: AnyPid) -> Result<u64, TooMany> {
        let size = if let Keys::Prefix(prefix) = &keys { Some(prefix.len()) } else { None };
        let watch = self.all.add(Some(keys), subscriber)?;
        self.sizes.extend(size);
        Ok(watch)
    }

    pub(super) fn remove(&mut self, watch: u64) -> bool {
        let is_removed = self.all.remove(watch);
        self.snapshots.remove(&watch);
        if self.all.is_empty() {
            self.sizes.clear();
        }
        is_removed
    }

    /// Removes the watches of an actor that has exited.
    pub(super) fn forget(&mut self, subscriber: &AnyPid) {
        for watch in self.all.numbers_of(subscriber) {
            self.remove(watch);
        }
    }

    /// Starts buffering the changes of a watch.
    pub(super) fn hold(&mut self, watch: u64) {
        if self.all.get(watch).is_none() {
            return;
        }
        self.all.catch_up(watch);
        let snapshot = self.snapshots.entry(watch).or_default();
        snapshot.held = Some(Changes::new());

        let now = self.checked_at;
        let is_slow = now < snapshot.next_at + snapshot.pause;
        let policy = RetryPolicy::REDELIVER;
        snapshot.pause = if is_slow { policy.pause_after(snapshot.pause) } else { policy.first };
        snapshot.next_at = now + snapshot.pause;
    }

    /// Buffers a change. Returns `false` if this watch is not buffering.
    pub(super) fn keep(&mut self, watch: u64, key: &Arc<[u8]>, entry: Option<&Entry>) -> bool {
        let Some(held) = self.held_mut(watch) else { return false };
        held.insert(Arc::clone(key), entry.cloned());
        true
    }

    /// Takes up to `most` buffered changes. If there are fewer, buffering ends.
    pub(super) fn release(&mut self, watch: u64, most: usize) -> Changes {
        match self.held_mut(watch) {
            Some(held) if held.len() >= most => {
                std::iter::from_fn(|| held.pop_first()).take(most).collect()
            }
            Some(_) | None => self.end_buffering(watch).unwrap_or_default(),
        }
    }

    /// Takes all buffered changes, and keeps buffering later ones.
    pub(super) fn take_held(&mut self, watch: u64) -> Changes {
        self.held_mut(watch).map(std::mem::take).unwrap_or_default()
    }

    fn held_mut(&mut self, watch: u64) -> Option<&mut Changes> {
        self.snapshots.get_mut(&watch)?.held.as_mut()
    }

    fn end_buffering(&mut self, watch: u64) -> Option<Changes> {
        self.snapshots.get_mut(&watch)?.held.take()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The keys of a watch, and its subscriber.
    pub(super) fn get(&self, watch: u64) -> Option<(&Keys, &AnyPid)> {
        let found = self.all.get(watch)?;
        Some((found.topic.as_ref()?, &found.subscriber))
    }

    /// The watches to notify of a change to a key, without those that lag.
    pub(super) fn of(&self, key: &[u8]) -> Vec<u64> {
        let prefixes = self.sizes.iter().map_while(|size| key.get(..*size));
        let prefixes = prefixes.map(|prefix| Keys::Prefix(prefix.to_vec()));
        let all = prefixes.chain([Keys::One(key.to_vec())]);
        all.flat_map(|keys| self.all.of(&keys)).collect()
    }

    /// Marks a watch as lagging.
    pub(super) fn lag(&mut self, watch: u64) {
        self.end_buffering(watch);
        self.all.lag(watch);
    }

    /// The lagging watches, if it is time to check them.
    pub(super) fn lagging(&mut self, now: Duration) -> Option<Vec<u64>> {
        let mut lagging = self.all.lagging(now)?;
        self.checked_at = now;
        lagging
            .retain(|watch| self.snapshots.get(watch).is_none_or(|latest| latest.next_at <= now));
        Some(lagging)
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.all.deadline()
    }
}

/// Returns the first key after all keys that start with `prefix`, or `None` if there is no such key.
#[must_use]
pub(crate) fn key_behind(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut key = prefix.get(..=last)?.to_vec();
    *key.last_mut()? += 1;
    Some(key)
}

#[cfg(test)]
mod tests;
