//! The clock by which a router's casts expire. It runs only while the router has no instance, so a cast does not age
//! while it waits for a busy actor, and keeps its age when an instance returns it.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct WaitClock {
    /// The sum of the waits that have ended.
    earlier: Duration,
    running_since: Option<Instant>,
}

/// A reading of a [`WaitClock`], in milliseconds. It is sent in headers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Stamp(u64);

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

    pub(super) fn elapsed_since(&self, stamp: Stamp) -> Duration {
        self.total().saturating_sub(Duration::from_millis(stamp.0))
    }

    fn total(&self) -> Duration {
        self.earlier + self.running_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}
