//! Compressed ("packed") frames. A body is compressed with lz4 if both ends support that and the settings ask for it.
//!
//! ```text
//!   0          4
//!   ┌──────────┬──────────────────────┐
//!   │ raw size │ one block of lz4     │   body of a frame whose kind has bit 7 set
//!   └──────────┴──────────────────────┘
//! ```

use crate::frame::{self, FRAME_BYTES_MAX, HEADER_BYTES};

/// Sets the size thresholds at which outgoing data is compressed, for each type of lane (a stream within a session).
///
/// Compression does not help if messages are already compressed or encrypted, or if the network is faster than lz4,
/// which handles about 1.5 GB/s per core. Data that does not shrink is sent uncompressed. The control lane is never
/// compressed.
///
/// Needs the feature `lz4`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Compress {
    /// The minimum size in bytes at which a frame's body is compressed on the user lanes, which carry messages of up to
    /// 64 KiB. Messages that are written together share a frame. `None` disables compression on these lanes.
    pub messages: Option<usize>,
    /// The minimum size in bytes at which a part is compressed on the bulk lane, which carries larger messages in parts
    /// of up to 64 KiB. `None` disables compression on this lane.
    pub bulk: Option<usize>,
}

impl Compress {
    /// Compresses data of at least this many bytes, on both the user lanes and the bulk lane.
    #[must_use]
    pub const fn above(bytes: usize) -> Self {
        Self { messages: Some(bytes), bulk: Some(bytes) }
    }
}

/// The size in bytes of the field that precedes a packed body and holds its uncompressed size.
const SIZE_BYTES: usize = 4;

/// A packed body that cannot be unpacked. The session has to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UnpackError {
    #[error("received a compressed frame, but compression was not negotiated")]
    NotAgreed,
    #[error("a compressed frame would expand to {0} bytes, which is outside the allowed range")]
    TooLarge(usize),
    #[error("a compressed frame cannot be decompressed")]
    Malformed,
}

/// Whether this build supports packed frames.
pub(crate) const CAN_PACK: bool = cfg!(feature = "lz4");

/// Compresses the bodies of the frames in `batch` that have at least `above` bytes and come out smaller.
pub(crate) fn compress_frames(batch: &mut Vec<u8>, above: usize) {
    let mut packed = Vec::new();
    let mut rest = &batch[..];
    let mut kept = 0;
    while let Some((header, body, after)) = frame::split(rest) {
        let start = batch.len() - rest.len();
        if body.len() >= above
            && let Some(smaller) = pack_body(body)
        {
            packed.extend_from_slice(batch.get(kept..start).unwrap_or_default());
            packed.extend_from_slice(&frame::packed_header(header, SIZE_BYTES + smaller.len()));
            packed.extend_from_slice(&u32::try_from(body.len()).unwrap_or(u32::MAX).to_le_bytes());
            packed.extend_from_slice(&smaller);
            kept = start + HEADER_BYTES + body.len();
        }
        rest = after;
    }
    if kept > 0 {
        packed.extend_from_slice(batch.get(kept..).unwrap_or_default());
        *batch = packed;
    }
}

/// The packed form of a body; `None` if it is not smaller.
#[cfg(feature = "lz4")]
fn pack_body(body: &[u8]) -> Option<Vec<u8>> {
    let packed = lz4_flex::block::compress(body);
    (SIZE_BYTES + packed.len() < body.len()).then_some(packed)
}

#[cfg(not(feature = "lz4"))]
fn pack_body(_: &[u8]) -> Option<Vec<u8>> {
    None
}

/// Unpacks a body into `out`, replacing its contents. Nothing is allocated if the raw size is larger than a frame may
/// be.
pub(crate) fn unpack(body: &[u8], out: &mut Vec<u8>) -> Result<(), UnpackError> {
    let (size, packed) = body.split_first_chunk().ok_or(UnpackError::Malformed)?;
    let size = usize::try_from(u32::from_le_bytes(*size)).unwrap_or(usize::MAX);
    if size > FRAME_BYTES_MAX {
        return Err(UnpackError::TooLarge(size));
    }
    out.clear();
    out.resize(size, 0);
    if unpack_into(packed, out) == Some(size) { Ok(()) } else { Err(UnpackError::Malformed) }
}

#[cfg(feature = "lz4")]
fn unpack_into(packed: &[u8], out: &mut [u8]) -> Option<usize> {
    lz4_flex::block::decompress_into(packed, out).ok()
}

#[cfg(not(feature = "lz4"))]
fn unpack_into(_: &[u8], _: &mut [u8]) -> Option<usize> {
    None
}

#[cfg(all(test, feature = "lz4"))]
mod tests {
    use super::*;
    use crate::wire::FrameKind;

    fn frame(seq: u32, body: &[u8]) -> Vec<u8> {
        [&frame::header(body.len(), seq, FrameKind::Envelopes), body].concat()
    }

    #[test]
    fn frames_that_come_out_smaller_are_packed_and_others_stay_as_they_are() {
        let mut random: u64 = 7;
        let noise: Vec<u8> = std::iter::repeat_with(|| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            random.to_le_bytes()[7]
        })
        .take(2000)
        .collect();
        let small = frame(0, &[7; 99]);
        let zeros = frame(1, &[0; 5000]);
        let other = frame(2, &noise);
        let more = frame(3, &[1; 300]);
        let mut batch = [&small[..], &zeros, &other, &more].concat();
        let raw = batch.len();
        compress_frames(&mut batch, 100);
        assert!(batch.len() < raw - 5000 && batch.len() > 2000, "{} of {raw}", batch.len());
        let mut rest = &batch[..];
        let mut bodies = Vec::new();
        let mut unpacked = Vec::new();
        while let Some((header, body, after)) = frame::split(rest) {
            let is_packed = header[HEADER_BYTES - 1] & frame::PACKED != 0;
            let body = if is_packed {
                unpack(body, &mut unpacked).unwrap();
                &unpacked[..]
            } else {
                body
            };
            bodies.push((is_packed, body.to_vec()));
            rest = after;
        }
        let expected =
            [(false, vec![7; 99]), (true, vec![0; 5000]), (false, noise), (true, vec![1; 300])];
        assert!(bodies == expected, "the bodies differ, or the wrong ones were compressed");
    }

    /// The blocks were written directly from the description of the format: a literal, a long copy from one byte back, and
    /// more literals. Another implementation may leave fewer literals at the end than this one.
    #[test]
    fn packed_frame_has_golden_bytes() {
        let head = [0, 0, 0, 3, 0, 0, 0, 0x80 | 1];
        let raw_size = [100, 0, 0, 0];
        let frame_of = |len: u8, block: &[u8]| [&[len], &head[..], &raw_size, block].concat();
        let ours = frame_of(21, &[0x1f, 7, 1, 0, 74, 0x60, 7, 7, 7, 7, 7, 7]);
        let theirs = frame_of(20, &[0x1f, 7, 1, 0, 75, 0x50, 7, 7, 7, 7, 7]);
        for golden in [&ours, &theirs] {
            let Some((_, body, [])) = frame::split(golden) else { panic!("it is one frame") };
            let mut out = Vec::new();
            assert_eq!(unpack(body, &mut out), Ok(()));
            assert_eq!(out, [7; 100]);
        }
        let mut batch = frame(3, &[7; 100]);
        compress_frames(&mut batch, 100);
        assert_eq!(batch, ours);
    }

    #[test]
    fn packed_envelopes_have_golden_bytes() {
        let mut body = Vec::new();
        for envelope in [&[1; 5][..], &[], &[2; 300]] {
            frame::put_envelope(&envelope.to_vec().into(), &mut body);
        }

        // Another version of the compressor makes another valid block of the same body.
        let header = [0, 0, 0, 0, 0, 0, 0, 0x81, 0x35, 1, 0, 0];
        let frame_of = |len: u8, start: &[u8]| {
            [&[len], &header[..], start, &[0, 0xac, 2, 1, 0, 0xff, 0x14, 0x60], &[2; 6]].concat()
        };
        let ours = frame_of(0x1e, &[0x9f, 5, 1, 1, 1, 1, 1]);
        let earlier = frame_of(0x1d, &[0x20, 5, 1, 1, 0, 0x3f]);
        let mut batch = frame(0, &body);
        compress_frames(&mut batch, 1);
        assert_eq!(batch, ours);

        for batch in [ours, earlier] {
            let Some((_, packed, [])) = frame::split(&batch) else { panic!("it is one frame") };
            let mut out = Vec::new();
            assert_eq!(unpack(packed, &mut out), Ok(()));
            assert_eq!(out, body);
        }
    }

    #[test]
    fn what_does_not_unpack_or_expands_too_far_is_refused() {
        let mut out = Vec::new();
        let bomb = [&u32::MAX.to_le_bytes()[..], &[0; 10]].concat();
        assert_eq!(unpack(&bomb, &mut out), Err(UnpackError::TooLarge(u32::MAX as usize)));
        assert_eq!(out.capacity(), 0, "nothing is allocated for it");
        let packed = pack_body(&[0; 5000]).unwrap();
        for size in [0_u32, 4999, 5001] {
            let wrong = [&size.to_le_bytes()[..], &packed].concat();
            assert_eq!(unpack(&wrong, &mut out), Err(UnpackError::Malformed), "{size}");
        }
        for bytes in [&[][..], &[1, 0, 0], &[1, 0, 0, 0], &[9, 0, 0, 0, 0xff, 0xff]] {
            assert_eq!(unpack(bytes, &mut out), Err(UnpackError::Malformed));
        }
        // This is 8 MiB compressed into 33 KB, with the maximum frame size declared as its raw size.
        let size = u32::try_from(FRAME_BYTES_MAX).unwrap().to_le_bytes();
        let bomb = [&size[..], &pack_body(&vec![0; 8 << 20]).unwrap()].concat();
        assert!(bomb.len() < FRAME_BYTES_MAX);
        assert_eq!(unpack(&bomb, &mut out), Err(UnpackError::Malformed));
        assert!(out.capacity() < 2 * FRAME_BYTES_MAX);
    }
}
