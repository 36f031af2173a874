//! Watches of a cache, and the events that their subscribers receive.

use std::sync::Arc;

use starlings_replication::internal::proto::subscriptions::TooMany;
use starlings_runtime::internal::ordered;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{AnyPid, Node};

use super::changes::WatchEvent;
use super::{Cache, CacheEffects, CacheError};
use crate::proto::entry::Entry;
use crate::proto::state::{Keys, State};
use crate::proto::table::Table;
use crate::proto::watches::Changes;

/// The maximum number of watches of one cache on one node. Further watches fail with `TooManyWatches`.
pub const WATCHES_MAX: usize =
    starlings_replication::internal::proto::subscriptions::SUBSCRIPTIONS_MAX;

/// Identifies a watch of a cache on its node. Ids are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WatchId(pub(super) u64);

/// Keys and their values at one moment, sorted by key.
pub type Snapshot = Vec<(Arc<[u8]>, Arc<[u8]>)>;

/// The event that a subscriber receives when a watched key is set or loses its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CacheChanged {
    /// The watch that produced this event.
    pub watch: WatchId,
    /// The name of the cache.
    pub cache: String,
    /// The key.
    pub key: Arc<[u8]>,
    /// The new value, or `None` if the key no longer has one.
    pub value: Option<Arc<[u8]>>,
}

/// The event that a subscriber receives when it has fallen behind and missed changes.
///
/// It carries the current entries, which replace the subscriber's view. Later events apply on top of them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CacheLagged {
    /// The watch that missed changes.
    pub watch: WatchId,
    /// The name of the cache.
    pub cache: String,
    /// The watched keys and their current values.
    pub entries: Snapshot,
}

/// The number of changes that are sent under one lock of the cache, which takes about 1 ms.
const SENT_AT_ONCE: usize = 1024;

/// # Watching from an actor
impl Cache {
    /// Subscribes a local actor to changes of the keys that start with `prefix`, and returns their current entries.
    ///
    /// The actor receives a [`CacheChanged`] for every later change, with no gap or duplicate after the returned entries.
    /// If it lets too many events queue up, it receives [`CacheLagged`] instead. The watch ends when the actor exits.
    ///
    /// The first few watches of a prefix scan the whole cache. After them, the cache keeps its keys sorted, as for
    /// [`Cache::prefix`], and a watch costs only as much as its entries.
    ///
    /// # Errors
    /// `NoProc`, `TooManyWatches` and `NotOpen`; nothing is watched.
    pub fn watch(
        &self,
        prefix: &str,
        subscriber: &impl AsRef<AnyPid>,
    ) -> Result<(WatchId, Snapshot), CacheError> {
        self.watch_prefix(prefix.as_bytes(), subscriber)
    }

    /// Like [`Cache::watch`], for a prefix that is raw bytes.
    ///
    /// # Errors
    /// The same as [`Cache::watch`].
    pub fn watch_prefix(
        &self,
        prefix: &[u8],
        subscriber: &impl AsRef<AnyPid>,
    ) -> Result<(WatchId, Snapshot), CacheError> {
        self.watch_keys(Keys::Prefix(prefix.into()), subscriber.as_ref())
    }

    /// Like [`Cache::watch`], for a single key.
    ///
    /// # Errors
    /// The same as [`Cache::watch`].
    pub fn watch_key(
        &self,
        key: &str,
        subscriber: &impl AsRef<AnyPid>,
    ) -> Result<(WatchId, Snapshot), CacheError> {
        self.watch_bytes(key.as_bytes(), subscriber)
    }

    /// Like [`Cache::watch`], for a single key that is raw bytes.
    ///
    /// # Errors
    /// The same as [`Cache::watch`].
    pub fn watch_bytes(
        &self,
        key: &[u8],
        subscriber: &impl AsRef<AnyPid>,
    ) -> Result<(WatchId, Snapshot), CacheError> {
        self.watch_keys(Keys::One(key.into()), subscriber.as_ref())
    }

    /// Cancels a watch. Returns `false` if it does not exist.
    pub fn unwatch(&self, watch: WatchId) -> bool {
        self.driver.apply(|state, _, _| state.unwatch(watch.0))
    }

    pub(super) fn watch_keys(
        &self,
        keys: Keys,
        subscriber: &AnyPid,
    ) -> Result<(WatchId, Snapshot), CacheError> {
        let subscriber = self.driver.node().bind(subscriber);
        if !subscriber.is_local() || !self.driver.node().is_alive(&subscriber) {
            return Err(CacheError::NoProc);
        }
        let pid = subscriber.clone();
        let followed = keys.clone();
        let watch = self.apply(|state, _, _| {
            let watch = state.watch(followed, pid).map_err(|TooMany| CacheError::TooManyWatches)?;
            state.hold(watch);
            Ok::<_, CacheError>(watch)
        })??;
        self.driver.follow(&subscriber);
        let mut entries = entries_of(&self.table, &keys);
        // From here on, changes are sent.
        apply_changes(
            &mut entries,
            self.driver.apply(|state, _, _| state.release(watch, usize::MAX)),
        );
        Ok((WatchId(watch), snapshot(entries)))
    }

    /// Sends a lagging subscriber a snapshot, followed by the changes that were made while the snapshot was collected.
    fn send_snapshot(&self, watch: u64) {
        let watched = |state: &State| state.watched(watch).map(|(keys, _)| keys.clone());
        let Some(keys) = self.driver.read(watched) else { return };
        let mut entries = entries_of(&self.table, &keys);
        apply_changes(&mut entries, self.driver.apply(|state, _, _| state.take_held(watch)));
        let cache = self.name().to_owned();
        let entries = snapshot(entries);
        let lagged = CacheLagged { watch: WatchId(watch), cache, entries };
        let effects = self.driver.effects();
        self.driver.apply(|state, _, _| offer(self.driver.node(), state, effects, watch, lagged));
        let send_some = |state: &mut State| {
            let changes = state.release(watch, SENT_AT_ONCE);
            let is_all = changes.len() < SENT_AT_ONCE;
            for (key, entry) in changes {
                let event = changed(watch, self.name(), &key, entry.as_ref());
                if !offer(self.driver.node(), state, effects, watch, event) {
                    return true;
                }
            }
            is_all
        };
        while !self.driver.apply(|state, _, _| send_some(state)) {}
    }
}

/// Returns the entries of the watched keys, sorted by key. The result may include changes that are made during the call.
pub(super) fn entries_of(table: &Table, keys: &Keys) -> Vec<Entry> {
    let mut entries = match keys {
        Keys::One(key) => table.get(key).into_iter().collect(),
        Keys::Prefix(prefix) => table.with_prefix(prefix),
    };
    entries.sort_unstable_by(|one, other| one.key().cmp(other.key()));
    entries
}

/// Applies changes to a sorted list of entries.
fn apply_changes(entries: &mut Vec<Entry>, changes: Changes) {
    if !changes.is_empty() {
        entries.retain(|entry| !changes.contains_key(entry.key()));
        entries.extend(changes.into_values().flatten());
        // The list consists of two sorted runs, which the stable sort merges.
        ordered::sort_by(entries, |one, other| one.key().cmp(other.key()));
    }
}

pub(super) fn snapshot(entries: Vec<Entry>) -> Snapshot {
    entries.into_iter().map(|entry| (entry.key().into(), entry.value().into())).collect()
}

fn changed(watch: u64, cache: &str, key: &Arc<[u8]>, entry: Option<&Entry>) -> CacheChanged {
    let key = Arc::clone(key);
    let value = entry.map(|entry| entry.value().into());
    CacheChanged { watch: WatchId(watch), cache: cache.to_owned(), key, value }
}

/// Sends an event to the subscriber of a watch. Returns `false` if the subscriber is too slow, or no longer exists.
fn offer(
    node: &Node,
    state: &mut State,
    effects: &CacheEffects,
    watch: u64,
    event: impl WatchEvent,
) -> bool {
    let is_taken =
        state.watched(watch).is_some_and(|(_, pid)| effects.streams.offer(node, pid, event));
    if !is_taken {
        state.lag(watch);
    }
    is_taken
}

/// Sends a change to the subscribers of these watches.
pub(super) fn notify(
    node: &Node,
    state: &mut State,
    effects: &CacheEffects,
    before: Option<&Entry>,
    after: Option<&Entry>,
    watches: Vec<u64>,
) {
    let Some(key) = after.or(before).map(|entry| Arc::<[u8]>::from(entry.key())) else { return };
    let event = changed(0, &effects.cache, &key, after);
    for watch in watches {
        if !state.keep(watch, &key, after) {
            let event = CacheChanged { watch: WatchId(watch), ..event.clone() };
            offer(node, state, effects, watch, event);
        }
    }
}

/// Starts new snapshots for the lagging subscribers that have room again.
pub(super) fn catch_up(node: &Node, state: &mut State, cache: &Cache, watches: Vec<u64>) {
    let streams = &cache.driver.effects().streams;
    for watch in watches {
        if state.watched(watch).is_some_and(|(_, pid)| streams.has_room(node, pid)) {
            state.hold(watch);
            let cache = cache.clone();
            // A snapshot is slow to collect, and the state is locked here.
            node.platform().spawn_blocking(move || cache.send_snapshot(watch));
        }
    }
}
