//! Finds the lanes that need a heartbeat because they are quiet.
//!
//! Proxies, load balancers and NATs close or forget a connection that carries nothing, and most of them ignore the probes of the
//! kernel. A peer accepts an empty heartbeat on every lane, and counts it as a frame.

use std::time::Duration;

/// No lane is quiet for longer, which is less than the idle timeouts of common proxies.
pub const QUIET_MAX: Duration = Duration::from_secs(10);

/// A lane is quiet if it has had no frame between two checks. Counting frames adds nothing to a write.
///
/// A heartbeat that is on its way postpones the closing of an idle session. This interval is not a round number, so that the
/// heartbeats do not keep coinciding with the checks of a round idle timeout.
const CHECK_INTERVAL: Duration = Duration::from_millis(4750);

const _: () = assert!(2 * CHECK_INTERVAL.as_millis() <= QUIET_MAX.as_millis());

/// The lanes of one session, except the control lane.
#[derive(Debug)]
pub struct QuietLanes {
    check_at: Duration,
    /// The number of frames of each lane at the last check. Empty before the first.
    frames: Vec<u32>,
}

impl QuietLanes {
    /// Creates the state of a session that came up at `now`.
    #[must_use]
    pub fn new(now: Duration) -> Self {
        Self { check_at: next_check(now), frames: Vec::new() }
    }

    /// When [`QuietLanes::check`] is due.
    #[must_use]
    pub const fn deadline(&self) -> Duration {
        self.check_at
    }

    /// Takes the number of frames that each lane has had so far, and returns the indices of those that need a heartbeat.
    pub fn check(&mut self, now: Duration, frames: Vec<u32>) -> Vec<usize> {
        let before = std::mem::replace(&mut self.frames, frames);
        self.check_at = next_check(now);
        (0..before.len()).filter(|index| before.get(*index) == self.frames.get(*index)).collect()
    }
}

/// All sessions check at the same instants, so that a node wakes once for them.
fn next_check(now: Duration) -> Duration {
    let checks = now.as_millis() / CHECK_INTERVAL.as_millis() + 1;
    CHECK_INTERVAL.saturating_mul(u32::try_from(checks).unwrap_or(u32::MAX))
}
