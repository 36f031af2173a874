//! Detects a frame that was lost or repeated on a lane, which is one ordered byte stream of a session.
//!
//! The sender numbers the frames of each lane consecutively, so the receiver knows which number must come next.

/// Checks the sequence numbers of the frames that come in on one lane.
#[derive(Debug, Default)]
pub struct Sequence {
    pub(super) expected: u32,
}

impl Sequence {
    /// Checks the sequence number of the next frame.
    ///
    /// Numbers begin at 0 and wrap around.
    ///
    /// # Errors
    /// Fails if `seq` is not the expected number: a frame was lost, repeated or forged. The caller must end the session.
    pub fn take(&mut self, seq: u32) -> Result<(), SequenceGap> {
        let expected = self.expected;
        if seq != expected {
            return Err(SequenceGap { expected, seq });
        }
        self.expected = expected.wrapping_add(1);
        Ok(())
    }
}

/// The error for a frame that does not have the expected sequence number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("received frame {seq}, but expected frame {expected}")]
pub struct SequenceGap {
    expected: u32,
    seq: u32,
}
