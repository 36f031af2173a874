//! A cache: one replica of a map on each node that opens it.
//!
//! ```text
//!   Cache (handle) ──▶ driver ──▶ proto::state ◀──▶ the same cache of other nodes
//!        │ reads          │ events
//!        ▼                ▼
//!   the table of the state     subscribers
//! ```

mod changes;
mod collections;
mod confirming;
mod loading;
mod open;
mod opening;
#[cfg(feature = "durable")]
mod storing;
mod supervising;
mod turns;
mod wall;
mod watch;

use std::fmt;
use std::ops::{Bound as End, RangeBounds};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_replication::proto::subscriptions::TooMany;
use starlings_replication::{Closed, Driver, Effects, KeyError, Service, Services, until_ready};
use starlings_runtime::{
    AnyPid, ExitReason, Form, NAMED_FORM, Node, NodeId, Plain, StoreError, decode_kept,
    encode_named,
};
use tokio::sync::Notify;
use tokio::task::coop::consume_budget;

use crate::proto::entry::Entry;
use crate::proto::state::{
    Event, KEYS_MAX, Keys, Now, Outbox, Put, PutError, State, VALUE_BYTES_MAX, check_sizes,
    key_behind,
};
use crate::proto::table::Table;
use changes::Streams;
pub use changes::{CacheChange, Changes};
pub use collections::{CacheMap, CacheSet};
pub use confirming::Confirm;
pub use loading::LoadError;
use loading::Loads;
pub use open::add_reports;
pub use opening::{CacheOpening, OpenCaches};
pub use supervising::children;
use wall::wall_ms;
pub use watch::{CacheChanged, CacheLagged, Snapshot, WATCHES_MAX, WatchId};

/// Longest name of a cache. Bytes.
pub const CACHE_NAME_BYTES_MAX: usize = 200;

/// The version of what caches say to other nodes.
const VERSION: u32 = 1;

/// Entries that [`Cache::try_clear`] and [`Cache::put_all`] change at once. Count. Others can use the cache in between.
const CHANGED_AT_ONCE: usize = 256;

/// A cache, as seen from one node. Cheap to clone.
#[derive(Clone)]
pub struct Cache {
    driver: Arc<Driver<State, CacheEffects>>,
    table: Arc<Table>,
    loads: Arc<Loads>,
}

/// Why a cache did nothing. It is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CacheError {
    /// The name of the cache has no bytes, or more than [`CACHE_NAME_BYTES_MAX`].
    #[error("the name of a cache has 1 to {CACHE_NAME_BYTES_MAX} bytes")]
    BadName,
    /// The cache is not open on this node.
    #[error("the cache {0:?} is not open here")]
    NotOpen(String),
    /// The server of the cache did not start.
    #[error("the cache did not start: {0}")]
    NotStarted(ExitReason),
    /// The key or value is too long, or there are too many keys.
    #[error(transparent)]
    Refused(#[from] PutError),
    /// The value does not encode, or what is stored is not of the type asked for.
    #[error("bad value: {}", Plain(.0))]
    BadValue(String),
    /// The key of a group is refused. Caches do not give this.
    #[error(transparent)]
    Group(#[from] KeyError),
    /// The subscriber does not live on this node, or has ended.
    #[error("no such actor")]
    NoProc,
    /// The file of the cache cannot be used. It is unchanged.
    #[error("{}: {}", Plain(path), Plain(why))]
    Storage {
        /// The file.
        path: String,
        /// What is wrong with it.
        why: String,
    },
    /// The cache was opened without a file.
    #[error("the cache {0:?} has no file here")]
    NoFile(String),
    /// There are too many watches.
    #[error("there are {WATCHES_MAX} watches already")]
    TooManyWatches,
    /// Too few nodes have said in time that they have what was written. It stays written here.
    #[error("{has} nodes have what was written, {needs} are to have it")]
    Unconfirmed {
        /// How many have it, this one among them.
        has: usize,
        /// How many should.
        needs: usize,
    },
}

#[doc(hidden)]
impl From<TooMany> for CacheError {
    fn from(_: TooMany) -> Self {
        Self::TooManyWatches
    }
}

/// What surrounds the state of a cache.
#[derive(Debug)]
struct CacheEffects {
    cache: String,
    /// Wakes those who wait for acknowledgements.
    confirmed: Notify,
    /// Changes that are being written to the file. Changes only while the state is locked.
    saving: AtomicUsize,
    streams: Streams,
    /// What this is a part of.
    driver: OnceLock<Weak<Driver<State, Self>>>,
}

impl Effects<State> for CacheEffects {
    fn on_event(&self, node: &Node, state: &mut State, event: Event) {
        match event {
            Event::Changed { before, after, watches } => {
                let change = (before.as_ref(), after.as_ref());
                watch::notify(node, state, self, change, watches);
            }
            Event::Lagging(watches) => {
                if let Some(driver) = self.driver.get().and_then(Weak::upgrade) {
                    let table = Arc::clone(state.table());
                    let cache = Cache { driver, table, loads: Arc::default() };
                    watch::catch_up(node, state, &cache, watches);
                }
            }
            Event::Confirmed => self.confirmed.notify_waiters(),
            Event::Kept { is_more: true, .. } => {}
            Event::Kept { .. } => {
                let why = "entries may be back that were removed while this node was away: only nodes with a bound know";
                tracing::warn!(cache = self.cache, "{why}");
            }
        }
    }
}

/// A key and its value, as they were when they were read. Cheap to clone.
#[derive(Debug, Clone)]
pub struct CacheEntry(Entry);

impl CacheEntry {
    /// The key.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        self.0.key()
    }

    /// The bytes of the value.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        self.0.value()
    }

    /// Whether it was put as a value of a type, and not as bytes.
    #[must_use]
    pub fn has_type(&self) -> bool {
        self.0.form() != 0
    }

    /// The value.
    ///
    /// # Errors
    /// `BadValue`: it is not a `T`.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, CacheError> {
        decode_kept(self.0.value(), self.0.form()).map_err(CacheError::BadValue)
    }
}

/// Counts of a cache on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CacheStats {
    /// How many keys have a value.
    pub entries: usize,
    /// How often a key was found; counted if the cache has a bound.
    pub hits: Option<u64>,
    /// How often a key was not found; counted if the cache has a bound.
    pub misses: Option<u64>,
    /// Changes that are not on disc yet, if the cache has a file.
    pub unsaved: usize,
    /// Connected nodes that run the cache too.
    pub replicas: usize,
    /// The nodes that lack operations of this one, and how many.
    pub behind: Vec<(NodeId, u64)>,
}

impl Cache {
    fn new(node: &Node, name: &str, state: State) -> Self {
        let table = Arc::clone(state.table());
        let effects = CacheEffects {
            cache: name.to_owned(),
            confirmed: Notify::new(),
            saving: AtomicUsize::new(0),
            streams: Streams::default(),
            driver: OnceLock::new(),
        };
        let driver = Driver::new(node, format!("starlings.cache/{name}"), VERSION, state, effects);
        let _ = driver.effects().driver.set(Arc::downgrade(&driver));
        Self { driver, table, loads: Arc::default() }
    }

    fn service(&self) -> Arc<dyn Service> {
        Arc::clone(&self.driver) as Arc<dyn Service>
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.driver.effects().cache
    }

    /// Waits until this node has looked for others, as `node.ready()` does, and this replica has everything that the
    /// connected ones had when they were met. One that was lost before that is waited for, for 10 s. A node that is alone is
    /// ready at once.
    pub async fn ready(&self) {
        consume_budget().await;
        Services::of(self.driver.node()).met().await;
        until_ready(|| self.driver.read(State::is_whole)).await;
    }

    /// Closes the cache on this node. Its entries go here, and stay on the other nodes. Handles that are left read what
    /// there was, and change nothing; streams of changes end.
    ///
    /// Waits until another node has the writes that only this one has, for 20 s at most. Calls of `open_cache` for the
    /// same name wait meanwhile. Closing a cache again does nothing, even if its name has been opened again since.
    ///
    /// # Cancel safety
    /// Once polled, the closing goes on even if the caller is gone.
    ///
    /// # Errors
    /// `NotStarted` if the node is shutting down. `Storage` if its file does not take the latest changes: it stays open.
    /// Writes fail with `NotOpen` during that save, and are accepted again after it has failed.
    ///
    /// A second save stores what other nodes have sent during the closing. If only that save fails, the error is `Storage`
    /// too, but the cache is closed, and the file has all writes of this node.
    pub async fn close(self) -> Result<(), CacheError> {
        open::close(self).await
    }

    /// The entry of a key, read from a local table without a message or a copy.
    #[must_use]
    pub fn entry(&self, key: &[u8]) -> Option<CacheEntry> {
        self.find(key).map(CacheEntry)
    }

    fn find(&self, key: &[u8]) -> Option<Entry> {
        self.read_now(self.table.get(key)?).map(|entry| entry.0)
    }

    /// The value of a key, read from a local table without a message.
    ///
    /// A value is read as the type that it was put as. Integers of another size do, if they are signed, or not, as
    /// those were; so does a struct with the same types in the same order.
    ///
    /// # Errors
    /// `BadValue`: what is stored is not a `T`.
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, CacheError> {
        self.entry(key.as_bytes()).map(|entry| entry.read()).transpose()
    }

    /// A copy of the bytes of a key. [`Cache::entry`] reads them where they are.
    #[must_use]
    pub fn get_bytes(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        self.find(key).map(|entry| entry.value().into())
    }

    /// Whether a key has a value.
    #[must_use]
    pub fn contains(&self, key: &str) -> bool {
        self.find(key.as_bytes()).is_some()
    }

    /// Sets a key, here at once, and pushes it to all replicas.
    ///
    /// Of two writes that did not know of each other the later one by hybrid clock is read, the same
    /// on all replicas; a write that was made after another one was seen always wins over it.
    ///
    /// # Errors
    /// `BadValue` if it does not serialize, or leaves out a field by `#[serde(skip_serializing_if)]`, `Refused`, and
    /// `NotOpen`; nothing is changed.
    pub fn put<T: Serialize + ?Sized>(&self, key: &str, value: &T) -> Result<(), CacheError> {
        self.put_value(key, value, None)
    }

    /// As [`Cache::put`]; the entry lives for `ttl` on every replica, whatever the clocks of the nodes show.
    ///
    /// # Errors
    /// As [`Cache::put`].
    pub fn put_with_ttl<T: Serialize + ?Sized>(
        &self,
        key: &str,
        value: &T,
        ttl: Duration,
    ) -> Result<(), CacheError> {
        self.put_value(key, value, Some(ttl))
    }

    /// Sets a key, for a time or for ever.
    ///
    /// # Errors
    /// As [`Cache::put`].
    #[deprecated = "use `put_with_ttl`, or `put` in place of `None`"]
    pub fn put_for<T: Serialize + ?Sized>(
        &self,
        key: &str,
        value: &T,
        ttl: Option<Duration>,
    ) -> Result<(), CacheError> {
        self.put_value(key, value, ttl)
    }

    /// Puts a value with its names, whatever the setting of this node is. The shell replaces a named value with this.
    #[doc(hidden)]
    pub fn put_named(
        &self,
        key: &str,
        value: &impl Serialize,
        ttl: Option<Duration>,
    ) -> Result<(), CacheError> {
        let value = encode_named(value).map_err(CacheError::BadValue)?;
        self.write(key.as_bytes(), &value, NAMED_FORM, ttl)
    }

    /// Encodes a value as the node's `named_values` says.
    fn encode<T: Serialize + ?Sized>(&self, value: &T) -> Result<(Vec<u8>, Form), CacheError> {
        self.driver.node().encode_stored(value, VALUE_BYTES_MAX, &[]).map_err(|error| match error {
            StoreError::BadValue(why) => CacheError::BadValue(why),
            StoreError::TooLarge { bytes } => PutError::ValueTooLong(bytes).into(),
        })
    }

    fn put_value<T: Serialize + ?Sized>(
        &self,
        key: &str,
        value: &T,
        ttl: Option<Duration>,
    ) -> Result<(), CacheError> {
        let (value, form) = self.encode(value)?;
        self.write(key.as_bytes(), &value, form, ttl)
    }

    /// Sets many keys. All are looked at before the first one is put.
    ///
    /// # Errors
    /// As [`Cache::put`].
    pub fn put_all<K: AsRef<str>, T: Serialize>(
        &self,
        entries: impl IntoIterator<Item = (K, T)>,
    ) -> Result<(), CacheError> {
        let encode =
            |(key, value): (K, T)| self.encode(&value).map(|(value, form)| (key, value, form));
        let entries: Vec<_> = entries.into_iter().map(encode).collect::<Result<_, _>>()?;
        entries
            .iter()
            .try_for_each(|(key, value, _)| check_sizes(key.as_ref().as_bytes(), value))?;
        if self.table.len() + entries.len() > KEYS_MAX {
            let is_new = |(key, ..): &&(K, _, _)| self.table.get(key.as_ref().as_bytes()).is_none();
            if self.table.len() + entries.iter().filter(is_new).count() > KEYS_MAX {
                return Err(PutError::Full.into());
            }
        }
        self.apply_all(entries, |state, now, some, outbox| {
            some.iter().try_for_each(|(key, value, form)| {
                let put = Put { value, form: *form, ttl: None };
                state.put(now, key.as_ref().as_bytes(), &put, outbox)
            })
        })
    }

    /// Has an entry live for `ttl` from now on, on every replica; `false` if the key has no value, or is a counter. It is
    /// a write, of the value that this node sees.
    ///
    /// # Errors
    /// `NotOpen`.
    pub fn set_ttl(&self, key: &str, ttl: Duration) -> Result<bool, CacheError> {
        self.put_again(key, Some(ttl))
    }

    /// As [`Cache::set_ttl`]; the entry does not expire.
    ///
    /// # Errors
    /// `NotOpen`.
    pub fn clear_ttl(&self, key: &str) -> Result<bool, CacheError> {
        self.put_again(key, None)
    }

    /// Has an entry live for `ttl` from now on, or for ever.
    ///
    /// # Errors
    /// `NotOpen`.
    #[deprecated = "use `set_ttl`, or `clear_ttl` in place of `None`"]
    pub fn touch(&self, key: &str, ttl: Option<Duration>) -> Result<bool, CacheError> {
        self.put_again(key, ttl)
    }

    fn put_again(&self, key: &str, ttl: Option<Duration>) -> Result<bool, CacheError> {
        let find = || self.table.get(key.as_bytes()).filter(|entry| !entry.is_share());
        while let Some(entry) = find().filter(|entry| !entry.is_over(self.driver.now())) {
            let put = Put { value: entry.value(), form: entry.form(), ttl };
            let touch = |state: &mut State, now, outbox: &mut Outbox| {
                state.replace(now, entry.key(), Some(&entry), &put, outbox)
            };
            if self.apply(touch)?? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Sets a key to bytes, here at once, and pushes it to all replicas.
    ///
    /// # Errors
    /// `Refused` and `NotOpen`; nothing is changed.
    pub fn put_bytes(
        &self,
        key: &[u8],
        value: &[u8],
        ttl: Option<Duration>,
    ) -> Result<(), CacheError> {
        self.write(key, value, 0, ttl)
    }

    fn write(
        &self,
        key: &[u8],
        value: &[u8],
        form: Form,
        ttl: Option<Duration>,
    ) -> Result<(), CacheError> {
        let put = Put { value, form, ttl };
        Ok(self.apply(|state, now, outbox| state.put(now, key, &put, outbox))??)
    }

    /// Sets a key if it has no value on this node; `false` if it has one. Atomic here: of two nodes that do so at
    /// once, both may set it, and the later write is read.
    ///
    /// # Errors
    /// As [`Cache::put`].
    pub fn put_if_absent<T: Serialize + ?Sized>(
        &self,
        key: &str,
        value: &T,
    ) -> Result<bool, CacheError> {
        let (value, form) = self.encode(value)?;
        self.write_new(key.as_bytes(), &Put { value: &value, form, ttl: None })
    }

    /// As [`Cache::put_if_absent`]; the entry lives for `ttl`. So a request that comes twice is known for that long:
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn f(cache: &starlings_cache::Cache, id: &str) -> Result<(), starlings_cache::CacheError> {
    /// if cache.put_if_absent_for(id, &true, Duration::from_secs(3600))? {
    ///     println!("{id} is carried out once");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Cache::put`].
    pub fn put_if_absent_for<T: Serialize + ?Sized>(
        &self,
        key: &str,
        value: &T,
        ttl: Duration,
    ) -> Result<bool, CacheError> {
        let (value, form) = self.encode(value)?;
        self.write_new(key.as_bytes(), &Put { value: &value, form, ttl: Some(ttl) })
    }

    /// As [`Cache::put_if_absent`], for bytes.
    ///
    /// # Errors
    /// As [`Cache::put_bytes`].
    pub fn put_bytes_if_absent(
        &self,
        key: &[u8],
        value: &[u8],
        ttl: Option<Duration>,
    ) -> Result<bool, CacheError> {
        self.write_new(key, &Put { value, form: 0, ttl })
    }

    fn write_new(&self, key: &[u8], put: &Put<'_>) -> Result<bool, CacheError> {
        Ok(self.apply(|state, now, outbox| state.replace(now, key, None, put, outbox))??)
    }

    /// Changes a value, atomically on this node, and gives what `change` made of it. `change` may run more than once,
    /// as others may write meanwhile; if it gives `None`, the key is removed. An entry keeps the time that it has left.
    ///
    /// A counter stays a counter: the difference is added to it, as by [`Cache::count`].
    ///
    /// # Errors
    /// As [`Cache::put`], and `BadValue` if what is stored is not a `T`. For a counter, as [`Cache::count`].
    pub fn update<T: Serialize + DeserializeOwned>(
        &self,
        key: &str,
        mut change: impl FnMut(Option<T>) -> Option<T>,
    ) -> Result<Option<T>, CacheError> {
        loop {
            let before = self.find(key.as_bytes());
            let entry = before.clone().map(CacheEntry);
            let after = change(entry.map(|entry| entry.read()).transpose()?);
            let is_done = match &after {
                Some(value) => {
                    let (value, form) = self.encode(value)?;
                    match &before {
                        Some(counter) if counter.is_share() => {
                            let sum = decode_kept(&value, form).map_err(CacheError::BadValue)?;
                            self.count_to(counter, sum)?
                        }
                        _ => self.apply(|state, now, outbox| {
                            let end = before.as_ref().and_then(Entry::end);
                            let ttl = end.map(|end| end.saturating_sub(now.at));
                            let put = Put { value: &value, form, ttl };
                            state.replace(now, key.as_bytes(), before.as_ref(), &put, outbox)
                        })??,
                    }
                }
                None => match &before {
                    Some(before) => self.remove_entry(before)?,
                    None => true,
                },
            };
            if is_done {
                return Ok(after);
            }
        }
    }

    /// Brings a counter to a sum; `false` if it has changed since it was read.
    fn count_to(&self, counter: &Entry, sum: i64) -> Result<bool, CacheError> {
        Ok(self.apply(|state, now, outbox| state.count_to(now, counter, sum, outbox))??)
    }

    /// Adds to a counter, here at once, and for all replicas; gives what it comes to here. What nodes add at the same
    /// time adds up, also in a partition. [`Cache::get`] reads a counter as `i64`; [`Cache::put`] replaces it.
    ///
    /// # Errors
    /// As [`Cache::put`], and `BadValue` if the key has another value. `Refused` if what this node has counted would leave
    /// the range of `i64`; what all nodes have counted reads as the end of that range if it is beyond.
    pub fn count(&self, key: &str, change: i64) -> Result<i64, CacheError> {
        self.add(key, change, None)
    }

    /// As [`Cache::count`]; a counter that begins with it lives for `ttl`, and one that is there keeps the time that it has
    /// left. So a rate limit is:
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn f(cache: &starlings_cache::Cache, user: &str) -> Result<bool, starlings_cache::CacheError> {
    /// let requests = cache.count_for(user, 1, Duration::from_secs(60))?;
    /// let is_allowed = requests <= 100;
    /// # Ok(is_allowed)
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Cache::count`].
    pub fn count_for(&self, key: &str, change: i64, ttl: Duration) -> Result<i64, CacheError> {
        self.add(key, change, Some(ttl))
    }

    fn add(&self, key: &str, change: i64, ttl: Option<Duration>) -> Result<i64, CacheError> {
        let key = key.as_bytes();
        let sum = self.apply(|state, now, outbox| state.count(now, key, change, ttl, outbox))??;
        sum.ok_or_else(|| CacheError::BadValue("it is no counter".to_owned()))
    }

    /// Removes a key, and gives its value.
    ///
    /// # Errors
    /// `BadValue` if what is stored is not a `T`, and `NotOpen`; it stays.
    pub fn take<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, CacheError> {
        while let Some(entry) = self.find(key.as_bytes()) {
            let value = CacheEntry(entry.clone()).read()?;
            if self.remove_entry(&entry)? {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    /// Removes an entry, if it is still the one of its key.
    fn remove_entry(&self, entry: &Entry) -> Result<bool, CacheError> {
        self.apply(|state, _, outbox| {
            let current = state.table().get(entry.key());
            let is_it = current.is_some_and(|current| current.dot() == entry.dot());
            is_it && state.remove(entry.key(), outbox).is_some()
        })
    }

    /// Removes what is seen of a key, here at once, and tells all replicas; `false` if there is nothing, and if the cache is
    /// closed, which [`Cache::try_remove`] tells apart. A put that did not know of the removal wins over it.
    pub fn remove(&self, key: &str) -> bool {
        self.remove_bytes(key.as_bytes())
    }

    /// As [`Cache::remove`], for any key.
    pub fn remove_bytes(&self, key: &[u8]) -> bool {
        self.try_remove_bytes(key).unwrap_or(false)
    }

    /// As [`Cache::remove`], but a closed cache is an error.
    ///
    /// # Errors
    /// `NotOpen`; nothing is changed.
    pub fn try_remove(&self, key: &str) -> Result<bool, CacheError> {
        self.try_remove_bytes(key.as_bytes())
    }

    /// As [`Cache::try_remove`], for any key.
    ///
    /// # Errors
    /// As [`Cache::try_remove`].
    pub fn try_remove_bytes(&self, key: &[u8]) -> Result<bool, CacheError> {
        self.apply(|state, now, outbox| {
            state.remove(key, outbox).is_some_and(|entry| !entry.is_over(now.at))
        })
    }

    /// Removes all entries that are seen, one after the other, for all replicas.
    ///
    /// # Errors
    /// `NotOpen`. If the cache is closed meanwhile, some entries are removed.
    pub fn try_clear(&self) -> Result<(), CacheError> {
        self.check_open()?;
        self.apply_all(self.table.entries().collect(), |state, _, some, outbox| {
            some.iter().for_each(|entry| drop(state.remove(entry.key(), outbox)));
            Ok(())
        })
    }

    /// Removes all entries that are seen; does nothing if the cache is closed.
    #[deprecated = "use `try_clear`, which reports a closed cache"]
    pub fn clear(&self) {
        let _ = self.try_clear();
    }

    /// The keys at this moment, in order. Keys that are not text are left out.
    #[must_use]
    pub fn keys(&self) -> Vec<String> {
        let text = |entry: Entry| std::str::from_utf8(entry.key()).ok().map(ToOwned::to_owned);
        let mut keys: Vec<String> = self.iter().filter_map(|entry| text(entry.0)).collect();
        keys.sort_unstable();
        keys
    }

    /// All entries, in no order. Those that change meanwhile may be read before the change or after it.
    pub fn iter(&self) -> impl Iterator<Item = CacheEntry> {
        self.table.entries().filter_map(|entry| self.read_now(entry))
    }

    fn read_now(&self, entry: Entry) -> Option<CacheEntry> {
        (entry.end().is_none() || !entry.is_over(self.driver.now())).then_some(CacheEntry(entry))
    }

    /// The entries whose keys start with `prefix`, in the order of keys.
    ///
    /// The first call on a cache sorts all keys, some million a second; their order is kept from then on. Others can use
    /// the cache meanwhile. Entries that change during the call may be read before the change or after it.
    #[must_use]
    pub fn prefix(&self, prefix: &[u8]) -> Vec<CacheEntry> {
        let behind = key_behind(prefix);
        let end = behind.as_deref().map_or(End::Unbounded, End::Excluded);
        self.sorted((End::Included(prefix), end))
    }

    /// The entries whose keys lie in a range, in the order of keys. As [`Cache::prefix`].
    #[must_use]
    pub fn range<'a>(&self, keys: impl RangeBounds<&'a [u8]>) -> Vec<CacheEntry> {
        self.sorted((keys.start_bound().cloned(), keys.end_bound().cloned()))
    }

    fn sorted(&self, keys: (End<&[u8]>, End<&[u8]>)) -> Vec<CacheEntry> {
        self.table.range(keys).into_iter().filter_map(|entry| self.read_now(entry)).collect()
    }

    /// Counts of this replica at one moment.
    #[must_use]
    pub fn stats(&self) -> CacheStats {
        let holding = self.service().holding();
        let (hits, misses) = self.table.hits().unzip();
        let (unsaved, replicas) = self.driver.read(|state| {
            let saving = self.driver.effects().saving.load(Relaxed);
            (state.unsaved() + saving, state.replicas())
        });
        let (entries, behind) = (self.len(), holding.behind);
        CacheStats { entries, hits, misses, unsaved, replicas, behind }
    }

    /// How many keys there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Whether there are no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    /// Has a local actor get a [`CacheChanged`] for every change of a key that starts with `prefix`
    /// from now on, and gives those keys and their values at this moment: no gap, no duplicate. Ends
    /// when the actor does. An actor that lets too many events wait gets [`CacheLagged`] instead.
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

    /// As [`Cache::watch`], for keys that are no text.
    ///
    /// # Errors
    /// As [`Cache::watch`].
    pub fn watch_prefix(
        &self,
        prefix: &[u8],
        subscriber: &impl AsRef<AnyPid>,
    ) -> Result<(WatchId, Snapshot), CacheError> {
        self.watch_keys(Keys::Prefix(prefix.into()), subscriber.as_ref())
    }

    /// As [`Cache::watch`], for one key.
    ///
    /// # Errors
    /// As [`Cache::watch`].
    pub fn watch_key(
        &self,
        key: &str,
        subscriber: &impl AsRef<AnyPid>,
    ) -> Result<(WatchId, Snapshot), CacheError> {
        self.watch_bytes(key.as_bytes(), subscriber)
    }

    /// As [`Cache::watch`], for one key that is no text.
    ///
    /// # Errors
    /// As [`Cache::watch`].
    pub fn watch_bytes(
        &self,
        key: &[u8],
        subscriber: &impl AsRef<AnyPid>,
    ) -> Result<(WatchId, Snapshot), CacheError> {
        self.watch_keys(Keys::One(key.into()), subscriber.as_ref())
    }

    /// Ends a watch; `false` if there is none.
    pub fn unwatch(&self, watch: WatchId) -> bool {
        self.driver.apply(|state, _, _| state.unwatch(watch.0))
    }

    /// Applies many changes, some at once. Their memory is given back as they are done: if that of millions goes at once,
    /// the allocator holds up all threads.
    fn apply_all<T>(
        &self,
        changes: Vec<T>,
        act: impl Fn(&mut State, Now, &[T], &mut Outbox) -> Result<(), PutError>,
    ) -> Result<(), CacheError> {
        let mut changes = changes.into_iter();
        while !changes.as_slice().is_empty() {
            let some: Vec<_> = changes.by_ref().take(CHANGED_AT_ONCE).collect();
            self.apply(|state, now, outbox| act(state, now, &some, outbox))??;
        }
        Ok(())
    }

    fn apply<T>(
        &self,
        act: impl FnOnce(&mut State, Now, &mut Outbox) -> T,
    ) -> Result<T, CacheError> {
        let wall_ms = wall_ms();
        // Checked under the lock: what is written after the cache was closed would not be saved.
        self.driver.apply(|state, at, outbox| {
            self.check_open()?;
            Ok(act(state, Now { at, wall_ms }, outbox))
        })
    }

    fn check_open(&self) -> Result<(), CacheError> {
        self.driver.check_open().map_err(|Closed| CacheError::NotOpen(self.name().to_owned()))
    }
}

impl<'a> IntoIterator for &'a Cache {
    type Item = CacheEntry;
    type IntoIter = Box<dyn Iterator<Item = CacheEntry> + Send + 'a>;

    fn into_iter(self) -> Self::IntoIter {
        Box::new(self.iter())
    }
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Cache").field(&self.name()).finish()
    }
}
