//! The clock that the pure state machines are driven by.

use std::time::Duration;

use tokio::time::Instant;

/// Measures instants as the time since the node started, plus an offset of up to a second (see `aligned`).
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock {
    start: Instant,
    read: fn() -> Instant,
}

impl Clock {
    /// Counts from now, by the clock of the tokio runtime that reads it.
    pub(crate) fn start() -> Self {
        Self { start: Instant::now(), read: Instant::now }
    }

    /// Counts from now, in real time. The program's threads then read the same time as the transport's own, even if the
    /// program has paused its clock. Sleep only on the transport's own threads.
    #[expect(clippy::disallowed_methods, reason = "tokio's clock differs between runtimes")]
    pub(crate) fn start_real() -> Self {
        let read = || Instant::from_std(std::time::Instant::now());
        Self { start: read(), read }
    }

    /// Counts from the last whole second of the wall clock instead, so that the heartbeats of all nodes coincide, and a
    /// node wakes once for many of them.
    pub(crate) fn aligned(self, wall_clock: Duration) -> Self {
        let within_second = Duration::from_nanos(wall_clock.subsec_nanos().into());
        Self { start: self.start.checked_sub(within_second).unwrap_or(self.start), ..self }
    }

    pub(crate) fn now(self) -> Duration {
        (self.read)().saturating_duration_since(self.start)
    }

    /// Sleeps until `then`; for ever if it is `None`.
    pub(crate) async fn sleep_until(self, then: Option<Duration>) {
        match then.and_then(|then| self.start.checked_add(then)) {
            Some(then) => tokio::time::sleep_until(then).await,
            None => std::future::pending().await,
        }
    }
}
