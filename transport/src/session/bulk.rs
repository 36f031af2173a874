//! The queue of a session's *bulk lane*, the connection that carries long messages so that they do not delay others.
//!
//! Senders push messages, and the lane's writer takes them in fragments. A *key* identifies a sender, whose short
//! messages normally travel on another connection, its *user lane*. A bulk message is *unconfirmed* until the peer
//! reports its delivery. The unconfirmed messages of one key form a *stream*.
//!
//! Two rules keep a sender's messages in order across both lanes. While a key has a stream, its short messages join that
//! stream too. And the receiver delivers a bulk message only after the earlier frames of the sender's user lane, which it
//! counts in a `Progress`.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use parking_lot::Mutex;
use starlings_runtime::Envelope;
use starlings_runtime::internal::transport::{EnvelopeForTransport, Urgency};
use tokio::sync::Notify;

use crate::frame::ENVELOPE_BYTES_MAX;
use crate::lane::{AppendError, LANE_BYTES_HARD, Lane};
use crate::proto::bulk::{MESSAGE_BYTES_MAX, Outgoing, Piece, UNCONFIRMED_SOFT};
use crate::until::until;
use crate::wire::After;

/// The number of unsent bytes above which the bulk lane refuses long messages.
///
/// All other messages, which take this lane only to stay in order, may exceed the limit by `LANE_BYTES_HARD`. Beyond
/// that sum, the session ends with `Overflow`.
pub const BULK_BYTES_HARD: usize = 2 * MESSAGE_BYTES_MAX;

/// The maximum number of messages that are sent but not confirmed by the peer. Beyond that, the session ends with
/// `Overflow`. Only messages that cannot be refused can reach this limit.
const UNCONFIRMED_HARD: usize = 2 * UNCONFIRMED_SOFT;

/// The outgoing queue of the bulk lane, shared by the senders and the lane's writer.
#[derive(Debug, Default)]
pub(super) struct Bulk {
    outgoing: Mutex<Outgoing>,
    /// Whether any key has a stream. While no key has one, senders of short messages need not lock `outgoing`.
    has_streams: AtomicBool,
    /// Notified when the lane is no longer full, and when it is closed.
    room: Notify,
    closed: AtomicBool,
    /// Whether all messages are refused with `Idle`, because the session is being closed as idle. The flag changes only
    /// while `outgoing` is locked.
    is_frozen: AtomicBool,
}

impl Bulk {
    /// Whether messages with this key have to take the bulk lane, so as not to overtake earlier ones.
    pub(super) fn has(&self, key: u64) -> bool {
        self.has_streams.load(Ordering::Acquire) && self.outgoing.lock().has(key)
    }

    /// The keys that have unconfirmed messages on the bulk lane.
    pub(super) fn keys(&self) -> Vec<u64> {
        self.outgoing.lock().keys().collect()
    }

    /// Whether the key has a stream, and the lane has no room for a further `Refusable` message of that key. Such a
    /// message would be refused whatever its size, so the sender need not encode it.
    #[inline]
    pub(super) fn refuses(&self, key: u64) -> bool {
        self.has_streams.load(Ordering::Acquire) && self.stream_refuses(key)
    }

    #[inline(never)]
    fn stream_refuses(&self, key: u64) -> bool {
        // A refusal would tell the sender to wait for room, which a closed lane never has. Let `push` return `Closed`.
        if self.closed.load(Ordering::Acquire) {
            return false;
        }

        let mut outgoing = self.outgoing.lock();
        outgoing.has(key) && outgoing.refuses(key)
    }

    /// Appends a message. The peer delivers it after everything sent so far on `lane`, the sender's user lane.
    pub(super) fn push(
        &self,
        key: u64,
        urgency: Urgency,
        lane_index: u8,
        lane: &Lane,
        message: Envelope,
    ) -> Result<(), AppendError> {
        let bytes = message.len();
        if bytes > MESSAGE_BYTES_MAX {
            return Err(AppendError::TooLarge);
        }

        let mut outgoing = self.outgoing.lock();
        if self.is_frozen.load(Ordering::Acquire) {
            return Err(AppendError::Idle);
        }
        if self.closed.load(Ordering::Acquire) {
            return Err(AppendError::Closed);
        }
        if message.is_request() && outgoing.refuses_request() {
            return Err(AppendError::BulkBusy);
        }
        if message.is_background() && outgoing.refuses_background(key) {
            return Err(AppendError::Overloaded);
        }
        if urgency == Urgency::Refusable && outgoing.refuses(key) {
            return Err(AppendError::Overloaded);
        }

        let queued = outgoing.bytes() + bytes;
        if bytes > ENVELOPE_BYTES_MAX && queued > BULK_BYTES_HARD {
            return Err(AppendError::Overloaded);
        }
        let too_many_unconfirmed = outgoing.unconfirmed() >= UNCONFIRMED_HARD;
        if too_many_unconfirmed || queued > BULK_BYTES_HARD + LANE_BYTES_HARD {
            return Err(AppendError::Overflowed);
        }

        // `after` tells the peer how many frames of the user lane to deliver first. Every message of a stream needs its
        // own count, because tasks can share a key. One task may find no stream, and append to the user lane just after
        // another task has started the stream. The count in the stream's first message then misses that frame.
        let after = After { lane: lane_index, frames: lane.frames_so_far() };
        outgoing.push(key, Some(after), message);
        self.has_streams.store(true, Ordering::Release);
        Ok(())
    }

    /// Takes the next fragment to write. Wakes the waiting senders if a key that was refused has room again.
    pub(super) fn next_piece(&self) -> Option<Piece> {
        if !self.has_streams.load(Ordering::Acquire) {
            return None;
        }

        let mut outgoing = self.outgoing.lock();
        let refused = outgoing.refused();
        let piece = outgoing.next_piece();
        let has_room = outgoing.refused() < refused;
        drop(outgoing);

        if has_room {
            self.room.notify_waiters();
        }
        piece
    }

    /// Returns `true` once when the lane has room again after refusing a request, such as a call.
    pub(super) fn unblock_requests(&self) -> bool {
        self.outgoing.lock().unblock_requests()
    }

    /// Sets whether new messages are refused with `Idle`.
    pub(super) fn freeze(&self, is_frozen: bool) {
        let _outgoing = self.outgoing.lock();
        self.is_frozen.store(is_frozen, Ordering::Release);
    }

    /// Whether the peer has confirmed every accepted message.
    pub(super) fn is_empty(&self) -> bool {
        self.outgoing.lock().is_empty()
    }

    /// The number of accepted casts that the peer has not confirmed.
    pub(super) fn unconfirmed_casts(&self) -> u64 {
        self.outgoing.lock().unconfirmed_casts()
    }

    pub(super) fn has_owed(&self) -> bool {
        self.outgoing.lock().has_owed()
    }

    /// See [`Outgoing::steps`].
    pub(super) fn steps(&self) -> u64 {
        self.outgoing.lock().steps()
    }

    pub(super) fn on_receiving(&self) {
        self.outgoing.lock().on_receiving();
    }

    /// The number of bytes that the writer has not taken yet.
    pub(super) fn queued(&self) -> usize {
        self.outgoing.lock().bytes()
    }

    /// Whether the writer has taken every fragment of every accepted message.
    pub(super) fn is_written(&self) -> bool {
        !self.outgoing.lock().has_work()
    }

    /// Handles the peer's confirmation of a message. Returns `false` if no such message is unconfirmed. `lane` is the bulk lane.
    pub(super) fn on_delivered(&self, message: u32, lane: &Lane) -> bool {
        let mut outgoing = self.outgoing.lock();
        let was_full = outgoing.is_full();
        let is_known = outgoing.on_delivered(message);
        self.has_streams.store(!outgoing.is_empty(), Ordering::Release);

        if was_full && !outgoing.is_full() {
            self.room.notify_waiters();
        }
        if outgoing.can_unblock_requests() {
            lane.wake_writer();
        }
        is_known
    }

    /// Accepts no more messages.
    pub(super) fn close(&self) {
        let _outgoing = self.outgoing.lock();
        self.closed.store(true, Ordering::Release);
        self.room.notify_waiters();
    }

    /// Drops the unsent messages of a closed lane. They are dropped outside the lock, because their memory may be owned
    /// by the program.
    pub(super) fn clear(&self) {
        let unsent = self.outgoing.lock().take_unsent();
        drop(unsent);
    }

    /// If the lane has refused a message with this key, waits until it has room for the key or is closed.
    pub(super) async fn ready(&self, key: u64) {
        if !self.outgoing.lock().has_refused(key) {
            return;
        }

        // `next_piece` wakes waiters only when a key that is recorded as refused gets room. If the lane fills up again
        // before this task runs, the key must be recorded again, which `refuses` does.
        let is_refused = || self.outgoing.lock().refuses(key);
        until(&self.room, || self.closed.load(Ordering::Acquire) || !is_refused()).await;
    }
}

/// Counts the incoming frames that this node has delivered from one lane, so that a bulk message can wait for them.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) frames: AtomicU32,
    advanced: Notify,
}

impl Progress {
    /// Counts one more frame.
    pub(super) fn step(&self) {
        self.frames.fetch_add(1, Ordering::AcqRel);
        self.advanced.notify_waiters();
    }

    /// Waits until this many frames are delivered, modulo 2^32.
    pub(super) async fn reaches(&self, frames: u32) {
        let ahead = || self.frames.load(Ordering::Acquire).wrapping_sub(frames);
        until(&self.advanced, || ahead() < u32::MAX / 2).await;
    }
}
