//! Writes and parses frames, the units in which data travels on a lane (one ordered byte stream of a session).
//!
//! A frame's `seq` is its sequence number on the lane, and its `kind` says what the body holds. A frame of the kind
//! `Envelopes` holds one or more *envelopes*, which are encoded messages. A frame is *packed* if its body is compressed.
//!
//! ```text
//!   0        4        8    9
//!   ┌────────┬────────┬────┬─────────────┐
//!   │ length │  seq   │kind│ body        │   numbers are little-endian
//!   └────────┴────────┴────┴─────────────┘   length counts what follows it: 5 + body
//!   body of envelopes: (length as a varint, envelope) ...
//! ```

use std::io;

use starlings_runtime::Envelope;
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::wire::FrameKind;

#[cfg(test)]
mod tests;

/// The maximum size in bytes of an envelope that shares a frame with others. Longer envelopes are split into fragments,
/// and travel on a separate lane, the bulk lane.
pub const ENVELOPE_BYTES_MAX: usize = 64 << 10;

/// The size in bytes at which a frame is full and takes no more envelopes.
pub(crate) const FRAME_BYTES_FULL: usize = 32 << 10;

/// The maximum size in bytes of a frame's body. A peer that announces a larger body loses its session before anything
/// is allocated for the frame.
pub const FRAME_BYTES_MAX: usize = 128 << 10;

const _: () = assert!(FRAME_BYTES_FULL + ENVELOPE_BYTES_MAX + VARINT_BYTES_MAX <= FRAME_BYTES_MAX);

/// The size in bytes to which a reader's requests to the socket grow. It is large enough for thousands of small frames
/// per system call, and small enough that each lane can have its own buffer.
pub const READ_BYTES: usize = 128 << 10;

/// The initial read size in bytes, used until a read fills the buffer. It is small because most lanes of a large
/// cluster are idle.
const READ_BYTES_MIN: usize = 1 << 10;

/// The maximum size in bytes of the varint that holds an envelope's length.
pub(crate) const VARINT_BYTES_MAX: usize = 5;

const LENGTH_BYTES: usize = 4;
/// The size in bytes of a frame's header.
pub(crate) const HEADER_BYTES: usize = LENGTH_BYTES + 5;

/// One frame, in the buffer that it was read into.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Frame<'a> {
    pub(crate) seq: u32,
    pub(crate) kind: FrameKind,
    pub(crate) is_packed: bool,
    pub(crate) body: &'a [u8],
}

/// Bytes that are not a valid frame. Nothing after them can be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("a frame of {0} bytes exceeds the size limit")]
    TooLarge(usize),
    #[error("a frame of {0} bytes is shorter than its header")]
    TooShort(usize),
    #[error("unknown frame kind {0}")]
    UnknownKind(u8),
}

/// Appends room for a header. Returns where the frame begins.
pub(crate) fn begin(bytes: &mut Vec<u8>) -> usize {
    let start = bytes.len();
    bytes.extend_from_slice(&[0; HEADER_BYTES]);
    start
}

/// The header of a frame with a body of this many bytes.
pub(crate) fn header(body_bytes: usize, seq: u32, kind: FrameKind) -> [u8; HEADER_BYTES] {
    header_of(body_bytes, seq.to_le_bytes(), kind.byte())
}

fn header_of(body_bytes: usize, [s0, s1, s2, s3]: [u8; 4], kind: u8) -> [u8; HEADER_BYTES] {
    debug_assert!(body_bytes <= FRAME_BYTES_MAX);
    let length = u32::try_from(body_bytes + HEADER_BYTES - LENGTH_BYTES).unwrap_or(u32::MAX);
    let [l0, l1, l2, l3] = length.to_le_bytes();
    [l0, l1, l2, l3, s0, s1, s2, s3, kind]
}

/// The bit of the kind's byte that marks a compressed body.
pub(crate) const PACKED: u8 = 0x80;

/// Returns the header for a compressed body of `body_bytes` bytes. `raw` is the frame's header before compression.
pub(crate) fn packed_header(raw: &[u8; HEADER_BYTES], body_bytes: usize) -> [u8; HEADER_BYTES] {
    let [.., s0, s1, s2, s3, kind] = *raw;
    header_of(body_bytes, [s0, s1, s2, s3], kind | PACKED)
}

/// Splits off the first complete frame. Returns its header, its body, and the bytes after it.
pub(crate) fn split(bytes: &[u8]) -> Option<(&[u8; HEADER_BYTES], &[u8], &[u8])> {
    let length = announced_length(bytes).ok().flatten()?;
    let (header, rest) = bytes.split_first_chunk()?;
    let (body, after) = rest.split_at_checked(length + LENGTH_BYTES - HEADER_BYTES)?;
    Some((header, body, after))
}

/// Fills in the header of the frame that began at `start`.
pub(crate) fn finish(bytes: &mut [u8], start: usize, seq: u32, kind: FrameKind) {
    let body_bytes = bytes.len() - start - HEADER_BYTES;
    if let Some(room) = bytes.get_mut(start..).and_then(<[u8]>::first_chunk_mut) {
        *room = header(body_bytes, seq, kind);
    }
}

/// Appends an envelope to the body of a frame.
#[inline]
pub(crate) fn put_envelope(envelope: &Envelope, out: &mut Vec<u8>) {
    let mut length = envelope.len();
    while length >= 0x80 {
        out.push(length.to_le_bytes()[0] | 0x80);
        length >>= 7;
    }
    out.push(length.to_le_bytes()[0]);
    envelope.copy_to(out);
}

/// The envelopes in the body of a frame.
#[derive(Debug)]
pub(crate) struct Envelopes<'a> {
    rest: &'a [u8],
    is_broken: bool,
}

impl<'a> Envelopes<'a> {
    pub(crate) fn new(body: &'a [u8]) -> Self {
        Self { rest: body, is_broken: false }
    }

    /// Whether an envelope extends past the end of the body.
    pub(crate) fn is_broken(&self) -> bool {
        self.is_broken
    }

    /// Reads a length, and returns that envelope and the bytes after it.
    fn split(&self) -> Option<(&'a [u8], &'a [u8])> {
        let mut length = 0;
        let mut rest = self.rest;
        for shift in (0..).step_by(7).take(VARINT_BYTES_MAX) {
            let (byte, after) = rest.split_first()?;
            length |= usize::from(byte & 0x7f) << shift;
            rest = after;
            if byte & 0x80 == 0 {
                return rest.split_at_checked(length);
            }
        }
        None
    }
}

impl<'a> Iterator for Envelopes<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        if self.rest.is_empty() || self.is_broken {
            return None;
        }

        let Some((envelope, rest)) = self.split() else {
            self.is_broken = true;
            return None;
        };
        self.rest = rest;
        Some(envelope)
    }
}

/// Splits the incoming bytes into frames. All frames borrow from one buffer; none is allocated or copied.
#[derive(Debug)]
pub(crate) struct Frames {
    bytes: Vec<u8>,
    /// The index in `bytes` of the first frame that `next` has not returned yet.
    at: usize,
    /// The number of bytes to request in one read. It grows up to `READ_BYTES` as reads fill the buffer.
    read_bytes: usize,
}

impl Default for Frames {
    fn default() -> Self {
        Self { bytes: Vec::new(), at: 0, read_bytes: READ_BYTES_MIN }
    }
}

impl Frames {
    /// Reads once. Returns the number of bytes, 0 at the end of the stream.
    ///
    /// Call it when [`Frames::next`] has no more frames.
    pub(crate) async fn fill(&mut self, from: &mut (impl AsyncRead + Unpin)) -> io::Result<usize> {
        self.make_room();
        let count = from.read_buf(&mut self.bytes).await?;

        // The read has filled the buffer, so the next one requests more.
        if self.bytes.len() == self.bytes.capacity() {
            self.read_bytes = READ_BYTES.min(4 * self.read_bytes);
        }
        Ok(count)
    }

    /// The next complete frame, if there is one.
    pub(crate) fn next(&mut self) -> Result<Option<Frame<'_>>, FrameError> {
        let rest = self.bytes.get(self.at..).unwrap_or_default();
        let Some(length) = announced_length(rest)? else {
            return Ok(None);
        };
        let Some(frame) = rest.get(LENGTH_BYTES..LENGTH_BYTES + length) else {
            return Ok(None);
        };

        self.at += LENGTH_BYTES + length;
        parse(frame).map(Some)
    }

    /// Returns the partly received frame with as much of its body as has arrived, and the number of missing bytes.
    /// Returns `None` until the frame's header has arrived.
    pub(crate) fn partial(&self) -> Result<Option<(Frame<'_>, usize)>, FrameError> {
        let rest = self.bytes.get(self.at..).unwrap_or_default();
        let Some(length) = announced_length(rest)? else {
            return Ok(None);
        };

        let received = rest.get(LENGTH_BYTES..).unwrap_or_default();
        if received.len() < HEADER_BYTES - LENGTH_BYTES {
            return Ok(None);
        }
        Ok(Some((parse(received)?, length.saturating_sub(received.len()))))
    }

    /// Reads once, and appends up to `missing` bytes of the partly received frame directly to `into`. Returns the total
    /// number of bytes read, or 0 at the end of the stream.
    ///
    /// The caller must already have copied the start of the frame's data, because the bytes in `self` are discarded. The
    /// read may continue up to `ahead` bytes past the end of the frame. Those bytes are kept in `self`, as the start of
    /// the next frame.
    pub(crate) async fn fill_into(
        &mut self,
        from: &mut (impl AsyncRead + Unpin),
        into: &mut Vec<u8>,
        missing: usize,
        ahead: usize,
    ) -> io::Result<usize> {
        self.bytes.clear();
        self.at = 0;

        let end = into.len() + missing;
        let limit = u64::try_from(missing + ahead).unwrap_or(u64::MAX);
        let count = from.take(limit).read_buf(into).await?;

        self.bytes.extend_from_slice(into.get(end..).unwrap_or_default());
        into.truncate(end);
        Ok(count)
    }

    /// Moves the partly received frame to the front, and reserves memory for the next read.
    fn make_room(&mut self) {
        let partial = self.bytes.len() - self.at;
        self.bytes.copy_within(self.at.., 0);
        self.bytes.truncate(partial);
        self.at = 0;

        let frame_bytes = match announced_length(&self.bytes) {
            Ok(Some(length)) => LENGTH_BYTES + length,
            Ok(None) | Err(_) => 0,
        };
        if frame_bytes <= self.read_bytes {
            self.bytes.shrink_to(self.read_bytes);
        }

        // For a long frame, reserve only twice the bytes that have arrived. A peer then cannot make this node allocate
        // memory merely by announcing a length.
        let capacity = frame_bytes.min(2 * partial).max(self.read_bytes);
        self.bytes.reserve_exact(capacity.saturating_sub(partial).max(1));
    }
}

/// Parses the bytes that follow a frame's length field.
fn parse(frame: &[u8]) -> Result<Frame<'_>, FrameError> {
    let Some(([s0, s1, s2, s3, kind], body)) = frame.split_first_chunk() else {
        return Err(FrameError::TooShort(frame.len()));
    };

    let is_packed = kind & PACKED != 0;
    let kind = FrameKind::of(kind & !PACKED).ok_or(FrameError::UnknownKind(*kind))?;
    let seq = u32::from_le_bytes([*s0, *s1, *s2, *s3]);
    Ok(Frame { seq, kind, is_packed, body })
}

/// Returns the value of the length field at the start of `bytes`, or `None` if that field has not arrived completely.
fn announced_length(bytes: &[u8]) -> Result<Option<usize>, FrameError> {
    let Some(length) = bytes.first_chunk() else {
        return Ok(None);
    };

    let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
    if length < HEADER_BYTES - LENGTH_BYTES {
        return Err(FrameError::TooShort(length));
    }
    if length > FRAME_BYTES_MAX + HEADER_BYTES - LENGTH_BYTES {
        return Err(FrameError::TooLarge(length));
    }
    Ok(Some(length))
}
