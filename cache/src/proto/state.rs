//! The state machine of one replica of a cache. It handles the program's commands and the messages of other replicas.
//!
//! ```text
//!   replica a                                     replica b
//!   both are up ── Have{what it has seen} ──▶ ◀── Have
//!   put, remove ── Ops{its operations} ─────────▶ applies them in order
//!               ◀────────────────────────── Have  soon, or at once after 64 KiB
//!
//!   b lacks operations that a has trimmed (a full sync):
//!               ◀────────────────────────── Copy
//!               ── Part{all writes, by hash} ────▶  ... until the last hash
//!               ◀──────────────────────── Copied
//!
//!   a has operations of c, which is gone or not connected with b:
//!               ◀───────────────────── Want{c} ──
//!               ── Ops{operations of c} ─────────▶
//!
//!   a closes the cache
//!               ── Leave ────────────────────────▶  stops waiting for a
//! ```
//!
//! A write is identified by its [`Dot`]: the replica and the number of its operation. A later operation that replaces or
//! removes the write names that dot, so the result does not depend on the order in which replicas hear from each other.
//!
//! Invariant: see `context.rs`. It follows that two replicas that have seen the same operations hold the same writes,
//! unless one of them is missing writes and reports that.

mod counting;
mod evicting;
mod loading;
mod merging;
mod operations;
mod peer_sync;
mod peers;
mod saving;
mod sync_receiver;
mod sync_sender;
mod watching;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use starlings_replication::Holding;
use starlings_replication::proto::batch::{Batch, Need};
use starlings_replication::proto::readers::BATCH_BYTES;
use starlings_replication::proto::{Input, Machine, Output};
use starlings_runtime::{Form, NodeInstance};

use super::clock::{Clock, Stamp};
use super::content::{Changed, Content};
use super::context::CausalContext;
use super::entry::{Dot, Entry, Parts};
use super::expired::Expired;
use super::loads::Loads;
use super::log::{Extent, Op};
use super::missing::MISSING_MAX;
use super::periods::Ended;
use super::replicas::ReplicaId;
use super::table::{Table, hash};
use super::watches::Watches;
use super::wire::{COPIED, COPY, HAVE, LEAVE, OPS, PART, SHORT, WANT};
use evicting::Eviction;
use peers::{Cleanup, Peer};
pub use saving::{Saved, Unsaved};
use sync_receiver::SyncReceiver;
use sync_sender::OutgoingSyncs;
pub use watching::{Keys, key_behind};

/// The maximum length of a cache key, in bytes (4 KiB). Writes with a longer key are rejected.
pub const KEY_BYTES_MAX: usize = 4096;

/// The maximum size of a cache value, in bytes. Writes of larger values are rejected. The limit, 8 MiB, is far below
/// the maximum size of a message.
pub const VALUE_BYTES_MAX: usize = 8 << 20;

/// The maximum number of keys in a cache (about 16 million). Writes that would add more are rejected. This is a
/// safeguard against bugs, not a quota.
pub const KEYS_MAX: usize = 1 << 24;

/// The number of operations that are kept for replicas that lack them, or more if the cache has more entries. A replica
/// that lacks older operations gets a full sync.
pub const LOG_MIN: usize = 1 << 16;

/// The number of writes that a full sync or eviction drops in one step, which takes about 2 ms. The cache can be used
/// between steps.
const GONE_MAX: usize = 1 << 9;

/// The number of entries that expire in one step. The cache can be used between steps.
const EXPIRED_AT_ONCE: usize = 256;

/// The time of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time since some fixed moment on this node.
    pub at: Duration,
    /// The wall clock in milliseconds since 1970. It may jump in either direction.
    pub wall_ms: u64,
}

/// Why a cache rejected a write. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PutError {
    /// The key is longer than [`KEY_BYTES_MAX`].
    #[error("the key has {0} bytes, but the limit is {KEY_BYTES_MAX}")]
    KeyTooLong(usize),
    /// The value is longer than [`VALUE_BYTES_MAX`].
    #[error("the value has {0} bytes, but the limit is {VALUE_BYTES_MAX}")]
    ValueTooLong(usize),
    /// The cache already has [`KEYS_MAX`] keys.
    #[error(
        "the cache has reached its limit of {KEYS_MAX} keys: remove some, or set `max_entries`"
    )]
    Full,
    /// This node's share of the counter would overflow an `i64`.
    #[error("the total that this node has added to the counter would overflow an `i64`")]
    CountTooLarge,
}

/// What a replica reports to its own node.
#[derive(Debug, Clone)]
pub enum Event {
    /// The value of a watched key has changed, or was removed.
    Changed {
        /// The key's entry before the change.
        before: Option<Entry>,
        /// The key's entry after the change.
        after: Option<Entry>,
        /// The watches to notify.
        watches: Vec<u64>,
    },
    /// It is time to check whether the subscribers of these watches have room again.
    Lagging(Vec<u64>),
    /// The set of replicas or their acknowledgements may have changed, and a caller is waiting for confirmation.
    Confirmed,
    /// These writes may have been removed while this replica was away, but the peers that it synced from do not remember.
    /// The writes are kept.
    Kept {
        /// The writes.
        writes: Vec<Dot>,
        /// Whether this event was already reported for the same full sync.
        is_more: bool,
    },
}

/// Where sends and events go.
pub type Outbox = Vec<Output<Event>>;

/// A value that is put.
#[derive(Debug, Clone, Copy)]
pub struct Put<'a> {
    /// The value.
    pub value: &'a [u8],
    /// The type tag of the value.
    pub form: Form,
    /// The time to live, or `None` if the value never expires.
    pub ttl: Option<Duration>,
}

/// Limits that simulations reduce, so that small tests reach cases that otherwise need much data.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct Sizes {
    /// See [`LOG_MIN`].
    pub log_min: usize,
    /// See [`BATCH_BYTES`].
    pub batch_bytes: usize,
    /// See [`MISSING_MAX`].
    pub missing_max: usize,
    /// See [`GONE_MAX`].
    pub gone_max: usize,
    /// The factor by which a message's size is multiplied when it is counted against the send window.
    pub weight: usize,
}

impl Default for Sizes {
    fn default() -> Self {
        Self {
            log_min: LOG_MIN,
            batch_bytes: BATCH_BYTES,
            missing_max: MISSING_MAX,
            gone_max: GONE_MAX,
            weight: 1,
        }
    }
}

/// One replica.
#[derive(Debug)]
pub struct State {
    me: u32,
    instance: NodeInstance,
    clock: Clock,
    /// The wall-clock time at which the monotonic clock was zero, as of the latest command.
    wall_start_ms: u64,
    content: Content,
    context: CausalContext,
    /// The nodes that run the cache, and those that were lost and may come back.
    peers: BTreeMap<NodeInstance, Peer>,
    cleanup: Cleanup,
    sync_receiver: SyncReceiver,
    outgoing_syncs: OutgoingSyncs,
    eviction: Eviction,
    loads: Loads,
    watches: Watches,
    /// The total number of operations seen from all replicas when changes were last taken for saving.
    saved_operations: u64,
    /// The number of callers that wait for acknowledgements.
    waiting: usize,
    /// While the cache is closing, the number of the operation that announced it.
    leaving: Option<u64>,
    expired: Expired,
    ended_periods: Ended,
    sizes: Sizes,
    scratch: Vec<u8>,
}

impl State {
    /// Creates an empty replica. `start` must be greater than for every earlier replica on this incarnation of the node.
    #[must_use]
    pub fn new(instance: NodeInstance, start: u64) -> Self {
        Self::with_context(CausalContext::default(), instance, start)
    }

    /// Creates an empty replica with an existing causal context.
    fn with_context(mut context: CausalContext, instance: NodeInstance, start: u64) -> Self {
        let me = context.replicas.add(&ReplicaId { instance: instance.clone(), start });
        // Keep sync numbers apart from those of an earlier opening of the cache, whose messages may still be in flight.
        let first_copy = start.wrapping_shl(20);
        Self {
            me,
            instance,
            clock: Clock::default(),
            wall_start_ms: 0,
            content: Content::default(),
            context,
            peers: BTreeMap::new(),
            cleanup: Cleanup::default(),
            sync_receiver: SyncReceiver::new(first_copy),
            outgoing_syncs: OutgoingSyncs::new(first_copy),
            eviction: Eviction::default(),
            loads: Loads::default(),
            watches: Watches::default(),
            saved_operations: 0,
            waiting: 0,
            leaving: None,
            expired: Expired::default(),
            ended_periods: Ended::default(),
            sizes: Sizes::default(),
            scratch: Vec::new(),
        }
    }

    /// For simulations.
    #[doc(hidden)]
    pub fn set_sizes(&mut self, sizes: Sizes) {
        self.sizes = sizes;
        self.context.missing.set_max(sizes.missing_max);
    }

    /// The entries, for readers.
    #[must_use]
    pub fn table(&self) -> &Arc<Table> {
        self.content.table()
    }

    /// The id of this replica.
    #[must_use]
    pub fn me(&self) -> Option<&ReplicaId> {
        self.context.replicas.get(self.me).map(|replica| &replica.id)
    }

    /// The number of operations that this replica has made.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.context.replicas.seen(self.me)
    }

    /// Sets a key locally at once, and replicates the write.
    ///
    /// # Errors
    /// Any [`PutError`]; nothing is changed.
    pub fn put(
        &mut self,
        now: Now,
        key: &[u8],
        put: &Put<'_>,
        outbox: &mut Outbox,
    ) -> Result<(), PutError> {
        let current = self.table().get(key);
        self.check(key, put.value, current.is_none())?;
        let stamp = self.stamp(now, key, current.as_ref().map(Entry::stamp));
        self.write(now.at, key, put, stamp, current, outbox);
        Ok(())
    }

    /// Sets a key if its entry is still `expected`, where `None` means no entry. Returns `false` if it has changed.
    ///
    /// # Errors
    /// Any [`PutError`]; nothing is changed.
    pub fn replace(
        &mut self,
        now: Now,
        key: &[u8],
        expected: Option<&Entry>,
        put: &Put<'_>,
        outbox: &mut Outbox,
    ) -> Result<bool, PutError> {
        let current = self.table().get(key);
        let is_expected = match (&current, expected) {
            (Some(current), Some(expected)) => current.dot() == expected.dot(),
            (Some(current), None) => current.is_over(now.at),
            (None, expected) => expected.is_none(),
        };
        if is_expected {
            self.put(now, key, put, outbox)?;
        }
        Ok(is_expected)
    }

    /// Checks that a write stays within the limits.
    fn check(&self, key: &[u8], value: &[u8], is_new: bool) -> Result<(), PutError> {
        check_sizes(key, value)?;
        let is_full = is_new && self.table().len() >= KEYS_MAX;
        if is_full { Err(PutError::Full) } else { Ok(()) }
    }

    /// Records the wall-clock time, which limits how far the hybrid clock follows the stamps of other replicas.
    pub fn note_time(&mut self, now: Now) {
        let at_ms = u64::try_from(now.at.as_millis()).unwrap_or(u64::MAX);
        self.wall_start_ms = now.wall_ms.saturating_sub(at_ms);
    }

    /// Returns a stamp above all earlier stamps of this replica, and above the latest write of the key that it has seen.
    /// That includes a write that has expired here, since other replicas may still hold it.
    fn stamp(&mut self, now: Now, key: &[u8], seen: Option<Stamp>) -> Stamp {
        self.note_time(now);
        let has_expired = !self.expired.is_empty();
        let expired = has_expired.then(|| self.expired.get(hash(key))).flatten();
        let seen = seen.max(expired);
        self.clock.stamp(now.wall_ms, seen)
    }

    /// Writes a value that replaces all seen writes of its key.
    fn write(
        &mut self,
        now: Duration,
        key: &[u8],
        put: &Put<'_>,
        stamp: Stamp,
        current: Option<Entry>,
        outbox: &mut Outbox,
    ) -> Dot {
        let Put { value, form, ttl } = *put;
        let hash = hash(key);
        self.loads.on_written(hash);
        let end = ttl.map(|ttl| now.saturating_add(ttl));
        let parts = |dot| Parts { dot, stamp, form, end, key, value };
        let dot = if self.content.has_others(hash) || self.context.missing.has_any_of(hash) {
            let mut replaced = self.remove_all(hash, key);
            let unsure = self.context.unsure_of(hash);
            let dot =
                self.log_operation(hash, Dot::NONE, unsure.map_or(Extent::Write, Extent::Seen));
            replaced.writes.push(Entry::new(&parts(dot), &mut self.scratch));
            self.change(hash, &replaced.gone, replaced.writes, outbox);
            dot
        } else {
            // The common case: the key has at most one write.
            let gone = current.as_ref().map_or(Dot::NONE, Entry::dot);
            let dot = self.log_operation(hash, gone, Extent::Write);
            let entry = Entry::new(&parts(dot), &mut self.scratch);
            self.sync_receiver.on_written(hash);
            let changed = self.content.replace(hash, current, entry);
            self.note_ended();
            self.report(Some(changed), outbox);
            dot
        };
        self.evict(outbox);
        dot
    }

    /// Removes the seen writes of a key locally at once, and replicates the removal. Returns the removed entry.
    pub fn remove(&mut self, key: &[u8], outbox: &mut Outbox) -> Option<Entry> {
        let hash = hash(key);
        let current = self.table().get(key);
        let Replaced { gone, writes } = self.remove_all(hash, key);
        if let Some(unsure) = self.context.unsure_of(hash) {
            self.log_operation(hash, Dot::ALL, Extent::Seen(unsure));
        } else if current.is_none() {
            // Another replica may be loading this key, even one that is not connected yet, so log the removal anyway.
            self.log_operation(hash, Dot::ALL, Extent::Write);
        }
        self.loads.on_removed(hash, Dot::NONE);
        self.change(hash, &gone, writes, outbox);
        current
    }

    /// Logs the removal of all seen writes of a key. Returns the changes that the caller must apply locally.
    fn remove_all(&mut self, hash: u64, key: &[u8]) -> Replaced {
        for dot in self.context.missing.exact_of(hash) {
            self.log_operation(hash, dot, Extent::Write);
        }
        self.remove_held(hash, key)
    }

    /// Like [`State::remove_all`], but only for the writes that this replica holds.
    fn remove_held(&mut self, hash: u64, key: &[u8]) -> Replaced {
        let mut replaced = Replaced::default();
        for write in self.content.writes_of(hash, key) {
            if !write.is_live() {
                continue;
            }
            let dot = write.dot();
            if write.is_share() && dot.replica != self.me {
                // The share's replica may have added more concurrently, so remove only the sum that is seen here.
                let mut share = write.share();
                self.log_operation(hash, dot, Extent::Sum(share.added));
                share.remove(dot.number, share.added);
                replaced.writes.push(write.with_share(share, &mut self.scratch));
            } else {
                self.log_operation(hash, dot, Extent::Write);
                replaced.gone.push(dot);
            }
        }
        replaced
    }

    /// The number of operations of a replica that are kept for others. It does not grow with a size-limited cache, which
    /// holds on to the entries of unsent operations.
    fn log_max(&self) -> usize {
        let least = self.sizes.log_min;
        if self.context.is_bounded { least } else { least.max(self.table().len()) }
    }

    /// Assigns the next number to an operation of this replica, and logs it for other replicas.
    fn log_operation(&mut self, hash: u64, gone: Dot, extent: Extent) -> Dot {
        match &extent {
            Extent::Write => self.context.on_removed(hash, gone, None),
            Extent::Sum(sum) => self.context.on_removed(hash, gone, Some(*sum)),
            Extent::Seen(seen) => self.context.on_key_removed(hash, seen),
        }
        let is_alone = self.peers.is_empty();
        let most = self.log_max();
        let Some(me) = self.context.replicas.get_mut(self.me) else { return Dot::NONE };
        me.seen += 1;
        let number = me.seen;
        if is_alone {
            me.log.trim(number);
        } else {
            me.log.push(Op { number, hash, gone }, extent);
            if me.log.limit(most) {
                let floor = me.log.floor;
                // Peers that lack the trimmed operations need a full sync.
                for peer in self.peers.values_mut() {
                    peer.on_forgotten(self.me, floor);
                }
            }
        }
        Dot { replica: self.me, number }
    }

    /// Drops and adds writes of the keys with a hash. Returns whether the last write in `new` has become the visible one.
    fn change(&mut self, hash: u64, gone: &[Dot], new: Vec<Entry>, outbox: &mut Outbox) -> bool {
        self.sync_receiver.on_written(hash);
        let replicas = &self.context.replicas;
        let is_later = |one: &Entry, other: &Entry| replicas.is_later(one, other);
        let dot = new.last().map(Entry::dot);
        let changed = self.content.change(hash, gone, new, &is_later);
        self.note_ended();
        let after = changed.as_ref().and_then(|changed| changed.after.as_ref());
        let is_read = after.is_some_and(|after| Some(after.dot()) == dot);
        self.report(changed, outbox);
        is_read
    }

    fn report(&self, changed: Option<Changed>, outbox: &mut Outbox) {
        let Some(Changed { before, after }) = changed.filter(|_| !self.watches.is_empty()) else {
            return;
        };
        let is_same = |one: &Entry| after.as_ref().is_some_and(|other| one.reads_as(other));
        let Some(key) = before.as_ref().or(after.as_ref()).map(|entry| entry.key().to_vec()) else {
            return;
        };
        if !before.as_ref().is_some_and(is_same) {
            let watches = self.watches.of(&key);
            if !watches.is_empty() {
                outbox.push(Output::Event(Event::Changed { before, after, watches }));
            }
        }
    }

    /// Remembers the stamps of removed writes that other replicas may still hold until they expire there.
    fn note_ended(&mut self) {
        for (hash, stamp) in self.content.take_ended() {
            self.expired.note(hash, stamp, &self.clock);
        }
    }

    /// Drops expired writes. Every replica does the same by its own clock, so this is not replicated. Writes that had
    /// lost against an expired write are removed with it, and that removal is replicated.
    fn expire(&mut self, now: Duration, outbox: &mut Outbox) {
        self.ended_periods.forget_old(now);
        for _ in 0..EXPIRED_AT_ONCE {
            let Some((hash, dot)) = self.content.take_expired(now) else { return };
            self.expire_write(now, hash, dot, outbox);
        }
    }

    fn expire_write(&mut self, now: Duration, hash: u64, dot: Dot, outbox: &mut Outbox) {
        let read = self.table().find(hash, |entry| entry.dot() == dot);
        let write = read.clone().or_else(|| self.content.find(hash, dot));
        if let Some(write) = &write {
            self.expired.note(hash, write.stamp(), &self.clock);
        }
        let mut gone = vec![dot];
        let mut writes = Vec::new();
        if let Some(read) = read.filter(|_| self.content.has_others(hash)) {
            let others = self.remove_held(hash, read.key());
            gone = others.gone;
            writes = others.writes;
        } else if let Some(share) = write.filter(Entry::is_share) {
            gone = self.expire_share(now, hash, &share);
        }
        self.change(hash, &gone, writes, outbox);
    }

    /// The writes of a key: the visible one, and those that lost against it.
    #[must_use]
    pub fn writes_of(&self, key: &[u8]) -> Vec<Entry> {
        self.content.writes_of(hash(key), key)
    }

    /// The number of connected nodes that also run the cache.
    #[must_use]
    pub fn replicas(&self) -> usize {
        self.connected().count()
    }

    /// Returns all held writes and the operations that were seen, on which replicas agree once they have converged.
    #[must_use]
    pub fn agreed(&self) -> (BTreeMap<(ReplicaId, u64), Entry>, BTreeMap<ReplicaId, u64>) {
        let id = |place| self.context.replicas.get(place).map(|replica| replica.id.clone());
        let mut writes = BTreeMap::new();
        for part in 0..super::table::PARTS {
            self.content.each_in(part, |_, entry| {
                let Dot { replica, number } = entry.dot();
                if let Some(id) = id(replica).filter(|_| entry.is_live()) {
                    writes.insert((id, number), entry.clone());
                }
            });
        }
        let seen = self.context.replicas.iter().filter(|(_, replica)| replica.seen > 0);
        (writes, seen.map(|(_, replica)| (replica.id.clone(), replica.seen)).collect())
    }

    /// The replica that made a write, and its number there.
    #[must_use]
    pub fn name_of(&self, dot: Dot) -> Option<(ReplicaId, u64)> {
        Some((self.context.replicas.get(dot.replica)?.id.clone(), dot.number))
    }

    /// Whether entries may be missing here that nobody has removed.
    #[must_use]
    pub fn is_partial(&self) -> bool {
        self.context.is_partial()
    }

    /// Returns the ranges of operation numbers in which a key may have missing writes. A write in these ranges that is
    /// not held is either missing or removed.
    #[must_use]
    pub fn missing_of(&self, key: &[u8]) -> Vec<(ReplicaId, RangeInclusive<u64>)> {
        let hash = hash(key);
        let missing = &self.context.missing;
        let exact = missing.exact_of(hash).into_iter();
        let exact = exact.map(|dot| (dot.replica, dot.number..=dot.number));
        let until = self.context.unsure_of(hash).unwrap_or_default();
        let unsure = missing.unsure().map(|(place, from, _)| (place, from + 1..=until.get(place)));
        let name = |place| Some(self.context.replicas.get(place)?.id.clone());
        exact.chain(unsure).filter_map(|(place, range)| Some((name(place)?, range))).collect()
    }

    /// The number up to which a replica's operations have been applied here. For a retired replica, its last number.
    #[must_use]
    pub fn seen_of(&self, id: &ReplicaId) -> u64 {
        self.context.replicas.seen_of(id)
    }

    fn send(to: &NodeInstance, number: u32, need: Need, body: &[u8], outbox: &mut Outbox) {
        let mut batch = Batch::default();
        batch.push(number, need, body);
        outbox.push(Output::Send { to: vec![to.clone()], bytes: batch.into_bytes() });
    }

    fn observe(&mut self, now: Duration, stamps: impl Iterator<Item = u64>) {
        let at_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        if let Some(newest) = stamps.max() {
            self.clock.observe(self.wall_start_ms.saturating_add(at_ms), Stamp(newest));
        }
    }
}

/// Whether a key and a value are short enough.
///
/// # Errors
/// `KeyTooLong` or `ValueTooLong`.
pub const fn check_sizes(key: &[u8], value: &[u8]) -> Result<(), PutError> {
    if key.len() > KEY_BYTES_MAX {
        return Err(PutError::KeyTooLong(key.len()));
    }
    if value.len() > VALUE_BYTES_MAX {
        return Err(PutError::ValueTooLong(value.len()));
    }
    Ok(())
}

/// The local changes that an operation makes to the writes of a key.
#[derive(Debug, Default)]
struct Replaced {
    /// The writes to drop.
    gone: Vec<Dot>,
    /// The writes to add or update.
    writes: Vec<Entry>,
}

impl Machine for State {
    type Event = Event;

    fn on_open(&mut self) {
        self.leaving = None;
    }

    fn handle(&mut self, now: Duration, input: Input<'_>, outbox: &mut Outbox) {
        match input {
            Input::Up { home, .. } => self.on_up(now, home.instance()),
            Input::Down(peer) => self.on_down(now, peer, outbox),
            Input::Received { from, message } => {
                if !self.peers.get(from).is_some_and(|peer| peer.is_up) {
                    return;
                }
                let done = match message.number {
                    HAVE => self.on_have(now, from, &message, outbox),
                    OPS => self.on_ops(now, from, &message, outbox),
                    WANT => self.on_want(from, &message, outbox),
                    SHORT => self.on_short(now, from, &message, outbox),
                    COPY => self.sender().on_copy(now, from, &message, outbox),
                    PART => self.on_part(now, from, &message, outbox),
                    COPIED => self.sender().on_copied(now, from, &message, outbox),
                    LEAVE => self.on_leave(from, &message, outbox),
                    _ => return outbox.extend(Output::unknown(from, &message)),
                };
                if done.is_none() {
                    outbox.push(Output::refusal(from, &message, "the message is malformed"));
                }
                self.ask_anew(now);
                self.note_met(now);
                self.evict(outbox);
            }
            Input::Refused(peer) => self.on_refused(now, peer),
            Input::Ended(pid) => self.watches.forget(pid),
            Input::Leaving => self.leave(now, outbox),
            Input::Elapsed => {
                self.expire(now, outbox);
                self.continue_evicting(now, outbox);
                self.share(now, outbox);
                self.continue_sync(now, outbox);
                self.sender().send_due(now, outbox);
                self.tidy(now);
                self.give_up(now);
                if let Some(lagging) = self.watches.lagging(now) {
                    outbox.push(Output::Event(Event::Lagging(lagging)));
                }
            }
        }
    }

    fn deadline(&self) -> Option<Duration> {
        let deadlines = [
            self.content.next_end(),
            self.watches.deadline(),
            self.next_eviction(),
            self.next_tidy(),
            self.next_give_up(),
            self.next_share(),
            self.sync_receiver.deadline(),
            self.outgoing_syncs.deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn holding(&self) -> Holding {
        let number = self.number();
        let peers = self.peers.iter().filter(|(_, peer)| peer.is_up);
        let lacks = |peer: &Peer| number - peer.seen.get(self.me).min(number);
        let behind = peers.map(|(node, peer)| (node, lacks(peer)));
        Holding::new(self.table().len(), 0, behind)
    }

    fn is_ready(&self) -> bool {
        self.is_whole()
    }

    fn has_left(&self) -> bool {
        self.are_others_whole()
    }

    fn would_lose(&self) -> bool {
        self.is_needed()
    }

    fn taken(&self) -> u64 {
        let acked = self.connected().map(|(_, peer)| peer.seen.get(self.me));
        acked.chain(self.outgoing_syncs.served()).fold(self.waited_for(), u64::wrapping_add)
    }

    fn take_spent(&mut self) -> Option<Box<dyn Send>> {
        self.table().take_spent()
    }

    fn needs(&self, peer: &NodeInstance) -> bool {
        *peer == self.instance || self.peers.get(peer).is_some_and(|peer| peer.is_up)
    }
}

#[cfg(test)]
mod tests;
