//! Lifeguard's local health: how well this member itself is running.

use std::time::Duration;

/// The highest factor by which a slow member extends its own timeouts, as in Lifeguard. A probe then takes 8 s, which
/// is longer than a node usually goes without processor time.
pub const HEALTH_MULTIPLE_MAX: u32 = 8;

/// The health score, where 0 is healthy. Each sign that this member is slow raises it, and each successful probe lowers
/// it by one.
#[derive(Debug)]
pub(super) struct Health {
    score: u32,
    is_on: bool,
}

impl Health {
    pub(super) const fn new(is_on: bool) -> Self {
        Self { score: 0, is_on }
    }

    pub(super) fn worsen(&mut self, by: usize) {
        if self.is_on {
            let by = u32::try_from(by).unwrap_or(HEALTH_MULTIPLE_MAX);
            self.score = self.score.saturating_add(by).min(HEALTH_MULTIPLE_MAX - 1);
        }
    }

    pub(super) fn improve(&mut self) {
        self.score = self.score.saturating_sub(1);
    }

    pub(super) const fn is_on(&self) -> bool {
        self.is_on
    }

    pub(super) const fn score(&self) -> u32 {
        self.score
    }

    /// Extends a timeout of this member according to its health score.
    pub(super) fn scale(&self, span: Duration) -> Duration {
        span * (self.score + 1)
    }
}
