//! The outgoing buffer of a lane, which is one ordered byte stream of a session.
//!
//! Senders append *envelopes* (encoded messages), which the buffer groups into numbered *frames*. The last frame is
//! *open* while more envelopes can join it. The *writer* is the task that writes the lane to its socket. It takes the
//! whole buffer at once, as one *batch*.
//!
//! Envelopes accumulate while a batch is being written, and the next batch carries all of them. So a busy lane writes
//! large batches without a timer, and an idle lane writes at once. A sender wakes the writer only when the writer is
//! idle. If several senders are active, or one sender sends many envelopes, the woken writer lets the senders run first;
//! otherwise it would write the envelopes one by one.
//!
//! Senders do not write to the socket themselves, though that would save a wake-up: each send on an idle lane would
//! cost its sender a system call, and nothing would ever be batched.

use parking_lot::Mutex;
use starlings_runtime::internal::transport::{EnvelopeForTransport, Urgency, WaitList};
use starlings_runtime::{Envelope, LaneKey, WireError};
use tokio::sync::Notify;

use crate::frame::{self, FRAME_BYTES_FULL, FRAME_BYTES_MAX, HEADER_BYTES, VARINT_BYTES_MAX};
use crate::proto::unconfirmed::{UnconfirmedCasts, is_delivered};
use crate::traffic::Meter;
use crate::wire::FrameKind;

#[cfg(test)]
mod tests;

/// The soft limit of a lane: the number of buffered bytes above which casts are refused.
///
/// Requests, such as calls and spawns, and their replies are counted separately against the same number, and so is replication, so that none
/// of the three can starve another. A request that finds its limit reached waits for room.
///
/// The batch that is being written does not count. If it did, senders would stall while a full batch is written, and
/// the writer would stall while the next one fills. With 512 KiB, both batches together fit into the cache of one core.
/// On a core with 1 MiB of cache, limits of 256 KiB and 1 MiB are a tenth slower for small casts, and 4 MiB is a fifth
/// slower.
pub const LANE_BYTES_SOFT: usize = 512 << 10;

/// The number of buffered bytes of replication above which its larger batches are refused. The program's messages wait behind
/// these bytes, so it is less than their own limit. The rest of [`LANE_BYTES_SOFT`] is left for small batches, and for the first
/// batch of each service, so that the copy of a cache delays no acknowledgement and no change of a name.
const BACKGROUND_BYTES_SOFT: usize = LANE_BYTES_SOFT / 2;

/// The size in bytes up to which a batch of replication is small. A cache's report about 100 replicas fits.
const SMALL_BATCH_BYTES_MAX: usize = 4 << 10;

/// The hard limit of a lane: the number of unwritten bytes above which the session ends with `Overflow`. Signals, such as
/// exits, cannot be refused. A peer that lets 64 MiB of them pile up is not keeping up.
pub const LANE_BYTES_HARD: usize = 64 << 20;

/// The capacity in bytes of a lane's buffer while the lane carries only heartbeats.
const IDLE_BYTES: usize = 512;

/// The capacities in bytes that a lane's buffer grows through: for an idle lane, a lane with a few messages, a lane in
/// use, and a lane at its soft limit. Growing by doubling would touch twice as much memory. The first touch of memory
/// can take longer than the casts that go into it: up to 10 ms for a huge page, on a virtual machine that has returned
/// its free memory to the host.
const GROWTH: [usize; 4] = [IDLE_BYTES, 4 << 10, 64 << 10, LANE_BYTES_SOFT + FRAME_BYTES_MAX];

/// The sending side of one lane.
#[derive(Debug, Default)]
pub(crate) struct Lane {
    buffer: Mutex<Buffer>,
    /// Notified when an idle writer has work, and when the lane ends.
    work: Notify,
    /// The senders that wait for the lane to fall below its soft limit.
    waiters: WaitList,
    /// Notified when the writer has made room while senders wait.
    room: Notify,
    pub(crate) meter: Meter,
}

#[derive(Debug, Default)]
struct Buffer {
    bytes: Vec<u8>,
    /// The index in `bytes` at which the open frame starts, if a frame is open.
    open_frame: Option<usize>,
    senders: Senders,
    casts: UnconfirmedCasts,
    /// The number of buffered bytes that belong to requests.
    request_bytes: usize,
    /// The number of buffered bytes that belong to replication.
    background_bytes: usize,
    /// The services whose larger batches are among them.
    background_senders: Vec<LaneKey>,
    /// Bytes that the writer has taken, but not written yet.
    in_flight: usize,
    /// The sequence number of the last frame with an owed envelope, until that frame is acknowledged.
    last_owed_frame: Option<u32>,
    /// The number of frames that the peer has acknowledged, modulo 2^32.
    acknowledged: u32,
    /// The sequence number of the open frame, or of the next frame if none is open.
    seq: u32,
    is_writer_idle: bool,
    /// Whether envelopes are refused with `Idle`, because the session is being closed as idle.
    is_frozen: bool,
    phase: Phase,
}

/// Summarizes who sent the buffered envelopes.
#[derive(Debug, Default)]
struct Senders {
    envelopes: u32,
    sender: Option<LaneKey>,
    has_several: bool,
}

/// The number of buffered envelopes from a single sender at which the writer expects more to follow. Two would be too
/// few: a sender that stops one actor and spawns the next sends two envelopes. Waiting for more would then wake another
/// worker thread for each spawn.
const STREAM_ENVELOPES_MIN: u32 = 8;

impl Senders {
    fn add(&mut self, sender: LaneKey) {
        let first = *self.sender.get_or_insert(sender);
        self.has_several |= first != sender;
        self.envelopes += 1;
    }

    fn is_busy(&self) -> bool {
        self.has_several || self.envelopes >= STREAM_ENVELOPES_MIN
    }
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    #[default]
    Open,
    /// The lane accepts nothing more, but the writer still writes the buffered frames.
    Finishing,
    Closed,
}

/// Why nothing was appended. The lane is unchanged. The type must fit into a register, because it is returned for each
/// envelope: returning it through memory takes a tenth of the time of a small cast.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AppendError {
    /// See [`Overloaded`](starlings_runtime::internal::transport::OutletError::Overloaded).
    Overloaded,
    /// See [`Busy`](starlings_runtime::internal::transport::OutletError::Busy).
    Busy,
    /// Like `Busy`, but the request must wait for the bulk lane instead of its sender's usual lane.
    BulkBusy,
    /// See [`Closed`](starlings_runtime::internal::transport::OutletError::Closed).
    Closed,
    /// See [`Idle`](starlings_runtime::internal::transport::OutletError::Idle).
    Idle,
    /// See [`TooLarge`](starlings_runtime::internal::transport::OutletError::TooLarge).
    TooLarge,
    /// See [`Encode`](starlings_runtime::internal::transport::OutletError::Encode).
    Encode(WireError),
    /// The hard limit is exceeded: the session has to end.
    Overflowed,
}

/// The writer's next step.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// Write this batch, then call [`Lane::written`].
    Write {
        /// Whether the batch has several senders, or many envelopes from a single sender. More envelopes are then likely
        /// to follow, so waiting for them pays off.
        is_busy: bool,
        /// Whether the requests in the batch reached their soft limit. If so, more requests may be waiting for room.
        was_full: bool,
    },
    /// Everything is written: end the stream.
    Finish,
    /// Stop at once.
    Stop,
}

impl Lane {
    /// Appends an envelope to the open frame, or to a new one.
    pub(crate) fn append(
        &self,
        sender: LaneKey,
        urgency: Urgency,
        envelope: &Envelope,
    ) -> Result<(), AppendError> {
        let mut buffer = self.buffer.lock();
        if buffer.is_frozen {
            return Err(AppendError::Idle);
        }
        if envelope.is_request() {
            buffer.admit_request(envelope.len())?;
        } else if envelope.is_background() {
            buffer.admit_background(sender, envelope.len())?;
        } else {
            buffer.admit(urgency, envelope.len())?;
        }

        buffer.make_room(envelope.len());
        let start = match buffer.open_frame {
            Some(start) => start,
            None => {
                let start = frame::begin(&mut buffer.bytes);
                *buffer.open_frame.insert(start)
            }
        };
        frame::put_envelope(envelope, &mut buffer.bytes);
        buffer.senders.add(sender);
        buffer.casts.add(envelope.is_cast());
        if envelope.is_owed() {
            buffer.last_owed_frame = Some(buffer.seq);
        }

        if buffer.bytes.len() - start >= FRAME_BYTES_FULL {
            buffer.end_frame();
        }

        let must_wake = std::mem::take(&mut buffer.is_writer_idle);
        drop(buffer);
        if must_wake {
            self.work.notify_one();
        }
        Ok(())
    }

    /// Appends a frame about the session itself, such as a heartbeat. The frame is lost if it would exceed the hard
    /// limit, or if the lane has ended.
    pub(crate) fn append_frame(&self, kind: FrameKind, body: &[u8]) -> Result<(), AppendError> {
        let mut buffer = self.buffer.lock();
        buffer.admit(Urgency::Forced, body.len())?;
        buffer.put_frame(kind, body);
        drop(buffer);
        self.work.notify_one();
        Ok(())
    }

    /// Sets whether new envelopes are refused with `Idle`. Envelopes that were already accepted are still written.
    pub(crate) fn freeze(&self, is_frozen: bool) {
        self.buffer.lock().is_frozen = is_frozen;
    }

    /// Ends the lane gracefully: it accepts nothing more, and the writer exits once everything is written.
    ///
    /// If `goodbye` is given, it becomes the body of a final `Goodbye` frame, which tells the peer why the session
    /// closes.
    pub(crate) fn finish(&self, goodbye: Option<&[u8]>) {
        let mut buffer = self.buffer.lock();
        if buffer.phase == Phase::Open {
            if let Some(body) = goodbye {
                buffer.put_frame(FrameKind::Goodbye, body);
            }
            buffer.phase = Phase::Finishing;
        }
        drop(buffer);

        self.work.notify_one();
        self.waiters.wake_first(usize::MAX);
    }

    /// Drops what is buffered, and stops the writer.
    pub(crate) fn close(&self) {
        let mut buffer = self.buffer.lock();
        buffer.phase = Phase::Closed;
        buffer.bytes = Vec::new();
        buffer.request_bytes = 0;
        buffer.background_bytes = 0;
        buffer.background_senders.clear();
        buffer.open_frame = None;
        drop(buffer);

        self.work.notify_one();
        self.waiters.wake_first(usize::MAX);
    }

    /// Wakes the writer for work that is not in this buffer, such as a long message in the bulk lane's separate queue.
    pub(crate) fn wake_writer(&self) {
        self.work.notify_one();
    }

    /// Ends the open frame, and returns the number of frames appended so far, modulo 2^32.
    pub(crate) fn frames_so_far(&self) -> u32 {
        let mut buffer = self.buffer.lock();
        buffer.end_frame();
        buffer.seq
    }

    /// Reserves a sequence number for a frame that bypasses the buffer, as the fragments of long messages do. Returns
    /// `None` if the buffer has frames that must be written first, or if the lane has ended.
    pub(crate) fn next_seq(&self) -> Option<u32> {
        let mut buffer = self.buffer.lock();
        if buffer.phase != Phase::Open || !buffer.bytes.is_empty() {
            return None;
        }

        let seq = buffer.seq;
        buffer.seq = seq.wrapping_add(1);
        Some(seq)
    }

    /// Waits until the lane is below its soft limit, or closed.
    pub(crate) async fn ready(&self) {
        self.waiters.wait_until(&|_| self.has_room()).await;
    }

    /// Whether senders wait for room, so that [`Lane::drive_waiters`] must run.
    pub(crate) fn has_waiters(&self) -> bool {
        self.waiters.has_sleepers()
    }

    /// Wakes the waiting senders in their order, for as long as they leave room. It never returns.
    pub(crate) async fn drive_waiters(&self) {
        loop {
            self.room.notified().await;
            self.waiters.wake_while(&|| self.has_room()).await;
        }
    }

    /// Waits until the writer may have work.
    pub(crate) async fn wait_for_work(&self) {
        self.work.notified().await;
    }

    /// Records that the last batch taken has been written.
    pub(crate) fn written(&self) {
        self.buffer.lock().in_flight = 0;
    }

    /// Moves all buffered bytes into `batch`, and returns the writer's next step. Returns `None` if there is nothing to
    /// do.
    pub(crate) fn take(&self, batch: &mut Vec<u8>) -> Option<Work> {
        batch.clear();
        // Release the memory of a past burst. Casts and requests can each fill a little more than the soft limit, so
        // three times that limit leaves a busy lane the capacity that it needs.
        batch.shrink_to(3 * LANE_BYTES_SOFT);

        let mut buffer = self.buffer.lock();
        if buffer.phase == Phase::Closed {
            return Some(Work::Stop);
        }

        if !buffer.bytes.is_empty() {
            buffer.end_frame();
            std::mem::swap(&mut buffer.bytes, batch);
            buffer.in_flight = batch.len();
            buffer.background_bytes = 0;
            buffer.background_senders.clear();
            let was_full = std::mem::take(&mut buffer.request_bytes) >= LANE_BYTES_SOFT;
            let senders = std::mem::take(&mut buffer.senders);
            if senders.envelopes == 0 {
                // Only a quiet lane sends a heartbeat by itself, so neither buffer is needed.
                buffer.bytes.shrink_to(IDLE_BYTES);
                batch.shrink_to(IDLE_BYTES);
            }
            drop(buffer);

            self.meter.note_messages(senders.envelopes.into());
            if self.has_waiters() {
                self.waiters.wake_first(1);
                self.room.notify_one();
            }
            return Some(Work::Write { is_busy: senders.is_busy(), was_full });
        }

        if buffer.phase == Phase::Finishing {
            return Some(Work::Finish);
        }
        buffer.is_writer_idle = true;
        None
    }

    /// Records that the peer has delivered this many frames, modulo 2^32.
    pub(crate) fn acknowledge(&self, frames: u32) {
        let mut buffer = self.buffer.lock();
        buffer.acknowledged = frames;
        buffer.casts.acknowledge(frames);
        buffer.last_owed_frame.take_if(|seq| is_delivered(*seq, frames));
    }

    /// The number of frames that the peer has acknowledged, modulo 2^32.
    pub(crate) fn acknowledged_frames(&self) -> u32 {
        self.buffer.lock().acknowledged
    }

    /// The number of accepted casts that the peer has not acknowledged.
    pub(crate) fn unconfirmed_casts(&self) -> u64 {
        self.buffer.lock().casts.count()
    }

    /// Whether the peer has yet to acknowledge an owed (`Envelope::is_owed`) envelope.
    pub(crate) fn has_owed(&self) -> bool {
        self.buffer.lock().last_owed_frame.is_some()
    }

    /// The bytes that are not written yet.
    pub(crate) fn queued(&self) -> usize {
        let buffer = self.buffer.lock();
        buffer.bytes.len() + buffer.in_flight
    }

    fn has_room(&self) -> bool {
        let buffer = self.buffer.lock();
        buffer.phase != Phase::Open || buffer.has_room_for_casts()
    }
}

impl Buffer {
    fn has_room_for_casts(&self) -> bool {
        self.bytes.len() - self.request_bytes - self.background_bytes < LANE_BYTES_SOFT
    }

    fn admit_request(&mut self, bytes: usize) -> Result<(), AppendError> {
        if self.phase == Phase::Open && self.request_bytes >= LANE_BYTES_SOFT {
            return Err(AppendError::Busy);
        }

        self.admit(Urgency::Forced, bytes)?;
        self.request_bytes += bytes;
        Ok(())
    }

    fn admit_background(&mut self, sender: LaneKey, bytes: usize) -> Result<(), AppendError> {
        let is_small = bytes <= SMALL_BATCH_BYTES_MAX;
        let is_first = !is_small && !self.background_senders.contains(&sender);
        let limit = if is_small || is_first { LANE_BYTES_SOFT } else { BACKGROUND_BYTES_SOFT };
        if self.phase == Phase::Open && self.background_bytes >= limit {
            return Err(AppendError::Overloaded);
        }

        self.admit(Urgency::Forced, bytes)?;
        self.background_bytes += bytes;
        if is_first {
            self.background_senders.push(sender);
        }
        Ok(())
    }

    fn admit(&self, urgency: Urgency, bytes: usize) -> Result<(), AppendError> {
        if self.phase != Phase::Open {
            return Err(AppendError::Closed);
        }
        if urgency == Urgency::Refusable && !self.has_room_for_casts() {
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
        if let Some(start) = self.open_frame.take() {
            frame::finish(&mut self.bytes, start, self.seq, FrameKind::Envelopes);
            self.casts.end_frame(self.seq);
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
