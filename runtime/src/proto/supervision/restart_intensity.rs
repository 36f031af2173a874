//! Counts recent restarts, to enforce the restart intensity.

use std::collections::VecDeque;
use std::time::Duration;

use super::rules::Intensity;

#[derive(Debug)]
pub(super) struct RecentRestarts {
    intensity: Intensity,
    /// The times of recent restarts, oldest first. There are at most `intensity.restarts + 1`.
    times: VecDeque<Duration>,
}

impl RecentRestarts {
    pub(super) fn new(intensity: Intensity) -> Self {
        Self { intensity, times: VecDeque::new() }
    }

    /// Counts one more restart. Returns whether the restarts are still within the intensity.
    pub(super) fn try_record(&mut self, now: Duration) -> bool {
        let Intensity { restarts, period } = self.intensity;
        self.times.push_back(now);
        while self.times.front().is_some_and(|at| now.saturating_sub(*at) > period) {
            self.times.pop_front();
        }
        let allowed = self.times.len() <= restarts;
        if !allowed {
            self.times.pop_front();
        }
        allowed
    }
}
