//! The clock by which a router's casts expire. It runs only while the address has neither an instance nor a supervisor,
//! so a cast does not age while it waits for a busy or restarting actor, and keeps its age when an instance returns it.

use std::time::Duration;

use tokio::time::Instant;

use crate::locator::CAST_WAIT_MAX;
use crate::remote::returns::Stamp;

#[derive(Debug, Default)]
pub(super) struct WaitClock {
    /// The sum of the waits that have ended.
    earlier: Duration,
    running_since: Option<Instant>,
    /// The reading after the latest removal of the supervised child.
    removed_at: Stamp,
    /// The reading at which another node last confirmed that it supervises a member of the process group.
    renewed_at: Stamp,
}

impl WaitClock {
    pub(super) fn start(&mut self) {
        self.running_since.get_or_insert_with(Instant::now);
    }

    pub(super) fn stop(&mut self) {
        self.earlier = self.total();
        self.running_since = None;
    }

    pub(super) fn now(&self) -> Stamp {
        Stamp(u64::try_from(self.total().as_millis()).unwrap_or(u64::MAX))
    }

    /// Uses up the time of all casts that were accepted so far, including those that another node has yet to return.
    pub(super) fn note_removal(&mut self) {
        self.earlier += CAST_WAIT_MAX;
        self.removed_at = self.now();
    }

    /// Gives all casts that were accepted so far their full time again.
    pub(super) fn renew(&mut self) {
        self.renewed_at = self.now();
    }

    pub(super) fn was_removed_since(&self, stamp: Stamp) -> bool {
        stamp < self.removed_at
    }

    /// How much longer a cast that was accepted at `stamp` may wait.
    pub(super) fn time_left(&self, stamp: Stamp) -> Duration {
        let since = Duration::from_millis(stamp.max(self.renewed_at).0);
        let waited = self.total().saturating_sub(since);
        CAST_WAIT_MAX.saturating_sub(waited)
    }

    fn total(&self) -> Duration {
        self.earlier + self.running_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}
