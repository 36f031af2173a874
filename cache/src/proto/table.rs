//! The visible entries, one for each key. Readers access the table concurrently while the state machine changes it.
//!
//! The table is sharded into *parts* by the upper bits of the key's hash. A part is locked for one lookup or change. The
//! table may also have a sorted index of its keys, and an eviction policy.

mod part;

use std::fmt;
use std::ops::Bound as End;
use std::sync::OnceLock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::RwLock;
use xxhash_rust::xxh3::xxh3_64;

use super::bound::{Bound, ENTRY_BYTES, Limit};
use super::entry::Entry;
use super::idle::{Idle, Slice};
use super::order::{Change, Order};
use super::usage;
use super::watches::key_behind;
use part::{Emptied, Part};

/// The number of upper hash bits that select an entry's part, giving 256 parts.
const PART_BITS: u32 = 8;

/// The number of parts in a table.
pub(crate) const PARTS: usize = 1 << PART_BITS;

/// How often a prefix is searched by a scan before the sorted index is built. Building it costs about as much as these scans,
/// and it slows down every later write, which a cache with a few watches should not pay for.
const PREFIX_SCANS_MAX: usize = 8;

/// The hash of a key, which replicas send each other.
#[must_use]
pub(crate) fn hash(key: &[u8]) -> u64 {
    xxh3_64(key)
}

/// The part in which keys with this hash are.
pub(super) fn part_of(hash: u64) -> usize {
    usize::try_from(hash >> (u64::BITS - PART_BITS)).unwrap_or_default()
}

/// The hash to use within a part. A hash table uses the highest and lowest bits, so the bits that all keys of the part
/// share are rotated into the middle.
pub(super) const fn inner(hash: u64) -> u64 {
    hash.rotate_left(u64::BITS / 2)
}

/// The first hash of a part, and the last.
pub(super) const fn hashes_of(part: usize) -> (u64, u64) {
    let first = (part as u64) << (u64::BITS - PART_BITS);
    (first, first | (u64::MAX >> PART_BITS))
}

/// The entries.
pub(crate) struct Table {
    parts: Vec<RwLock<Part>>,
    emptied: Emptied,
    len: AtomicUsize,
    /// Set if the table has a size limit.
    bound: OnceLock<Bound>,
    /// Set if the table has an idle limit.
    idle: OnceLock<Idle>,
    /// Set once a caller has asked for keys in order.
    order: OnceLock<Order>,
    /// How often entries have been searched by a prefix other than the empty one.
    prefix_search_count: AtomicUsize,
}

impl Default for Table {
    fn default() -> Self {
        let parts = (0..PARTS).map(|_| RwLock::default()).collect();
        let (emptied, len, bound, idle, order, prefix_search_count) = Default::default();
        Self { parts, emptied, len, bound, idle, order, prefix_search_count }
    }
}

impl Table {
    #[expect(clippy::indexing_slicing, reason = "there are as many parts as `part_of` tells apart")]
    fn part(&self, hash: u64) -> &RwLock<Part> {
        &self.parts[part_of(hash)]
    }

    /// The size of the entries in bytes, as a size limit counts it.
    #[must_use]
    pub(crate) fn bytes(&self) -> usize {
        let parts = self.parts.iter().map(RwLock::read);
        parts.map(|part| part.bytes() + part.len() * ENTRY_BYTES).sum()
    }

    /// The entry of a key.
    #[must_use]
    pub(crate) fn get(&self, key: &[u8]) -> Option<Entry> {
        self.lookup(hash(key), key)
    }

    /// Like [`Table::get`], for a caller that has the hash of the key.
    #[inline]
    pub(super) fn lookup(&self, hash: u64, key: &[u8]) -> Option<Entry> {
        let found = self.part(hash).read().find(hash, |entry| entry.key() == key).cloned();
        let bound = self.bound.get();
        let idle = self.idle.get();
        if let Some(bound) = bound {
            bound.count(hash, found.is_some());
        }
        if bound.is_some() || idle.is_some() {
            self.note_read(found.iter());
        }
        found
    }

    fn note_read<'a>(&self, read: impl Iterator<Item = &'a Entry>) {
        let step = self.step();
        for entry in read {
            usage::note(entry, entry, step);
        }
    }

    /// Records a read of each entry in the result of a range or prefix query.
    fn read_all(&self, read: Vec<Entry>) -> Vec<Entry> {
        if self.bound.get().is_some() || self.idle.get().is_some() {
            self.note_read(read.iter());
        }
        read
    }

    /// Finds an entry whose key has this hash, and that matches the predicate.
    pub(crate) fn find(&self, hash: u64, matches: impl Fn(&Entry) -> bool) -> Option<Entry> {
        self.part(hash).read().find(hash, matches).cloned()
    }

    /// Sets the entry of a key, and returns the previous one.
    pub(super) fn put(&self, hash: u64, entry: &Entry) -> Option<Entry> {
        let mut part = self.part(hash).write();
        let before = part.put(hash, entry.clone());
        match &before {
            Some(before) => usage::note(entry, before, self.step()),
            None => {
                usage::begin(entry, self.step());
                self.len.fetch_add(1, Relaxed);
            }
        }
        drop(part);
        if let Some(order) = self.order.get() {
            order.note(Change::Put(entry.clone()));
        }
        if let Some(bound) = self.bound.get() {
            bound.add(hash, entry, |hash| self.take_read(hash));
        }
        before
    }

    /// The current step of the idle clock, or 0 without an idle limit.
    fn step(&self) -> u8 {
        self.idle.get().map_or(0, Idle::current)
    }

    /// Whether the entry with a hash has a recorded read, which this consumes.
    fn take_read(&self, hash: u64) -> bool {
        let matches = |entry: &Entry| self::hash(entry.key()) == hash;
        self.part(hash).read().find(hash, matches).is_some_and(usage::take_read)
    }

    /// Removes an entry whose key has this hash.
    pub(super) fn remove(&self, hash: u64, matches: impl Fn(&Entry) -> bool) -> Option<Entry> {
        let removed = self.part(hash).write().remove(hash, matches, &self.emptied)?;
        self.len.fetch_sub(1, Relaxed);
        if let Some(order) = self.order.get() {
            order.note(Change::Removed(removed.clone()));
        }
        if let Some(bound) = self.bound.get() {
            bound.remove(hash);
        }
        Some(removed)
    }

    /// Takes the memory that has become unused since the last call, to be freed outside the lock.
    pub(super) fn take_spent(&self) -> Option<Box<dyn Send>> {
        let emptied = std::mem::take(&mut *self.emptied.lock());
        (!emptied.is_empty()).then(|| Box::new(emptied) as Box<dyn Send>)
    }

    /// Sets the size limit, unless there is one already. Existing entries count only once they are passed to
    /// [`Table::count`].
    pub(super) fn limit(&self, limit: Limit) {
        self.bound.get_or_init(|| Bound::new(limit));
    }

    /// Counts an entry that predates the size limit towards it.
    pub(super) fn count(&self, hash: u64) {
        let Some(bound) = self.bound.get().filter(|bound| !bound.has(hash)) else { return };
        if let Some(entry) = self.find(hash, |entry| self::hash(entry.key()) == hash) {
            bound.add(hash, &entry, |hash| self.take_read(hash));
        }
    }

    /// Visits the entries of a part, with the hashes of their keys. This takes a third of the time of copying them.
    pub(super) fn each_in(&self, part: usize, mut visit: impl FnMut(u64, &Entry)) {
        if let Some(part) = self.parts.get(part) {
            for entry in part.read().iter() {
                visit(hash(entry.key()), entry);
            }
        }
    }

    /// Visits the entries with hashes from `first` up to the returned hash. They are in one part, and a few thousand at
    /// most.
    pub(super) fn some_from(&self, first: u64, mut visit: impl FnMut(u64, &Entry)) -> u64 {
        let part = self.part(first).read();
        let (entries, last) = part.beside(first);
        let hashed = entries.map(|entry| (hash(entry.key()), entry));
        for (hash, entry) in hashed.filter(|(hash, _)| *hash >= first) {
            visit(hash, entry);
        }
        last
    }

    /// Visits the entries whose keys have a hash.
    pub(super) fn each_at(&self, hash: u64, mut visit: impl FnMut(&Entry)) {
        self.part(hash).read().find(hash, |entry| {
            if self::hash(entry.key()) == hash {
                visit(entry);
            }
            false
        });
    }

    /// Reserves room in an empty part for as many entries as the previous part has, since hashes are spread evenly.
    pub(super) fn make_room(&self, part: usize) {
        let len = part.checked_sub(1).map_or(0, |before| self.part_len(before));
        if let Some(part) = self.parts.get(part) {
            part.write().make_room(len);
        }
    }

    /// Sets the idle limit from now on, unless there is one already.
    pub(super) fn limit_idle(&self, now: Duration, longest: Duration) {
        self.idle.get_or_init(|| Idle::new(now, longest));
    }

    /// The idle limit, if there is one.
    pub(super) fn idle(&self) -> Option<&Idle> {
        self.idle.get()
    }

    /// The hashes of the keys in a slice that have been idle for too long.
    pub(super) fn unused_in(&self, slice: Slice) -> Vec<u64> {
        let (Some(idle), Some(part)) = (self.idle.get(), self.parts.get(slice.part)) else {
            return Vec::new();
        };
        let part = part.read();
        let entries = part.iter().skip(slice.first).take(slice.len);
        let unused = entries.filter(|it| idle.is_over(usage::step(it)) && !it.is_share());
        unused.map(|entry| hash(entry.key())).collect()
    }

    /// The size limit, if there is one.
    pub(super) fn bound(&self) -> Option<&Bound> {
        self.bound.get()
    }

    /// Returns the numbers of hits and misses, or `None` if the table has no size limit.
    #[must_use]
    pub(crate) fn hits(&self) -> Option<(u64, u64)> {
        self.bound.get().map(Bound::hits)
    }

    /// Returns the sorted index. The first call builds it, and it is maintained from then on.
    pub(super) fn keep_order(&self) -> &Order {
        let order = self.order.get_or_init(Order::default);
        order.make(|| self.entries());
        order
    }

    /// The entries whose keys lie in a range, in their order. Those that change meanwhile may be read before the change
    /// or after it. The first call sorts all keys.
    #[must_use]
    pub(crate) fn range(&self, keys: (End<&[u8]>, End<&[u8]>)) -> Vec<Entry> {
        self.read_all(self.keep_order().range(keys))
    }

    /// The entries whose keys start with `prefix`, in no particular order. Unlike [`Table::range`], this sorts all keys only
    /// once it has been called several times.
    #[must_use]
    pub(crate) fn with_prefix(&self, prefix: &[u8]) -> Vec<Entry> {
        if !prefix.is_empty() && self.prefix_search_count.fetch_add(1, Relaxed) == PREFIX_SCANS_MAX
        {
            self.keep_order();
        }

        if let Some(order) = self.order.get().filter(|order| order.is_ready()) {
            let behind = key_behind(prefix);
            let end = behind.as_deref().map_or(End::Unbounded, End::Excluded);
            return self.read_all(order.range((End::Included(prefix), end)));
        }
        let entries = self.entries().filter(|entry| entry.key().starts_with(prefix));
        self.read_all(entries.collect())
    }

    /// The number of entries.
    #[must_use]
    pub(crate) fn len(&self) -> usize {
        self.len.load(Relaxed)
    }

    /// Whether there are none.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of entries in a part.
    pub(super) fn part_len(&self, part: usize) -> usize {
        self.parts.get(part).map_or(0, |part| part.read().len())
    }

    /// The entries of a part at one moment.
    pub(crate) fn entries_of(&self, part: usize) -> Vec<Entry> {
        self.parts.get(part).map(|part| part.read().iter().cloned().collect()).unwrap_or_default()
    }

    /// All entries: those of each part at one moment, one part after the other.
    pub(crate) fn entries(&self) -> impl Iterator<Item = Entry> {
        (0..PARTS).flat_map(|part| self.entries_of(part))
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").field("len", &self.len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_searches_by_a_prefix_build_the_index() {
        let table = Table::default();
        for _ in 0..PREFIX_SCANS_MAX {
            assert!(table.with_prefix(b"").is_empty() && table.with_prefix(b"a").is_empty());
        }
        assert!(table.order.get().is_none());
        assert!(table.with_prefix(b"a").is_empty());
        assert!(table.order.get().is_some_and(Order::is_ready));
    }
}
