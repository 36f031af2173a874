//! The task that writes one lane. It writes everything that has gathered at once; on the bulk lane, it writes
//! pieces of long messages in between.

use std::io::{self, IoSlice};
use std::sync::Arc;

use starlings_runtime::{Last, Platform, Requeue};
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::{LaneKind, Session};
use crate::frame;
use crate::lane::{Lane, Work};
use crate::pack::pack;
use crate::proto::bulk::Piece;
use crate::proto::session::Input;
use crate::wire::FrameKind;

pub(super) async fn drive_writer(
    session: Arc<Session>,
    lane: u8,
    mut to: impl AsyncWrite + Unpin,
    platform: Platform,
) {
    let Some(out) = session.lanes.get(usize::from(lane)) else {
        debug_assert!(false, "a lane too many");
        return;
    };
    if let Err(error) = write_all(&session, lane, out, &mut to, &platform).await {
        tracing::debug!(lane, %error, "writing failed");
        session.handle(Input::LaneEnded { lane });
    }
    // Nothing is left to write, even if that is because the peer no longer reads.
    session.handle(Input::Flushed { lane });
}

/// Writes until the lane has ended, then shuts the stream down.
async fn write_all(
    session: &Session,
    lane: u8,
    out: &Lane,
    to: &mut (impl AsyncWrite + Unpin),
    platform: &Platform,
) -> io::Result<()> {
    let lane_kind = session.lane_kind(lane);
    let above = session.packs_above(lane_kind);
    let mut batch = Vec::new();
    let mut waiting = None;
    let (mut gathering, mut pace) = (Gathering::default(), Pace::default());
    loop {
        match out.take(&mut batch) {
            Some(Work::Write { is_busy }) => {
                if let Some(above) = above {
                    pack(&mut batch, above);
                }
                gathering.wrote(is_busy, batch.len());
                to.write_all(&batch).await?;
                out.meter.note_sent(batch.len());
            }
            Some(Work::Finish | Work::Stop) => return to.shutdown().await,
            None if lane_kind == LaneKind::Bulk => {
                let frames = gather(session, out, pace.next(session), &mut waiting)?;
                if frames.is_empty() {
                    // A piece that waits for its number has frames of the buffer before it, or the lane is
                    // ending.
                    if waiting.is_none() {
                        session.finish_bulk(out);
                        // Without `Last`, every fourth message of one sender wakes a thread that finds
                        // nothing to do.
                        Last::new(out.has_work(), || true).await;
                    }
                    continue;
                }
                out.meter.note_sent(match above {
                    Some(above) => write_packed(&frames, above, to).await?,
                    None => write_pieces(&frames, to).await?,
                });
                pace.wrote(&frames).await;
            }
            None => {
                out.has_work().await;
                gathering.wait(platform).await;
                continue;
            }
        }
        to.flush().await?;
        // A pipe that accepts everything at once must not keep other lanes waiting.
        tokio::task::coop::consume_budget().await;
        out.written();
        if lane_kind == LaneKind::Control {
            session.handle(Input::Sent);
        }
    }
}

/// Writes after a busy one for which a lane still counts as busy. Count.
const BUSY_FOR: u32 = 16;

/// Bytes in a write from which on a lane is worth a second thread beside its sender's. Streams of short casts
/// are 5 to 10 % faster with it.
const WORTH_A_THREAD: usize = 16 << 10;

/// Decides by a lane's recent traffic how long its writer waits for more short messages.
#[derive(Default)]
struct Gathering {
    busy_for: u32,
    /// Bytes of the last write.
    written: usize,
    requeue: Option<Requeue>,
}

impl Gathering {
    fn wrote(&mut self, is_busy: bool, bytes: usize) {
        self.busy_for = if is_busy { BUSY_FOR } else { self.busy_for.saturating_sub(1) };
        self.written = bytes;
    }

    /// Waits for envelopes that are about to be sent. Returns at once if there was a lone sender.
    ///
    /// Otherwise each wake-up would write only the envelope that caused it: with 64 callers, 1.8 calls a
    /// write, and three times the processor time. A timer would delay a lone call.
    async fn wait(&mut self, platform: &Platform) {
        if self.busy_for == 0 {
            return;
        }
        if self.written < WORTH_A_THREAD {
            self.requeue.get_or_insert_with(|| Requeue::spawn_on(platform)).wait().await;
        } else {
            // `yield_now` has tokio wake another thread.
            tokio::task::yield_now().await;
        }
    }
}

/// Bytes of the bulk lane that are written at once, so that the peer is not woken for each piece.
const WRITE_BYTES: usize = 1 << 20;

/// The same while the session carries short messages too. The kernel copies a write in one go, and short
/// messages wait for that where processors are few. It costs a tenth of the rate of messages of 1 MiB.
const WRITE_BYTES_BESIDE_OTHERS: usize = 256 << 10;

/// Pieces in one write. Count. Short messages that wait behind a long one are pieces too.
const PIECES_AT_ONCE: usize = 256;

/// Writes after a short message for which more of them are expected. Count.
const OTHERS_FOR: u32 = 64;

/// Bytes of the bulk lane that are written before the writer yields to the other tasks of its thread, and
/// tokio polls the sockets: see `remote/wire/copy.rs` of the runtime. On a busy thread, such a yield takes
/// milliseconds.
const BURST_BYTES: usize = 4 << 20;

/// Decides how much of the bulk lane is written at once, and yields between writes.
#[derive(Default)]
struct Pace {
    frames_before: u32,
    others_for: u32,
    burst: usize,
}

impl Pace {
    /// The size of the next write, in bytes.
    fn next(&mut self, session: &Session) -> usize {
        let frames = session.user_frames_delivered();
        let came = frames != std::mem::replace(&mut self.frames_before, frames);
        self.others_for = if came { OTHERS_FOR } else { self.others_for.saturating_sub(1) };
        if self.others_for > 0 { WRITE_BYTES_BESIDE_OTHERS } else { WRITE_BYTES }
    }

    /// Yields after a write: always to other threads, at times to other tasks.
    async fn wrote(&mut self, frames: &[Frame]) {
        std::thread::yield_now();
        self.burst += frames.iter().map(|frame| frame.piece.range.len()).sum::<usize>();
        if self.burst >= BURST_BYTES {
            self.burst = 0;
            tokio::task::yield_now().await;
        }
    }
}

/// A piece of a long message, as a frame.
struct Frame {
    /// The bytes before the part of the message.
    head: Vec<u8>,
    piece: Piece,
}

impl Frame {
    /// The whole frame in slices, some of which may be empty.
    fn parts(&self) -> [&[u8]; 4] {
        let [before, shared, behind] = self.piece.part();
        [&self.head, before, shared, behind]
    }
}

/// Takes the next pieces, of the streams in turn, until they have this many bytes. `waiting` is a piece that
/// was taken, but could not get a sequence number yet.
fn gather(
    session: &Session,
    out: &Lane,
    mut bytes: usize,
    waiting: &mut Option<Piece>,
) -> io::Result<Vec<Frame>> {
    let mut frames = Vec::new();
    while bytes > 0 && frames.len() < PIECES_AT_ONCE {
        let Some(piece) = waiting.take().or_else(|| session.bulk.next_piece()) else {
            break;
        };
        let Some(seq) = out.next_seq() else {
            *waiting = Some(piece);
            break;
        };
        bytes = bytes.saturating_sub(piece.range.len());
        let fragment = postcard::to_allocvec(&piece.head).map_err(io::Error::other)?;
        let header = frame::header(fragment.len() + piece.range.len(), seq, FrameKind::Fragment);
        frames.push(Frame { head: [&header[..], &fragment].concat(), piece });
    }
    Ok(frames)
}

/// Gives the bytes that were written.
async fn write_pieces(frames: &[Frame], to: &mut (impl AsyncWrite + Unpin)) -> io::Result<usize> {
    let parts = frames.iter().flat_map(Frame::parts).filter(|part| !part.is_empty());
    let mut slices: Vec<IoSlice<'_>> = parts.map(IoSlice::new).collect();
    let bytes = slices.iter().map(|slice| slice.len()).sum();
    let mut rest = &mut slices[..];
    while !rest.is_empty() {
        match to.write_vectored(rest).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => IoSlice::advance_slices(&mut rest, written),
        }
    }
    Ok(bytes)
}

async fn write_packed(
    frames: &[Frame],
    above: usize,
    to: &mut (impl AsyncWrite + Unpin),
) -> io::Result<usize> {
    let mut bytes = 0;
    for frame in frames {
        let mut frame = frame.parts().concat();
        pack(&mut frame, above);
        to.write_all(&frame).await?;
        bytes += frame.len();
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;
    use crate::wire::Fragment;

    /// Goal: a socket that always has room does not keep other tasks waiting for the whole of a long
    /// message.
    /// Method: one thread, on which the other task runs only if the writer lets it.
    #[tokio::test]
    async fn others_have_their_turn_while_a_long_message_is_written() {
        let has_run = Arc::new(AtomicBool::new(false));
        let told = has_run.clone();
        tokio::spawn(async move { told.store(true, Ordering::Relaxed) });
        let head = Fragment { message: 0, start: None };
        let piece = Piece { head, message: Arc::default(), range: 0..WRITE_BYTES };
        let written = [Frame { head: Vec::new(), piece }];
        let mut pace = Pace::default();
        for _ in 0..BURST_BYTES / WRITE_BYTES {
            assert!(
                !has_run.load(Ordering::Relaxed),
                "each turn costs, where others are always busy"
            );
            pace.wrote(&written).await;
        }
        assert!(has_run.load(Ordering::Relaxed));
    }
}
