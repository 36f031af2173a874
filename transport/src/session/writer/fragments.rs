//! Writes long messages on the bulk lane, a piece at a time. Each piece is sent as a frame of the kind `Fragment`.
//!
//! The pieces bypass the lane's buffer, so that they are not copied into it. They share the lane's sequence numbers with the
//! buffered frames, and the peer expects those numbers in order. A piece therefore gets a number only while the buffer is empty.

use std::io::{self, IoSlice};

use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::pacing::{Pace, give_up_budget_while_pending};
use crate::frame;
use crate::lane::Lane;
use crate::pack::compress_frames;
use crate::proto::bulk::Piece;
use crate::session::Session;
use crate::wire::FrameKind;

/// The maximum number of pieces in one write. A short message that is queued behind a long one is a piece too.
const PIECES_AT_ONCE: usize = 256;

/// Takes pieces from a session's queue of long messages, and writes them.
pub(super) struct FragmentWriter<'a> {
    session: &'a Session,
    lane: &'a Lane,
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
    pub(super) fn new(session: &'a Session, lane: &'a Lane) -> Self {
        Self { session, lane, pace: Pace::default(), unnumbered: None }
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
            None => write_uncompressed(frames, stream).await?,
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
        let encoded_head = postcard::to_allocvec(&piece.head).map_err(io::Error::other)?;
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
async fn write_uncompressed(
    frames: &[Frame],
    stream: &mut (impl AsyncWrite + Unpin),
) -> io::Result<usize> {
    let parts = frames.iter().flat_map(Frame::parts).filter(|part| !part.is_empty());
    let mut slices: Vec<IoSlice<'_>> = parts.map(IoSlice::new).collect();
    let bytes = slices.iter().map(|slice| slice.len()).sum();

    let mut rest = &mut slices[..];
    while !rest.is_empty() {
        match stream.write_vectored(rest).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => IoSlice::advance_slices(&mut rest, written),
        }
    }
    Ok(bytes)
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
