//! Long messages: how they are fragmented, interleaved and reassembled, and how they stay in order with the messages on
//! user lanes.
//!
//! ```text
//!   sender                                              receiver
//!   long message of K ─ split ▶ fragments, interleaved ▶ reassemble
//!                                with those of others    wait until the user lane of K has
//!   later messages of K ──────▶ behind it, whatever      delivered what was sent before
//!                               their size               deliver
//!   K back on its user lane  ◀───── Delivered ────────── confirm
//! ```
//!
//! A key belongs to one or more senders, and its queued messages form a stream.
//!
//! Invariant: messages with the same key are delivered in the order in which they were pushed here or sent on the user
//! lane. Before it delivers a stream, the receiver waits for the earlier frames of the user lane. The stream itself is
//! a queue. The sender returns to the user lane only when the whole stream has been delivered.
//! A later message never interrupts a long message with the same key.
//!
//! Sending fragments on the user lane would need no confirmation. But a short message would then wait behind all the
//! bytes of a long one that the kernel has buffered, which takes seconds on a slow network. With a placeholder on the
//! user lane, the receiver would have to hold back all later messages, so the sender could fill the receiver's memory.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use starlings_runtime::Envelope;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::transport::{EnvelopeForTransport, append_bytes};

use crate::wire::{After, Fragment, FragmentStart};

#[cfg(test)]
mod tests;

/// The maximum size of a message in bytes. A larger one is refused with `TooLarge` at its sender; a peer that announces
/// one loses its session. Larger data should be a file, or a stream of messages.
pub const MESSAGE_BYTES_MAX: usize = 128 << 20;

const _: () =
    assert!(MESSAGE_BYTES_MAX >= starlings_runtime::internal::transport::KEPT_ENVELOPE_BYTES_MAX);

/// Refusable messages are refused once this many bytes wait behind another message of their key. The first
/// message of a key does not count, however long it is, so that another one may always follow.
///
/// This is the amount that the program can send in a burst without waiting.
pub const BEHIND_BYTES_SOFT: usize = 4 << 20;

/// Like [`BEHIND_BYTES_SOFT`], for the messages of one key. With 4 MiB, a stream of 1 MiB messages is a fifth slower,
/// because queued messages have left the processor's cache by the time they are written.
pub const STREAM_BYTES_SOFT: usize = 1 << 20;

/// Refusable messages are also refused once this many messages are sent, but not confirmed by the receiver. This is
/// several times as many as the buffers of a connection hold.
pub const UNCONFIRMED_SOFT: usize = 1 << 19;

/// Refusable messages are also refused once this many bytes are queued in total. Even after the last message that is
/// accepted below this limit, as much again remains below the hard limit for replies, which cannot be refused.
pub const BULK_BYTES_SOFT: usize = MESSAGE_BYTES_MAX / 2;

/// Requests and replies wait outside of the lane, where they can still be withdrawn, once it holds this many bytes of them.
/// Each counts with at most a quarter of this, so that a very long one does not hold up all others.
///
/// On an overloaded connection, every call waits for these bytes, so they are no more than the two batches of a user lane.
const REQUEST_BYTES_SOFT: usize = 1 << 20;

/// The maximum number of message bytes in one frame, after which another message is served. Sending them takes half
/// a millisecond at 1 Gbit/s.
pub const FRAGMENT_BYTES: usize = 64 << 10;

/// The spare capacity in bytes after a message, for data that a reader reads together with the end of a fragment: most
/// of a frame's header and the head of the next fragment.
pub const READ_AHEAD_BYTES: usize = 32;

/// The maximum number of partly sent messages in one session. Further messages wait at their sender.
pub const OPEN_MAX: usize = 16;

/// The maximum total size in bytes of the partly sent messages. One message is always accepted.
pub const OPEN_BYTES_MAX: usize = 2 * MESSAGE_BYTES_MAX;

/// The maximum number of keys that are remembered as refused. Beyond that, all keys count as refused: their senders
/// wait for room here, even if it was their user lane that refused them.
pub const REFUSED_MAX: usize = 1024;

/// The sending side: all streams of one session.
#[derive(Debug, Default)]
pub struct Outgoing {
    streams: OrdMap<u64, Stream>,
    /// Keys of the streams that have something to send, in round-robin order.
    round_robin: VecDeque<u64>,
    /// The messages that are sent, but not confirmed.
    unconfirmed: OrdMap<u32, Sent>,
    /// The casts that are not confirmed, whether or not they are sent.
    casts: u64,
    /// The same for owed messages.
    owed: u64,
    /// See [`Outgoing::steps`].
    steps: u64,
    next_message: u32,
    /// The keys of messages that are partly sent.
    open: OrdSet<u64>,
    open_bytes: usize,
    /// Bytes that are not sent yet.
    bytes: usize,
    /// Bytes that wait behind the first message of their key.
    behind: usize,
    /// The keys of messages that were refused, until there is room for them.
    refused: OrdSet<u64>,
    /// See [`REQUEST_BYTES_SOFT`].
    request_bytes: usize,
    has_refused_request: bool,
}

#[derive(Debug, Default)]
struct Stream {
    messages: VecDeque<Message>,
    /// Bytes of the first message that are sent.
    sent: usize,
    /// Bytes that wait behind the first message.
    behind: usize,
    unconfirmed: u32,
}

#[derive(Debug)]
struct Message {
    number: u32,
    after: Option<After>,
    bytes: Arc<Envelope>,
}

/// A message that is sent, but not confirmed.
#[derive(Debug)]
struct Sent {
    key: u64,
    is_cast: bool,
    is_owed: bool,
}

/// The next piece to send: a head, and a part of a message behind it.
#[derive(Clone, PartialEq, Eq)]
pub struct Piece {
    /// Identifies the message.
    pub head: Fragment,
    /// The whole message.
    pub message: Arc<Envelope>,
    /// The part of it that this piece holds.
    pub range: Range<usize>,
}

impl Piece {
    /// The bytes of this part, in up to three slices.
    #[must_use]
    pub fn part(&self) -> [&[u8]; 3] {
        self.message.range(self.range.clone())
    }
}

impl fmt::Debug for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of {:?}, {} bytes", self.range, self.head, self.message.len())
    }
}

impl Outgoing {
    /// Whether messages with this key must be pushed here, so as not to overtake earlier ones.
    #[must_use]
    pub fn has(&self, key: u64) -> bool {
        self.streams.contains_key(&key)
    }

    /// The keys that have a stream.
    pub fn keys(&self) -> impl Iterator<Item = u64> {
        self.streams.keys().copied()
    }

    /// Whether there is no stream at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    /// Whether any message is still to be sent, as a whole or in part.
    #[must_use]
    pub fn has_work(&self) -> bool {
        !self.round_robin.is_empty()
    }

    /// Bytes that are not sent yet.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether so much is queued that all refusable messages are refused.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.behind >= BEHIND_BYTES_SOFT
            || self.bytes >= BULK_BYTES_SOFT
            || self.unconfirmed.len() >= UNCONFIRMED_SOFT
    }

    /// Whether a refusable message with this key is refused. Remembers the key if it is.
    pub fn refuses(&mut self, key: u64) -> bool {
        let is_full = self.is_full_for(key);
        if is_full && self.refused.len() < REFUSED_MAX {
            self.refused.insert(key);
        }
        is_full
    }

    /// Whether so much is queued that refusable messages with this key are refused.
    #[must_use]
    pub fn is_full_for(&self, key: u64) -> bool {
        self.is_full() || self.streams.get(&key).is_some_and(Stream::is_full)
    }

    /// Whether a batch of replication with this key is refused, so that half of [`BEHIND_BYTES_SOFT`] stays for the program.
    pub(crate) fn refuses_background(&self, key: u64) -> bool {
        self.has(key) && self.behind >= BEHIND_BYTES_SOFT / 2
    }

    /// Whether a request has to wait. Remembers if it has.
    pub(crate) fn refuses_request(&mut self) -> bool {
        self.has_refused_request |= self.is_full_for_requests();
        self.has_refused_request
    }

    /// Returns `true` once when there is room again after a request was refused.
    pub(crate) fn unblock_requests(&mut self) -> bool {
        let is_due = self.can_unblock_requests();
        if is_due {
            self.has_refused_request = false;
        }
        is_due
    }

    /// Whether a request was refused, and there is room again.
    pub(crate) fn can_unblock_requests(&self) -> bool {
        self.has_refused_request && !self.is_full_for_requests()
    }

    fn is_full_for_requests(&self) -> bool {
        self.request_bytes >= REQUEST_BYTES_SOFT
            || self.bytes >= BULK_BYTES_SOFT
            || self.unconfirmed.len() >= UNCONFIRMED_SOFT
    }

    /// How many keys are remembered as refused.
    #[must_use]
    pub fn refused(&self) -> usize {
        self.refused.len()
    }

    /// Whether a message with this key was refused, and there has been no room since.
    #[must_use]
    pub fn has_refused(&self, key: u64) -> bool {
        self.refused.contains(&key) || self.refused.len() >= REFUSED_MAX
    }

    /// How many messages are sent, but not confirmed.
    #[must_use]
    pub fn unconfirmed(&self) -> usize {
        self.unconfirmed.len()
    }

    /// How many of the pushed casts are not confirmed.
    pub(crate) fn unconfirmed_casts(&self) -> u64 {
        self.casts
    }

    /// Whether any of the pushed owed (`Envelope::is_owed`) messages is not confirmed.
    pub(crate) fn has_owed(&self) -> bool {
        self.owed > 0
    }

    /// Counts the signs of progress: pieces that were taken, confirmations, and the peer's reports of fragments.
    pub(crate) fn steps(&self) -> u64 {
        self.steps
    }

    /// Handles the peer's report that fragments have arrived.
    pub(crate) fn on_receiving(&mut self) {
        self.steps += 1;
    }

    /// Appends a message to the stream of its key, and creates the stream if necessary. `after` says what the receiver
    /// has to deliver first.
    pub fn push(&mut self, key: u64, after: Option<After>, message: impl Into<Envelope>) {
        let bytes = message.into();
        let number = self.next_message;
        self.next_message = number.wrapping_add(1);
        self.bytes += bytes.len();
        self.casts += u64::from(bytes.is_cast());
        self.owed += u64::from(bytes.is_owed());
        self.request_bytes += weight_as_request(&bytes);
        let stream = self.streams.entry(key).or_default();
        if stream.messages.is_empty() {
            self.round_robin.push_back(key);
        } else {
            self.behind += weight_behind(&bytes);
            stream.behind += weight_behind(&bytes);
        }
        stream.messages.push_back(Message { number, after, bytes: Arc::new(bytes) });
    }

    /// Returns the next piece to send, taking from the streams in round-robin order.
    pub fn next_piece(&mut self) -> Option<Piece> {
        for _ in 0..self.round_robin.len() {
            let key = self.round_robin.pop_front()?;
            if self.may_send(key) {
                let piece = self.take_piece(key);
                if !self.is_full() {
                    let Self { refused, streams, .. } = self;
                    refused.retain(|key| streams.get(key).is_some_and(Stream::is_full));
                }
                if self.streams.get(&key).is_some_and(|stream| !stream.messages.is_empty()) {
                    self.round_robin.push_back(key);
                }
                return piece;
            }
            self.round_robin.push_back(key);
        }
        None
    }

    /// Removes and returns the messages that have not been sent completely.
    pub fn take_unsent(&mut self) -> Vec<Arc<Envelope>> {
        self.round_robin.clear();
        self.bytes = 0;
        self.behind = 0;
        self.request_bytes = 0;
        let messages = self.streams.values_mut().flat_map(|stream| {
            stream.sent = 0;
            stream.behind = 0;
            stream.messages.drain(..)
        });
        messages.map(|message| message.bytes).collect()
    }

    /// Handles the confirmation of a message. Returns `false` if no such message is unconfirmed.
    #[must_use]
    pub fn on_delivered(&mut self, number: u32) -> bool {
        let Some(Sent { key, is_cast, is_owed }) = self.unconfirmed.remove(&number) else {
            return false;
        };
        self.casts -= u64::from(is_cast);
        self.owed -= u64::from(is_owed);
        self.steps += 1;
        if let Some(stream) = self.streams.get_mut(&key) {
            stream.unconfirmed -= 1;
            if stream.unconfirmed == 0 && stream.messages.is_empty() {
                self.streams.remove(&key);
            }
        }
        true
    }

    /// Whether the first message of a stream is partly sent, or may begin.
    fn may_send(&self, key: u64) -> bool {
        if self.open.contains(&key) || self.open.is_empty() {
            return true;
        }
        let first = self.streams.get(&key).and_then(|stream| stream.messages.front());
        let bytes = first.map_or(0, |message| message.bytes.len());
        self.open.len() < OPEN_MAX && self.open_bytes + bytes <= OPEN_BYTES_MAX
    }

    fn take_piece(&mut self, key: u64) -> Option<Piece> {
        let stream = self.streams.get_mut(&key)?;
        let first = stream.messages.front()?;
        let start = stream.sent;
        let total = first.bytes.len();
        let range = start..total.min(start + FRAGMENT_BYTES);
        let begins = start == 0;
        let head = Fragment {
            message: first.number,
            start: begins.then(|| FragmentStart {
                bytes: u32::try_from(total).unwrap_or(u32::MAX),
                after: first.after,
            }),
        };
        let piece = Piece { head, message: Arc::clone(&first.bytes), range };
        self.bytes -= piece.range.len();
        self.steps += 1;
        if piece.range.end < total {
            stream.sent = piece.range.end;
            if begins {
                self.open.insert(key);
                self.open_bytes += total;
            }
            return Some(piece);
        }
        if !begins {
            self.open.remove(&key);
            self.open_bytes -= total;
        }
        let sent = Sent { key, is_cast: first.bytes.is_cast(), is_owed: first.bytes.is_owed() };
        self.unconfirmed.insert(first.number, sent);
        self.request_bytes -= weight_as_request(&first.bytes);
        stream.unconfirmed += 1;
        stream.sent = 0;
        stream.messages.pop_front();
        let next = stream.messages.front().map_or(0, |next| weight_behind(&next.bytes));
        stream.behind -= next;
        self.behind -= next;
        Some(piece)
    }
}

/// What a message counts towards [`REQUEST_BYTES_SOFT`].
fn weight_as_request(message: &Envelope) -> usize {
    if message.is_request() { message.len().min(REQUEST_BYTES_SOFT / 4) } else { 0 }
}

/// What a message counts towards [`BEHIND_BYTES_SOFT`]. Requests count nothing, so that they cannot starve casts.
fn weight_behind(message: &Envelope) -> usize {
    if message.is_request() { 0 } else { message.len() }
}

impl Stream {
    fn is_full(&self) -> bool {
        self.behind >= STREAM_BYTES_SOFT
    }
}

/// The receiving side.
#[derive(Debug, Default)]
pub struct Incoming {
    open: OrdMap<u32, PartialMessage>,
    open_bytes: usize,
}

/// A message that has arrived in part.
#[derive(Debug)]
struct PartialMessage {
    total: usize,
    after: Option<After>,
    bytes: Vec<u8>,
    /// The length of the message once the current part has arrived.
    part_end: usize,
}

/// A complete message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Whole {
    /// The number of the message, which [`Delivered`](crate::wire::FrameKind::Delivered) confirms.
    pub message: u32,
    /// The frames that must be delivered before this message.
    pub after: Option<After>,
    /// The envelope.
    pub bytes: Vec<u8>,
}

/// Why a fragment is invalid. The session has to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FragmentError {
    /// The message exceeds the size limit.
    #[error("a message of {0} bytes exceeds the size limit")]
    TooLarge(usize),
    /// The partly received messages exceed the limit on their number or total size.
    #[error("the peer is sending too many large messages at once")]
    TooMany,
    /// The fragment continues a message that has not started, or starts a message twice.
    #[error("a fragment of message {0} is out of order")]
    OutOfOrder(u32),
    /// The fragment is empty, or longer than the rest of its message.
    #[error("a fragment of message {0} is empty, or longer than the rest of the message")]
    Misfit(u32),
}

impl Incoming {
    /// Takes a fragment. Returns the message if it is complete.
    ///
    /// # Errors
    /// Any [`FragmentError`].
    pub fn take(&mut self, head: Fragment, part: &[u8]) -> Result<Option<Whole>, FragmentError> {
        self.begin_part(head, part.len())?;
        Ok(self.take_bytes(head.message, part))
    }

    /// Takes the head of a fragment with this many bytes. The bytes follow, to [`Incoming::take_bytes`] or
    /// into [`Incoming::room`].
    ///
    /// # Errors
    /// Any [`FragmentError`].
    pub fn begin_part(&mut self, head: Fragment, part_bytes: usize) -> Result<(), FragmentError> {
        let message = head.message;
        if let Some(start) = head.start {
            if self.open.contains_key(&message) {
                return Err(FragmentError::OutOfOrder(message));
            }
            let partial = self.begin(start)?;
            self.open.insert(message, partial);
        }
        let partial = self.open.get_mut(&message).ok_or(FragmentError::OutOfOrder(message))?;
        let missing = partial.total - partial.bytes.len();
        if part_bytes > missing || (part_bytes == 0 && partial.total > 0) {
            return Err(FragmentError::Misfit(message));
        }
        partial.part_end = partial.bytes.len() + part_bytes;
        Ok(())
    }

    /// Appends bytes of the current fragment, which must not exceed its announced size. Returns the message if it is
    /// complete.
    pub fn take_bytes(&mut self, message: u32, bytes: &[u8]) -> Option<Whole> {
        append_bytes(bytes, &mut self.open.get_mut(&message)?.bytes);
        self.finish(message)
    }

    /// The buffer of a message, and how many bytes its current fragment still lacks.
    pub fn room(&mut self, message: u32) -> Option<(&mut Vec<u8>, usize)> {
        let partial = self.open.get_mut(&message)?;
        let missing = partial.part_end.saturating_sub(partial.bytes.len());
        Some((&mut partial.bytes, missing))
    }

    /// Removes and returns the message, if it is complete.
    pub fn finish(&mut self, message: u32) -> Option<Whole> {
        let is_whole = |partial: &PartialMessage| partial.bytes.len() >= partial.total;
        if !self.open.get(&message).is_some_and(is_whole) {
            return None;
        }
        let partial = self.open.remove(&message)?;
        self.open_bytes -= partial.total;
        Some(Whole { message, after: partial.after, bytes: partial.bytes })
    }

    fn begin(&mut self, start: FragmentStart) -> Result<PartialMessage, FragmentError> {
        let total = usize::try_from(start.bytes).unwrap_or(usize::MAX);
        if total > MESSAGE_BYTES_MAX {
            return Err(FragmentError::TooLarge(total));
        }
        let is_first = self.open.is_empty();
        if !is_first && (self.open.len() >= OPEN_MAX || self.open_bytes + total > OPEN_BYTES_MAX) {
            return Err(FragmentError::TooMany);
        }
        self.open_bytes += total;
        // Reserve the whole capacity at once. The memory is only committed as the bytes arrive.
        let bytes = Vec::with_capacity(total + READ_AHEAD_BYTES);
        Ok(PartialMessage { total, after: start.after, bytes, part_end: 0 })
    }
}
