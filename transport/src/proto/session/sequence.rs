//! Detects a frame that was lost or repeated on a lane.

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
    /// The number does not follow the last one: a frame was lost, repeated or forged. The session has to end.
    pub fn take(&mut self, seq: u32) -> Result<(), SequenceGap> {
        let expected = self.expected;
        if seq != expected {
            return Err(SequenceGap { expected, seq });
        }
        self.expected = expected.wrapping_add(1);
        Ok(())
    }
}

/// A frame that does not follow the one before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("received frame {seq}, but expected frame {expected}")]
pub struct SequenceGap {
    expected: u32,
    seq: u32,
}
