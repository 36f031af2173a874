//! The retries of one operation on a store, be it the tables or a database. All steps of the operation share one deadline.

use std::time::Duration;

use starlings_runtime::internal::services::{Pauses, RetryPolicy, outlasts};
use tokio::time::{Instant, sleep};

use crate::proto::{SILENCE_MAX, WAIT_MAX};

/// How long an operation waits for slow voters or an unknown outcome. 15 s outlasts the election after a leader has fallen
/// silent. Without a limit, an actor on a minority node would block in its handler, and answer no read until the partition heals.
pub(crate) const OUTAGE_MAX: Duration = Duration::from_secs(15);
const _: () = assert!(outlasts(OUTAGE_MAX, SILENCE_MAX));

/// Why an attempt has neither succeeded nor been refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Setback {
    /// The store cannot be reached, and nothing has changed.
    Unavailable,
    /// The store is electing a leader or is overloaded, and nothing has changed.
    Slow,
    /// A write may have been applied.
    InDoubt,
}

#[derive(Debug)]
pub(crate) struct Retries {
    began: Instant,
    pauses: Pauses,
}

impl Retries {
    pub(crate) fn begin() -> Self {
        Self { began: Instant::now(), pauses: RetryPolicy::TRANSIENT.pauses() }
    }

    /// Waits until the next attempt is due, or returns `false` if the operation must fail. One attempt can take all of the time on
    /// a connection that hangs, so there is always a second one.
    pub(crate) async fn allow_another(&mut self, setback: Setback) -> bool {
        let time_max = if setback == Setback::Unavailable { WAIT_MAX } else { OUTAGE_MAX };
        if self.pauses.has_paused() && self.began.elapsed() >= time_max {
            return false;
        }
        sleep(self.pauses.next_pause()).await;
        true
    }
}
