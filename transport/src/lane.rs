//! The outgoing buffer of one lane: senders append to it, and its writer takes all of it at once.
//!
//! Envelopes gather while a write is in flight, and the next write carries all of them. So a busy lane writes
//! in large pieces without a timer, and an idle one writes at once. Envelopes that gather share frames. A
//! sender wakes the writer only when the writer is idle. If several senders are active, or one sends a stream
//! of envelopes, the woken writer lets them run first; otherwise it would write the envelopes one by one.
//!
//! Senders do not write to the socket themselves, though that would save a wake-up: each send on an idle lane
//! would cost its sender a system call, and nothing would ever gather.

use parking_lot::Mutex;
use starlings_runtime::{Envelope, LaneKey, Urgency};
use tokio::sync::Notify;

use crate::frame::{self, FRAME_BYTES_FULL, FRAME_BYTES_MAX, HEADER_BYTES, VARINT_BYTES_MAX};
use crate::traffic::Meter;
use crate::until::until;
use crate::wire::FrameKind;

#[cfg(test)]
mod tests;

/// Above this, refusable envelopes are refused. Bytes that wait for the writer, without the batch that it is
/// writing: if both counted, senders would stall while a full batch is written, and the writer while the next
/// one fills. With 512 KiB, both batches together fit into the cache of one core. Where a core has 1 MiB of
/// cache, 256 KiB and 1 MiB are a tenth slower for small casts, and 4 MiB is a fifth slower.
pub const LANE_BYTES_SOFT: usize = 512 << 10;

/// Above this, the session ends with `Overflow`. Bytes not yet written to the socket. Signals and replies
/// cannot be refused; a peer that lets 64 MiB of them pile up is not keeping up.
pub const LANE_BYTES_HARD: usize = 64 << 20;

/// Capacities of a lane's buffer as it grows: for an idle lane, for one with a few messages, for one in use, and for one
/// at its soft limit. Bytes. Doubling the capacity would touch as much memory again. The first touch of memory can take
/// longer than the casts that go into it: up to 10 ms for a huge page, on a virtual machine that has given its free
/// memory back.
const GROWTH: [usize; 4] = [512, 4 << 10, 64 << 10, LANE_BYTES_SOFT + FRAME_BYTES_MAX];

/// The sending side of one lane.
#[derive(Debug, Default)]
pub(crate) struct Lane {
    out: Mutex<Out>,
    /// Notified when an idle writer has work, and when the lane ends.
    work: Notify,
    /// Notified when the lane has fallen below its soft limit, and when it ends.
    room: Notify,
    pub(crate) meter: Meter,
}

#[derive(Debug, Default)]
struct Out {
    bytes: Vec<u8>,
    /// The start of the last frame, if envelopes are still appended to it.
    begun: Option<usize>,
    senders: Senders,
    /// Bytes that the writer has taken, but not written yet.
    in_flight: usize,
    /// The sequence number of the begun frame, or of the next one if none is begun.
    seq: u32,
    is_writer_idle: bool,
    /// Whether envelopes are refused with `Idle`, because the session is being closed as idle.
    is_frozen: bool,
    phase: Phase,
}

/// The senders of the envelopes that wait.
#[derive(Debug, Default)]
struct Senders {
    envelopes: u32,
    sender: Option<LaneKey>,
    is_shared: bool,
}

/// Waiting envelopes of one sender from which on they count as a stream. Count. Two are too few: a sender
/// that stops one actor and spawns the next sends two, and waiting for more would wake another worker for
/// each spawn.
const STREAM: u32 = 8;

impl Senders {
    fn add(&mut self, sender: LaneKey) {
        self.is_shared |= *self.sender.get_or_insert(sender) != sender;
        self.envelopes += 1;
    }

    fn is_busy(&self) -> bool {
        self.is_shared || self.envelopes >= STREAM
    }
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    #[default]
    Open,
    /// The last frame is in the buffer.
    Finishing,
    Closed,
}

/// Why nothing was appended. The lane is unchanged. The type fits into a register, as it is returned for each
/// envelope: through memory, that takes a tenth of the time of a small cast.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AppendError {
    /// See [`Overloaded`](starlings_runtime::OutletError::Overloaded).
    Overloaded,
    /// See [`Closed`](starlings_runtime::OutletError::Closed).
    Closed,
    /// See [`Idle`](starlings_runtime::OutletError::Idle).
    Idle,
    /// See [`TooLarge`](starlings_runtime::OutletError::TooLarge).
    TooLarge,
    /// See [`Encode`](starlings_runtime::OutletError::Encode).
    Encode(postcard::Error),
    /// The hard limit is exceeded: the session has to end.
    Overflowed,
}

/// The writer's next step.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// Write this batch, then call [`Lane::written`].
    Write {
        /// Whether it has envelopes of several senders or a stream of them, so that waiting for more is worth
        /// it.
        is_busy: bool,
    },
    /// Everything is written: end the stream.
    Finish,
    /// Stop at once.
    Stop,
}

impl Lane {
    /// Appends an envelope to the begun frame, or to a new one.
    pub(crate) fn append(
        &self,
        sender: LaneKey,
        urgency: Urgency,
        envelope: &Envelope,
    ) -> Result<(), AppendError> {
        let mut out = self.out.lock();
        if out.is_frozen {
            return Err(AppendError::Idle);
        }
        out.admit(urgency, envelope.len())?;
        out.make_room(envelope.len());
        let start = match out.begun {
            Some(start) => start,
            None => {
                let start = frame::begin(&mut out.bytes);
                *out.begun.insert(start)
            }
        };
        frame::put_envelope(envelope, &mut out.bytes);
        out.senders.add(sender);
        if out.bytes.len() - start >= FRAME_BYTES_FULL {
            out.end_frame();
        }
        let wakes = std::mem::take(&mut out.is_writer_idle);
        drop(out);
        if wakes {
            self.work.notify_one();
        }
        Ok(())
    }

    /// Appends a frame about the session itself. It is lost if the lane is full or has ended.
    pub(crate) fn say(&self, kind: FrameKind, body: &[u8]) -> Result<(), AppendError> {
        let mut out = self.out.lock();
        out.admit(Urgency::Forced, body.len())?;
        out.put_frame(kind, body);
        drop(out);
        self.work.notify_one();
        Ok(())
    }

    /// Refuses envelopes with `Idle`, or accepts them again. Envelopes that were accepted before are written.
    pub(crate) fn freeze(&self, is_frozen: bool) {
        self.out.lock().is_frozen = is_frozen;
    }

    /// Appends a goodbye with this body as the last frame. The writer ends once everything is written.
    pub(crate) fn finish(&self, goodbye: &[u8]) {
        let mut out = self.out.lock();
        if out.phase == Phase::Open {
            out.put_frame(FrameKind::Goodbye, goodbye);
            out.phase = Phase::Finishing;
        }
        drop(out);
        self.work.notify_one();
        self.room.notify_waiters();
    }

    /// Drops what is buffered, and stops the writer.
    pub(crate) fn close(&self) {
        let mut out = self.out.lock();
        out.phase = Phase::Closed;
        out.bytes = Vec::new();
        out.begun = None;
        drop(out);
        self.work.notify_one();
        self.room.notify_waiters();
    }

    /// Wakes the writer for work outside of this buffer.
    pub(crate) fn nudge(&self) {
        self.work.notify_one();
    }

    /// The number of frames that hold everything sent until now, modulo 2^32.
    pub(crate) fn frames_so_far(&self) -> u32 {
        let mut out = self.out.lock();
        out.end_frame();
        out.seq
    }

    /// Takes the sequence number of a frame that the writer itself writes. `None` if the buffer has frames to
    /// be written first, or the lane has ended.
    pub(crate) fn next_seq(&self) -> Option<u32> {
        let mut out = self.out.lock();
        if out.phase != Phase::Open || !out.bytes.is_empty() {
            return None;
        }
        let seq = out.seq;
        out.seq = seq.wrapping_add(1);
        Some(seq)
    }

    /// Waits until the lane is below its soft limit, or closed.
    pub(crate) async fn ready(&self) {
        until(&self.room, || self.has_room()).await;
    }

    /// Waits until the writer may have work.
    pub(crate) async fn has_work(&self) {
        self.work.notified().await;
    }

    /// Notes that the batch taken last is written.
    pub(crate) fn written(&self) {
        self.out.lock().in_flight = 0;
    }

    /// The writer's next step, with everything that was buffered in `batch`. `None` if there is nothing to
    /// do.
    pub(crate) fn take(&self, batch: &mut Vec<u8>) -> Option<Work> {
        batch.clear();
        // A burst does not keep its memory for ever. A busy lane, whose batches end a little above the soft
        // limit, keeps what it needs.
        batch.shrink_to(2 * LANE_BYTES_SOFT);
        let mut out = self.out.lock();
        if out.phase == Phase::Closed {
            return Some(Work::Stop);
        }
        if !out.bytes.is_empty() {
            out.end_frame();
            std::mem::swap(&mut out.bytes, batch);
            out.in_flight = batch.len();
            let senders = std::mem::take(&mut out.senders);
            drop(out);
            self.meter.note_messages(senders.envelopes.into());
            self.room.notify_waiters();
            return Some(Work::Write { is_busy: senders.is_busy() });
        }
        if out.phase == Phase::Finishing {
            return Some(Work::Finish);
        }
        out.is_writer_idle = true;
        None
    }

    /// The bytes that are not written yet.
    pub(crate) fn queued(&self) -> usize {
        let out = self.out.lock();
        out.bytes.len() + out.in_flight
    }

    fn has_room(&self) -> bool {
        let out = self.out.lock();
        out.phase != Phase::Open || out.bytes.len() < LANE_BYTES_SOFT
    }
}

impl Out {
    fn admit(&self, urgency: Urgency, bytes: usize) -> Result<(), AppendError> {
        if self.phase != Phase::Open {
            return Err(AppendError::Closed);
        }
        if urgency == Urgency::Refusable && self.bytes.len() >= LANE_BYTES_SOFT {
            return Err(AppendError::Overloaded);
        }
        if self.bytes.len() + self.in_flight + HEADER_BYTES + bytes > LANE_BYTES_HARD {
            return Err(AppendError::Overflowed);
        }
        Ok(())
    }

    /// Reserves memory for a frame with this many bytes in it.
    fn make_room(&mut self, bytes: usize) {
        let needed = self.bytes.len() + HEADER_BYTES + VARINT_BYTES_MAX + bytes;
        if needed > self.bytes.capacity() {
            self.grow(needed);
        }
    }

    #[cold]
    fn grow(&mut self, needed: usize) {
        let len = self.bytes.len();
        match GROWTH.into_iter().find(|step| *step >= needed) {
            Some(step) => self.bytes.reserve_exact(step - len),
            None => self.bytes.reserve(needed - len),
        }
    }

    fn end_frame(&mut self) {
        if let Some(start) = self.begun.take() {
            frame::finish(&mut self.bytes, start, self.seq, FrameKind::Envelopes);
            self.seq = self.seq.wrapping_add(1);
        }
    }

    fn put_frame(&mut self, kind: FrameKind, body: &[u8]) {
        self.end_frame();
        self.make_room(body.len());
        self.bytes.extend_from_slice(&frame::header(body.len(), self.seq, kind));
        self.bytes.extend_from_slice(body);
        self.seq = self.seq.wrapping_add(1);
    }
}
