//! Counts the casts of one lane that the peer has not acknowledged.
//!
//! Nothing is sent again in a later session. The count only tells the operator how many casts may have been lost when a session ends.
//!
//! Invariant: the count is at least the number of accepted casts that were not delivered, and is 0 once the peer has
//! acknowledged all frames.
//!
//! Comparing counts after a reconnect would be exact, but says nothing during a partition or after a crash. Periodic
//! flushes would keep idle sessions open, and could not confirm the last casts before a goodbye.

use std::collections::VecDeque;

/// The number of frames whose casts are counted separately, which takes 16 KiB. Further frames are merged with the newest
/// one, so their casts stay in the count for one more acknowledgement.
const FRAMES_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct UnconfirmedCasts {
    /// The casts in the frame that is being filled.
    open: u64,
    /// The sequence numbers of the frames that have casts, each with its number of casts, oldest first.
    frames: VecDeque<(u32, u64)>,
}

impl UnconfirmedCasts {
    /// Records an envelope that was added to the open frame.
    #[inline]
    pub(crate) fn add(&mut self, is_cast: bool) {
        self.open += u64::from(is_cast);
    }

    /// Records that the open frame has ended with this sequence number.
    pub(crate) fn end_frame(&mut self, seq: u32) {
        let mut casts = std::mem::take(&mut self.open);
        if casts == 0 {
            return;
        }
        if self.frames.len() >= FRAMES_MAX {
            casts += self.frames.pop_back().map_or(0, |(_, casts)| casts);
        }
        self.frames.push_back((seq, casts));
    }

    /// Records that the peer has delivered this many frames, modulo 2^32. An outdated acknowledgement has no effect.
    pub(crate) fn acknowledge(&mut self, frames: u32) {
        while self.frames.front().is_some_and(|(seq, _)| is_delivered(*seq, frames)) {
            self.frames.pop_front();
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.open + self.frames.iter().map(|(_, casts)| casts).sum::<u64>()
    }
}

/// Whether the acknowledgement of this many `frames` covers the frame with this sequence number. Both wrap around.
pub(crate) const fn is_delivered(seq: u32, frames: u32) -> bool {
    frames.wrapping_sub(seq).cast_signed() > 0
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the state after frames that each have one cast and one other envelope.
    fn sent(first: u32, frames: u32) -> UnconfirmedCasts {
        let mut casts = UnconfirmedCasts::default();
        for frame in 0..frames {
            casts.add(true);
            casts.add(false);
            casts.end_frame(first.wrapping_add(frame));
        }
        casts
    }

    #[test]
    fn an_acknowledgement_covers_only_earlier_frames_even_if_their_numbers_wrap() {
        let mut casts = sent(u32::MAX - 1, 4);
        casts.add(true);
        for (frames, left) in [(u32::MAX - 1, 5), (u32::MAX, 4), (1, 2), (0, 2), (2, 1)] {
            casts.acknowledge(frames);
            assert_eq!(casts.count(), left, "after {frames}");
        }
    }

    #[test]
    fn frames_beyond_the_limit_are_confirmed_with_the_newest_one() {
        let limit = u32::try_from(FRAMES_MAX).unwrap();
        let mut casts = sent(0, limit + 9);
        assert_eq!((casts.frames.len(), casts.count()), (FRAMES_MAX, u64::from(limit) + 9));
        casts.acknowledge(limit + 8);
        assert_eq!(casts.count(), 10);
        casts.acknowledge(limit + 9);
        assert_eq!(casts.count(), 0);
    }
}
