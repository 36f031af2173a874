//! The randomness of one member: seeded, so that a run can be repeated.

use starlings_runtime::internal::services::splitmix64;

/// A splitmix64 generator. It is not suitable for secrets.
#[derive(Debug)]
pub(super) struct Random(u64);

impl Random {
    pub(super) const fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub(super) fn number(&mut self) -> u64 {
        splitmix64(&mut self.0)
    }

    /// A random index below `len`, or 0 if `len` is 0.
    pub(super) fn index(&mut self, len: usize) -> usize {
        let number = usize::try_from(self.number() >> 32).unwrap_or(0);
        number.checked_rem(len).unwrap_or(0)
    }

    /// A random duration between 0.5 and 1.5 times `span`.
    pub(super) fn around(&mut self, span: std::time::Duration) -> std::time::Duration {
        let permille = u32::try_from(self.index(1001)).unwrap_or(0);
        span / 2 + span * permille / 1000
    }

    pub(super) fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.index(last + 1));
        }
    }
}
