//! The envelopes that wait for one peer: all of them while no session accepts any, and otherwise the requests and replies that found
//! their lane busy, with whatever their senders have sent since. This module decides the order; `route` sends.
//!
//! One sender's envelopes leave in order. Senders that wait for the same lane share it by bytes (fair queueing),
//! so requests of one size leave in order of arrival, and a small one does not wait for all large ones.
//!
//! A request waits on its own node, because there it can be withdrawn at its deadline, and so is safe to retry; in a larger
//! socket buffer it could not. Requests and casts have separate shares of a lane, because whichever kind waits would
//! otherwise keep the lane full. Under overload, old requests are refused, or each would be sent too late for its answer.
//! A reply waits in the same way, and an old one is dropped, or the connection would carry only replies that nobody awaits.
//! Callers that drop their calls have no known deadline. Their envelopes are withdrawn, and the newest of the others go first.
//!
//! The signals and errors that report an actor's exit wait too, but are never dropped. They share one copy of the reason, and
//! each is put together when its lane has room.

use std::cmp::Reverse;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::ordered::{self, OrdMap};
use crate::remote::carrier::LaneKey;
use crate::remote::send_options::{Class, SendOptions, Timeout};
use crate::remote::wire::CallRef;

#[cfg(test)]
mod tests;

/// The bytes of requests that wait for one peer. A further request fails at once with `Overloaded`. A sender's own
/// requests count twice against it, so that one sender leaves half of the room to the others.
const REQUEST_BYTES_MAX: usize = 64 << 20;

/// The bytes of replies that wait for one peer, which is enough for two of the largest. The caller of a further one gets an
/// error instead.
const REPLY_BYTES_MAX: usize = 256 << 20;

/// What a waiting request is taken to need in addition to its envelope.
const REQUEST_OVERHEAD_BYTES: usize = 256;

/// The number of casts that wait for one peer. Further ones are refused with `Overloaded`.
const CASTS_MAX: usize = 4096;

/// The bytes of those casts, with the same effect. A single cast may be larger.
const CAST_BYTES_MAX: usize = 1 << 20;

/// The bytes of signals and answers that wait for one peer. It is half of the hard limit of a lane, which must accept
/// them all at once.
pub(super) const FORCED_BYTES_MAX: usize = 32 << 20;

/// The bytes of the reports of exits that wait for one peer. It is enough for all the links and monitors that the peer may have by
/// default. A further report ends the session.
const EXIT_BYTES_MAX: usize = 1 << 30;

/// The reports of one exit differ only within this many bytes at their start, which hold their kind and up to three numbers.
const EXIT_HEAD_BYTES: usize = 32;

/// What a waiting report of an exit is taken to need in addition to its envelope.
const EXIT_OVERHEAD_BYTES: usize = 192;

/// Under overload, a request is sent only if its remaining time is this many times as long as its wait so far.
const TIME_LEFT_FACTOR: u32 = 3;

/// How many envelopes leave newest first after a caller has left. Under overload, the next caller leaves sooner than that. A single
/// caller delays the others by no more than this many.
const PASSES_MAX: u32 = 8;

#[derive(Default)]
pub(super) struct SendQueue {
    entries: OrdMap<Position, Entry>,
    requests: OrdMap<CallRef, Position>,
    /// The queued replies, by the peer's numbers of the calls.
    replies: OrdMap<CallRef, Position>,
    senders: OrdMap<u64, Sender>,
    /// The senders whose first envelope waits for a busy lane.
    ranked: OrdMap<Rank, LaneKey>,
    /// The same senders, newest first.
    by_age: OrdMap<Age, LaneKey>,
    /// For each lane, about how many bytes each waiting sender has had.
    served: OrdMap<u8, u64>,
    /// How many entries were added since the queue was last empty. It numbers them.
    pushed: u64,
    casts_len: usize,
    cast_bytes: usize,
    forced_bytes: usize,
    exit_bytes: usize,
    request_bytes: usize,
    reply_bytes: usize,
    /// The longest timeout that a queued request or reply has missed since the queue was last empty.
    missed: Duration,
    /// The time limit of the latest reply that was sent, if it had waited for more than half of that.
    tight_reply: Duration,
    /// The longest that a request or a reply had waited when its caller left, since the queue was last empty.
    abandoned_wait: Duration,
    /// How many more envelopes leave newest first.
    passes_left: u32,
    /// How long the latest request that was sent had waited.
    latest_wait: Duration,
}

/// The key of an entry. Entries are sorted by sender, and then by arrival.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    sender: u64,
    number: u64,
}

/// A queued envelope.
pub(super) struct Entry {
    pub(super) options: SendOptions,
    pub(super) envelope: Bytes,
    /// The rest of the envelope, if an earlier entry ends with the same bytes.
    pub(super) shared_end: Bytes,
    pub(super) since: Instant,
}

/// What one sender has in the queue.
#[derive(Default)]
struct Sender {
    len: usize,
    request_bytes: usize,
    rank: Option<Rank>,
    /// The end of the sender's latest report of an exit.
    exit_reason: Bytes,
}

/// Orders the senders that wait for a lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    lane: u8,
    /// The lane's `served` when the request began to wait, plus the request's size.
    due: u64,
    number: u64,
}

/// Orders the senders that wait for a lane, newest envelope first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Age {
    lane: u8,
    number: Reverse<u64>,
}

impl Rank {
    const fn age(self) -> Age {
        Age { lane: self.lane, number: Reverse(self.number) }
    }
}

impl Position {
    pub(super) const fn sender(self) -> LaneKey {
        LaneKey(self.sender)
    }
}

impl Sender {
    /// Lets the report of an exit share its end with the report before it, if both have the same reason.
    fn share_reason(&mut self, entry: &mut Entry) {
        if entry.envelope.len() <= 2 * EXIT_HEAD_BYTES {
            return;
        }

        match entry.envelope.strip_suffix(&*self.exit_reason) {
            Some(head) if head.len() <= 2 * EXIT_HEAD_BYTES => {
                entry.envelope = Bytes::copy_from_slice(head);
                entry.shared_end = self.exit_reason.clone();
            }
            Some(_) | None => self.exit_reason = entry.envelope.slice(EXIT_HEAD_BYTES..),
        }
    }
}

impl Entry {
    pub(super) fn new(options: SendOptions, envelope: Bytes) -> Self {
        Self { options, envelope, shared_end: Bytes::new(), since: Instant::now() }
    }

    /// How long a request or a reply had left when it was queued.
    fn time_limit(&self) -> Option<Duration> {
        match self.options.class {
            Class::Request { timeout, .. } => Some(timeout.duration()),
            Class::Reply { deadline, .. } => Some(deadline.saturating_duration_since(self.since)),
            Class::Cast | Class::Forced | Class::Exit | Class::Batch { .. } => None,
        }
    }

    /// The bytes that count against the limit of the entry's class.
    fn weight(&self) -> usize {
        let overhead = match self.options.class {
            Class::Cast | Class::Forced => 0,
            Class::Exit => EXIT_OVERHEAD_BYTES,
            Class::Request { .. } | Class::Reply { .. } | Class::Batch { .. } => {
                REQUEST_OVERHEAD_BYTES
            }
        };
        self.envelope.len() + overhead
    }
}

/// Adding and removing.
impl SendQueue {
    pub(super) fn has_room_for(&self, entry: &Entry) -> bool {
        match entry.options.class {
            Class::Cast => {
                let fits = self.cast_bytes + entry.weight() <= CAST_BYTES_MAX;
                !self.has_casts() || (fits && self.casts_len < CASTS_MAX)
            }
            Class::Forced => {
                self.is_empty() || self.forced_bytes + entry.weight() <= FORCED_BYTES_MAX
            }
            Class::Exit => self.exit_bytes < EXIT_BYTES_MAX,
            Class::Reply { .. } => self.reply_bytes + entry.weight() <= REPLY_BYTES_MAX,
            Class::Request { .. } | Class::Batch { .. } => {
                let own_bytes = match self.senders.get(&entry.options.sender.0) {
                    Some(sender) => sender.request_bytes,
                    None => 0,
                };
                self.request_bytes + own_bytes < REQUEST_BYTES_MAX
            }
        }
    }

    pub(super) fn push(&mut self, mut entry: Entry) {
        self.pushed += 1;
        let position = Position { sender: entry.options.sender.0, number: self.pushed };
        let sender = self.senders.entry(position.sender).or_default();
        sender.len += 1;

        match entry.options.class {
            Class::Cast => {
                self.casts_len += 1;
                self.cast_bytes += entry.weight();
            }
            Class::Forced => self.forced_bytes += entry.weight(),
            Class::Exit => {
                sender.share_reason(&mut entry);
                self.exit_bytes += entry.weight();
            }
            Class::Reply { call, .. } => {
                self.reply_bytes += entry.weight();
                self.replies.insert(call, position);
            }
            Class::Request { .. } | Class::Batch { .. } => {
                sender.request_bytes += entry.weight();
                self.request_bytes += entry.weight();
            }
        }
        if let Class::Request { call, .. } = entry.options.class {
            self.requests.insert(call, position);
        }
        self.entries.insert(position, entry);
    }

    /// Removes an entry. A sender that has further entries keeps its rank.
    pub(super) fn remove(&mut self, position: Position) {
        let Some(entry) = self.entries.remove(&position) else { return };
        let Some(sender) = self.senders.get_mut(&position.sender) else { return };
        sender.len -= 1;

        match entry.options.class {
            Class::Cast => {
                self.casts_len -= 1;
                self.cast_bytes -= entry.weight();
            }
            Class::Forced => self.forced_bytes -= entry.weight(),
            Class::Exit => self.exit_bytes -= entry.weight(),
            Class::Reply { call, .. } => {
                self.reply_bytes -= entry.weight();
                self.replies.remove(&call);
            }
            Class::Request { .. } | Class::Batch { .. } => {
                sender.request_bytes -= entry.weight();
                self.request_bytes -= entry.weight();
            }
        }
        if let Class::Request { call, .. } = entry.options.class {
            self.requests.remove(&call);
        }

        if sender.len == 0 {
            if let Some(rank) = sender.rank {
                self.ranked.remove(&rank);
                self.by_age.remove(&rank.age());
            }
            self.senders.remove(&position.sender);
        }
        // An empty queue ends the overload, so `missed` and `served` are forgotten.
        if self.is_empty() {
            *self = Self::default();
        }
    }
}

/// Sharing a busy lane.
impl SendQueue {
    /// Lets a sender's first envelope wait for a lane.
    pub(super) fn wait_for_lane(&mut self, lane: u8, key: LaneKey) {
        let Some(position) = self.first_of(key) else { return };
        let Some(entry) = self.entry(position) else { return };
        let weight = (entry.weight() + entry.shared_end.len()) as u64;
        let served = self.served.get(&lane).copied().unwrap_or(0);
        let rank = Rank { lane, due: served + weight, number: position.number };

        let Some(sender) = self.senders.get_mut(&key.0) else { return };
        if let Some(earlier) = sender.rank.replace(rank) {
            self.ranked.remove(&earlier);
            self.by_age.remove(&earlier.age());
        }

        self.ranked.insert(rank, key);
        self.by_age.insert(rank.age(), key);
    }

    /// Returns the envelope that a lane takes next.
    pub(super) fn next_for(&mut self, lane: u8) -> Option<Position> {
        let (&rank, &sender) = self.ranked.range(Rank { lane, due: 0, number: 0 }..).next()?;
        if rank.lane != lane {
            return None;
        }

        // All requests of a burst are due together. If `served` jumped there, a later small request would wait for them all.
        let served = self.served.entry(lane).or_default();
        *served += rank.due.saturating_sub(*served).div_ceil(self.ranked.len() as u64);

        let next = self.passing_sender(lane, sender).unwrap_or(sender);
        self.first_of(next)
    }

    /// Returns the sender of the newest envelope, if that should pass the one that is due because callers leave during such a wait.
    ///
    /// In order of arrival, each would be sent just as its caller leaves. Nothing is dropped, and no envelope passes another of its
    /// own sender. An envelope keeps its turn if it is much smaller, or has clearly outlasted the callers that left.
    fn passing_sender(&self, lane: u8, due_sender: LaneKey) -> Option<LaneKey> {
        if self.passes_left == 0 {
            return None;
        }

        let now = Instant::now();
        let due = self.first_entry_of(due_sender)?;
        let has_outlasted = now - due.since > 2 * self.abandoned_wait;
        if has_outlasted || self.is_too_late(due, now) {
            return None;
        }

        let (age, &newest) = self.by_age.range(Age { lane, number: Reverse(u64::MAX) }..).next()?;
        let may_pass =
            age.lane == lane && self.first_entry_of(newest)?.weight() <= 2 * due.weight();
        may_pass.then_some(newest)
    }

    /// Records that a lane has taken a request or a reply that had to wait.
    pub(super) const fn note_sent(&mut self, waited: Duration) {
        self.latest_wait = waited;
        self.passes_left = self.passes_left.saturating_sub(1);
    }

    /// Records that a request which had to wait has timed out. That is the sign of overload, unless the request was sent and
    /// waits are short, so that a slow actor is the likelier cause.
    pub(super) fn note_missed(&mut self, call: CallRef, timeout: Timeout) {
        let is_overload = self.find(call).is_some() || self.latest_wait > timeout.duration() / 2;
        if is_overload && !self.ranked.is_empty() {
            self.missed = self.missed.max(timeout.duration());
        }
    }

    /// Records how long a reply has waited that is sent or dropped now. One that has expired is the sign of overload.
    pub(super) fn note_reply_leaves(&mut self, position: Position, now: Instant) {
        let Some(entry) = self.entry(position) else { return };
        let Some(limit) = entry.time_limit() else { return };
        let waited = now - entry.since;

        if waited >= limit {
            self.missed = self.missed.max(limit);
        }
        self.tight_reply = if waited > limit / 2 { limit } else { Duration::ZERO };
    }

    /// Records that the peer has declined a reply, and returns its position if it is still queued.
    pub(super) fn note_reply_declined(&mut self, call: CallRef, now: Instant) -> Option<Position> {
        let Some(&position) = self.replies.get(&call) else {
            // If replies leave late, they are expiring on their way.
            self.missed = self.missed.max(self.tight_reply);
            return None;
        };

        self.note_abandoned(position, now);
        Some(position)
    }

    /// Records that the caller of a queued request or reply has left.
    pub(super) fn note_abandoned(&mut self, position: Position, now: Instant) {
        if let Some(entry) = self.entry(position) {
            self.abandoned_wait = self.abandoned_wait.max(now - entry.since);
            self.passes_left = PASSES_MAX;
        }
    }

    /// Whether a request or a reply has too little time left to be worth sending.
    ///
    /// Under lasting overload, each request would otherwise leave just before its deadline, and none would be answered in
    /// time. A missed short timeout says nothing about a request that has more time left than that.
    pub(super) fn is_too_late(&self, entry: &Entry, now: Instant) -> bool {
        let Some(limit) = entry.time_limit() else { return false };
        let waited = now - entry.since;
        let time_left = limit.saturating_sub(waited);
        time_left <= self.missed.min(waited * TIME_LEFT_FACTOR)
    }
}

/// Lookups.
impl SendQueue {
    pub(super) const fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) const fn has_casts(&self) -> bool {
        self.casts_len > 0
    }

    pub(super) fn has_sender(&self, key: LaneKey) -> bool {
        self.senders.contains_key(&key.0)
    }

    pub(super) fn entry(&self, position: Position) -> Option<&Entry> {
        self.entries.get(&position)
    }

    pub(super) fn find(&self, call: CallRef) -> Option<Position> {
        self.requests.get(&call).copied()
    }

    pub(super) fn first_of(&self, key: LaneKey) -> Option<Position> {
        let (first, _) = self.entries.range(Position { sender: key.0, number: 0 }..).next()?;
        if first.sender == key.0 { Some(*first) } else { None }
    }

    fn first_entry_of(&self, key: LaneKey) -> Option<&Entry> {
        self.entry(self.first_of(key)?)
    }

    pub(super) fn oldest_first(&self) -> Vec<Position> {
        let mut all: Vec<_> = self.entries.keys().copied().collect();
        ordered::sort_by_key(&mut all, |position| position.number);
        all
    }

    /// The options of all entries, grouped by sender.
    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values()
    }

    pub(super) fn options(&self) -> impl Iterator<Item = &SendOptions> {
        self.entries().map(|entry| &entry.options)
    }
}
