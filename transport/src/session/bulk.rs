//! The bulk lane of one session, shared by its senders and its writer; and the progress of the user lanes,
//! for which messages of the bulk lane wait.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use parking_lot::Mutex;
use starlings_runtime::{Envelope, Urgency};
use tokio::sync::Notify;

use crate::frame::ENVELOPE_BYTES_MAX;
use crate::lane::{AppendError, LANE_BYTES_HARD, Lane};
use crate::proto::bulk::{MESSAGE_BYTES_MAX, Outgoing, Piece, UNCONFIRMED_SOFT};
use crate::until::until;
use crate::wire::After;

/// Unsent bytes above which no long message is accepted, not even a reply. Short messages behind a long one
/// of their sender may add the hard limit of a lane; above that, the session ends with `Overflow`.
pub const BULK_BYTES_HARD: usize = 2 * MESSAGE_BYTES_MAX;

/// Messages that are sent but not confirmed by the peer. Count. Above it, the session ends with `Overflow`:
/// only messages that cannot be refused get that far.
const UNCONFIRMED_HARD: usize = 2 * UNCONFIRMED_SOFT;

/// The sending side.
#[derive(Debug, Default)]
pub(super) struct Bulk {
    outgoing: Mutex<Outgoing>,
    /// Whether there is any stream. Spares the senders of short messages the lock.
    any: AtomicBool,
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
        self.any.load(Ordering::Acquire) && self.outgoing.lock().has(key)
    }

    /// The keys that have unconfirmed messages on the bulk lane.
    pub(super) fn keys(&self) -> Vec<u64> {
        self.outgoing.lock().keys().collect()
    }

    /// Whether a refusable message with this key would be refused, whatever its size.
    pub(super) fn refuses(&self, key: u64) -> bool {
        // A closed lane will never have room, so there is nothing to wait for: `push` reports the close.
        if !self.any.load(Ordering::Acquire) || self.closed.load(Ordering::Acquire) {
            return false;
        }
        let mut outgoing = self.outgoing.lock();
        outgoing.has(key) && outgoing.refuses(key)
    }

    /// Appends a message. It is delivered after everything that `lane`, its user lane, has carried until now.
    pub(super) fn push(
        &self,
        key: u64,
        urgency: Urgency,
        (at, lane): (u8, &Lane),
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
        if urgency == Urgency::Refusable && outgoing.refuses(key) {
            return Err(AppendError::Overloaded);
        }
        let waits = outgoing.bytes() + bytes;
        if bytes > ENVELOPE_BYTES_MAX && waits > BULK_BYTES_HARD {
            return Err(AppendError::Overloaded);
        }
        let is_unheard = outgoing.unconfirmed() >= UNCONFIRMED_HARD;
        if is_unheard || waits > BULK_BYTES_HARD + LANE_BYTES_HARD {
            return Err(AppendError::Overflowed);
        }
        // Messages behind the first one of a stream need this too: another task with this key may have begun
        // the stream while this task was appending to the user lane.
        let after = After { lane: at, frames: lane.frames_so_far() };
        outgoing.push(key, Some(after), message);
        self.any.store(true, Ordering::Release);
        Ok(())
    }

    /// The next piece to write.
    pub(super) fn next_piece(&self) -> Option<Piece> {
        if !self.any.load(Ordering::Acquire) {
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

    /// Refuses all messages with `Idle`, or accepts them again.
    pub(super) fn freeze(&self, is_frozen: bool) {
        let _outgoing = self.outgoing.lock();
        self.is_frozen.store(is_frozen, Ordering::Release);
    }

    /// Whether the peer has confirmed every accepted message.
    pub(super) fn is_empty(&self) -> bool {
        self.outgoing.lock().is_empty()
    }

    /// The bytes that are not given to the writer yet.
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
        self.any.store(!outgoing.is_empty(), Ordering::Release);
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

    /// Drops the unsent messages of a closed lane. Outside of the lock: their memory may be the program's.
    pub(super) fn clear(&self) {
        let unsent = self.outgoing.lock().take_unsent();
        drop(unsent);
    }

    /// Waits until the lane has room for this key or is closed, if it has refused a message with this key.
    pub(super) async fn ready(&self, key: u64) {
        if !self.outgoing.lock().has_refused(key) {
            return;
        }
        // `refuses` notes the refusal again if the lane is full again; else nobody would notify this waiter.
        let is_refused = || self.outgoing.lock().refuses(key);
        until(&self.room, || self.closed.load(Ordering::Acquire) || !is_refused()).await;
    }
}

/// The number of delivered frames of a lane.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) frames: AtomicU32,
    moved: Notify,
}

impl Progress {
    /// Counts one more frame.
    pub(super) fn step(&self) {
        self.frames.fetch_add(1, Ordering::AcqRel);
        self.moved.notify_waiters();
    }

    /// Waits until this many frames are delivered, modulo 2^32.
    pub(super) async fn reaches(&self, frames: u32) {
        let ahead = || self.frames.load(Ordering::Acquire).wrapping_sub(frames);
        until(&self.moved, || ahead() < u32::MAX / 2).await;
    }
}
