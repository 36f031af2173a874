//! The clock that the pure state machines are driven by.

use std::time::Duration;

use tokio::time::Instant;

/// Measures instants as the time since the node started, and up to a second more.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock(Instant);

impl Clock {
    /// Counts from now.
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    /// Counts from the last whole second of the machine, so that the heartbeats of all nodes fall together, and a node
    /// wakes once for many.
    pub(crate) fn aligned(wall_clock: Duration) -> Self {
        let within_second = Duration::from_nanos(wall_clock.subsec_nanos().into());
        let now = Instant::now();
        Self(now.checked_sub(within_second).unwrap_or(now))
    }

    pub(crate) fn now(self) -> Duration {
        self.0.elapsed()
    }

    /// Sleeps until `then`; for ever if it is `None`.
    pub(crate) async fn sleep_until(self, then: Option<Duration>) {
        match then.and_then(|then| self.0.checked_add(then)) {
            Some(then) => tokio::time::sleep_until(then).await,
            None => std::future::pending().await,
        }
    }
}
