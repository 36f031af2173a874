//! Measures how long a polling loop has waited.

use std::time::{Duration, Instant};

/// The most time that counts between two polls. A longer gap means that the process was paused or starved of CPU, and
/// that the awaited work could not run either.
const POLL_GAP_MAX: Duration = Duration::from_millis(100);

/// The time spent waiting, summed over the gaps between polls.
#[derive(Debug)]
pub struct WaitTimer {
    last_poll: Instant,
    waited: Duration,
}

impl WaitTimer {
    /// Starts measuring.
    #[must_use]
    pub fn start() -> Self {
        Self { last_poll: now(), waited: Duration::ZERO }
    }

    /// Records a poll, and returns whether the wait has exceeded `most`.
    pub fn is_over(&mut self, most: Duration) -> bool {
        self.record_poll(now());
        self.waited > most
    }

    fn record_poll(&mut self, now: Instant) {
        self.waited += now.saturating_duration_since(self.last_poll).min(POLL_GAP_MAX);
        self.last_poll = now;
    }
}

#[expect(clippy::disallowed_methods, reason = "what waits for processes waits in real time")]
fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_gap_between_polls_is_capped() {
        let mut timer = WaitTimer::start();
        let start = timer.last_poll;
        timer.record_poll(start + Duration::from_secs(600));
        assert_eq!(timer.waited, POLL_GAP_MAX);
        for ms in 1..=50 {
            timer.record_poll(start + Duration::from_secs(600) + Duration::from_millis(ms));
        }
        assert_eq!(timer.waited, POLL_GAP_MAX + Duration::from_millis(50));
    }
}
