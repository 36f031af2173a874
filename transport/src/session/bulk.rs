//! The bulk lane of one session, shared by its senders and its writer. Also tracks the delivery progress of the user
//! lanes, which incoming bulk messages wait for.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use parking_lot::Mutex;
use starlings_runtime::{Envelope, Urgency};
use tokio::sync::Notify;

use crate::frame::ENVELOPE_BYTES_MAX;
use crate::lane::{AppendError, LANE_BYTES_HARD, Lane};
use crate::proto::bulk::{MESSAGE_BYTES_MAX, Outgoing, Piece, UNCONFIRMED_SOFT};
use crate::until::until;
use crate::wire::After;

/// The number of unsent bytes above which no long message and no reply is accepted. Other messages that are queued
/// behind a long message of their sender may exceed this by the hard limit of a lane; beyond that, the session ends
/// with `Overflow`.
pub const BULK_BYTES_HARD: usize = 2 * MESSAGE_BYTES_MAX;

/// The maximum number of messages that are sent but not confirmed by the peer. Beyond that, the session ends with
/// `Overflow`. Only messages that cannot be refused can reach this limit.
const UNCONFIRMED_HARD: usize = 2 * UNCONFIRMED_SOFT;

/// The sending side.
#[derive(Debug, Default)]
pub(super) struct Bulk {
    outgoing: Mutex<Outgoing>,
    /// Whether there is any stream. Lets senders of short messages skip the lock.
    has_streams: AtomicBool,
    /// Notified when the lane is no longer full, and when it is closed.
    room: Notify,
    closed: AtomicBool,
    /// Whether all messages are refused with `Idle`, because the session is being closed as idle. Changed
    /// under the lock.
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

    /// Whether a refusable message with this key would be refused, whatever its size.
    #[inline]
    pub(super) fn refuses(&self, key: u64) -> bool {
        self.has_streams.load(Ordering::Acquire) && self.stream_refuses(key)
    }

    #[inline(never)]
    fn stream_refuses(&self, key: u64) -> bool {
        // A closed lane will never have room, so there is nothing to wait for: `push` reports the close.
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
        if urgency == Urgency::Refusable && outgoing.refuses(key) {
            return Err(AppendError::Overloaded);
        }

        let queued = outgoing.bytes() + bytes;
        if (bytes > ENVELOPE_BYTES_MAX || message.is_reply()) && queued > BULK_BYTES_HARD {
            return Err(AppendError::Overloaded);
        }
        let too_many_unconfirmed = outgoing.unconfirmed() >= UNCONFIRMED_HARD;
        if too_many_unconfirmed || queued > BULK_BYTES_HARD + LANE_BYTES_HARD {
            return Err(AppendError::Overflowed);
        }

        // Every message needs `after`, not only the first of a stream: another task with this key may have started the
        // stream while this task was appending to the user lane.
        let after = After { lane: lane_index, frames: lane.frames_so_far() };
        outgoing.push(key, Some(after), message);
        self.has_streams.store(true, Ordering::Release);
        Ok(())
    }

    /// The next piece to write.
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

    /// See [`Outgoing::unblock_requests`].
    pub(super) fn unblock_requests(&self) -> bool {
        self.outgoing.lock().unblock_requests()
    }

    /// Refuses all messages with `Idle`, or accepts them again.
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

    /// The number of bytes that the writer has not taken yet.
    pub(super) fn queued(&self) -> usize {
        self.outgoing.lock().bytes()
    }

    /// Whether every accepted message is written.
    pub(super) fn is_written(&self) -> bool {
        !self.outgoing.lock().has_work()
    }

    /// Handles the peer's confirmation of a message. Returns `false` if no such message is unconfirmed.
    pub(super) fn on_delivered(&self, message: u32) -> bool {
        let mut outgoing = self.outgoing.lock();
        let was_full = outgoing.is_full();
        let is_known = outgoing.on_delivered(message);
        self.has_streams.store(!outgoing.is_empty(), Ordering::Release);

        if was_full && !outgoing.is_full() {
            self.room.notify_waiters();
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

        // If the lane is full again, `refuses` records the refusal again; otherwise nobody would notify this waiter.
        let is_refused = || self.outgoing.lock().refuses(key);
        until(&self.room, || self.closed.load(Ordering::Acquire) || !is_refused()).await;
    }
}

/// The number of delivered frames of a lane.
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
