//! Writes long messages on the bulk lane, a piece at a time. Each piece is sent as a frame of the kind `Fragment`.
//!
//! The pieces bypass the lane's buffer, so that they are not copied into it. They share the lane's sequence numbers with the
//! buffered frames, and the peer expects those numbers in order. A piece therefore gets a number only while the buffer is empty.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::task::{Poll, ready};

use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::pacing::{Pace, give_up_budget_while_pending};
use crate::frame::{self, ENVELOPE_BYTES_MAX};
use crate::lane::Lane;
use crate::pack::compress_frames;
use crate::proto::bulk::Piece;
use crate::proto::stream::Retained;
use crate::session::Session;
use crate::session::stream::Resumable;
use crate::wire::FrameKind;

/// The maximum number of pieces in one write. A short message that is queued behind a long one is a piece too.
const PIECES_AT_ONCE: usize = 256;

/// Takes pieces from a session's queue of long messages, and writes them.
pub(super) struct FragmentWriter<'a> {
    session: &'a Session,
    lane: &'a Lane,
    /// The lane's stream, if the session can be resumed.
    resumable: Option<Resumable>,
    pace: Pace,
    /// A piece that has left the queue, but has no sequence number yet.
    unnumbered: Option<Piece>,
}

/// The result of taking fragments for one write.
pub(super) enum Fragments {
    /// At least one frame, which must be written before anything else.
    Ready(Vec<Frame>),
    /// A piece is waiting, but the lane has buffered frames or has ended.
    Preempted,
    /// The queue has no piece to send.
    Empty,
}

/// A piece of a long message, as a frame.
pub(super) struct Frame {
    /// The frame header and the fragment head, which precede the message's bytes.
    pub(super) head: Vec<u8>,
    pub(super) piece: Piece,
}

impl<'a> FragmentWriter<'a> {
    pub(super) fn new(session: &'a Session, lane: &'a Lane, resumable: Option<Resumable>) -> Self {
        Self { session, lane, resumable, pace: Pace::default(), unnumbered: None }
    }

    /// Takes enough pieces for one write from the queued messages, in round-robin order.
    pub(super) fn take(&mut self) -> io::Result<Fragments> {
        let mut bytes_left = self.pace.next_write_bytes(self.session);
        let mut frames = Vec::new();
        while bytes_left > 0 && frames.len() < PIECES_AT_ONCE {
            let Some(piece) = self.unnumbered.take().or_else(|| self.session.bulk.next_piece())
            else {
                break;
            };
            let Some(seq) = self.lane.next_seq() else {
                // Another task has ended the lane, or has buffered a frame that must be written first.
                self.unnumbered = Some(piece);
                break;
            };

            bytes_left = bytes_left.saturating_sub(piece.range.len());
            frames.push(Frame::new(piece, seq)?);
        }

        if !frames.is_empty() {
            Ok(Fragments::Ready(frames))
        } else if self.unnumbered.is_some() {
            Ok(Fragments::Preempted)
        } else {
            Ok(Fragments::Empty)
        }
    }

    /// Writes the frames, with compression if there is a `threshold`, and then yields.
    pub(super) async fn write(
        &mut self,
        frames: &[Frame],
        threshold: Option<usize>,
        stream: &mut (impl AsyncWrite + Unpin),
    ) -> io::Result<()> {
        let bytes = match threshold {
            Some(threshold) => write_compressed(frames, threshold, stream).await?,
            None => write_uncompressed(frames, stream, self.resumable.as_ref()).await?,
        };
        self.lane.meter.note_sent(bytes);
        self.pace.yield_after_write(frames).await;
        Ok(())
    }

    /// Waits until the lane has more to write, or ends.
    pub(super) async fn wait_for_work(&self) {
        give_up_budget_while_pending(self.lane.wait_for_work()).await;
    }
}

impl Frame {
    fn new(piece: Piece, seq: u32) -> io::Result<Self> {
        let encoded_head = postcard::to_vec(&piece.head).map_err(io::Error::other)?;
        let header =
            frame::header(encoded_head.len() + piece.range.len(), seq, FrameKind::Fragment);
        Ok(Self { head: [&header[..], &encoded_head].concat(), piece })
    }

    /// The whole frame in slices, some of which may be empty.
    fn parts(&self) -> [&[u8]; 4] {
        let [before, shared, behind] = self.piece.part();
        [&self.head, before, shared, behind]
    }
}

/// Writes the frames uncompressed. Returns the number of bytes written.
///
/// If `stream` is `resumable`, it would retain a copy of what it is given, so the pieces are handed to it directly.
async fn write_uncompressed(
    frames: &[Frame],
    stream: &mut (impl AsyncWrite + Unpin),
    resumable: Option<&Resumable>,
) -> io::Result<usize> {
    let parts = frames.iter().flat_map(Frame::parts).filter(|part| !part.is_empty());
    let mut slices: Vec<IoSlice<'_>> = parts.map(IoSlice::new).collect();
    let bytes = slices.iter().map(|slice| slice.len()).sum();

    let mut rest = &mut slices[..];
    let mut written = 0;
    while !rest.is_empty() {
        let count = match resumable {
            None => stream.write_vectored(rest).await?,
            Some(resumable) => {
                poll_fn(|context| {
                    resumable.poll_outgoing(context, |connection, retained, context| {
                        ready!(resumable.stream.poll_room(retained, bytes - written, context));
                        let count = ready!(connection.poll_write_vectored(context, rest))?;
                        retain(frames, written..written + count, retained);
                        Poll::Ready(Ok(count))
                    })
                })
                .await?
            }
        };
        if count == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        IoSlice::advance_slices(&mut rest, count);
        written += count;
    }
    Ok(bytes)
}

/// Retains this range of the frames' bytes. Heads and short messages are copied.
fn retain(frames: &[Frame], range: Range<usize>, retained: &mut Retained) {
    // Returns the indices of the next `len` bytes that lie within the range.
    let mut start = 0;
    let mut overlap = |len: usize| {
        let index = |offset: usize| offset.saturating_sub(start).min(len);
        let overlap = index(range.start)..index(range.end);
        start += len;
        overlap
    };

    for Frame { head, piece } in frames {
        retained.push(head.get(overlap(head.len())).unwrap_or_default());
        let part = overlap(piece.range.len());
        let part = piece.range.start + part.start..piece.range.start + part.end;
        if piece.message.len() > ENVELOPE_BYTES_MAX {
            retained.push_shared(&piece.message, part);
        } else {
            piece.message.range(part).into_iter().for_each(|bytes| retained.push(bytes));
        }
    }
}

/// Compresses and writes the frames one by one. Returns the number of bytes written.
async fn write_compressed(
    frames: &[Frame],
    threshold: usize,
    stream: &mut (impl AsyncWrite + Unpin),
) -> io::Result<usize> {
    let mut bytes = 0;
    for frame in frames {
        let mut frame = frame.parts().concat();
        compress_frames(&mut frame, threshold);
        stream.write_all(&frame).await?;
        bytes += frame.len();
    }
    Ok(bytes)
}
