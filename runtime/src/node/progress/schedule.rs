//! The driver of a node's [`Schedule`], through which every step of a shutdown learns how much time it has.

use std::time::Duration;

use tokio::time::Instant;

use crate::node::Node;
use crate::node::timers::saturating_add;
use crate::proto::stop::{DRAIN_DEFAULT, Input, Schedule};

/// How long actors without a supervisor may take to stop, when the node shuts down or their parent exits.
pub(crate) const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// One of the limits of a schedule.
pub(crate) type Limit = fn(&Schedule) -> Option<Duration>;

impl Node {
    /// Sets the deadline of a shutdown that may begin later, so that the work before it shares its time. Only
    /// [`Node::shutdown_within`] enforces a deadline.
    pub(crate) fn limit_shutdown(&self, time: Duration) {
        self.change_schedule(Input::Limited(time));
    }

    /// Returns the time until the shutdown kills the remaining actors, if it has a deadline.
    #[must_use]
    pub(crate) fn time_to_kill(&self) -> Option<Duration> {
        self.time_until(Schedule::deadline)
    }

    /// Returns the time until the reserve of the shutdown begins. Without a deadline, this is `Duration::MAX`.
    #[must_use]
    pub(crate) fn work_time_left(&self) -> Duration {
        self.time_until(Schedule::reserve).unwrap_or(Duration::MAX)
    }

    /// Returns how much of the `wanted` time a step may take that must also work within the reserve: at most half of the time
    /// that is left.
    #[must_use]
    pub(crate) fn grace_period(&self, wanted: Duration) -> Duration {
        self.time_to_kill().map_or(wanted, |left| wanted.min(left / 2))
    }

    /// Returns the time that was given to `drain_within`, or else the default for a shutdown without a deadline.
    #[must_use]
    pub(crate) fn drain_time(&self) -> Duration {
        self.0.drain_time.unwrap_or(DRAIN_DEFAULT)
    }

    pub(crate) fn configured_drain_time(&self) -> Option<Duration> {
        self.0.drain_time
    }

    pub(crate) fn drain_time_left(&self) -> Duration {
        self.time_until(Schedule::end_of_work).unwrap_or_default()
    }

    pub(crate) fn change_schedule(&self, input: Input) {
        let progress = &self.0.progress;
        progress.schedule.lock().handle(progress.origin.get_or_init(Instant::now).elapsed(), input);
        self.state_waiters().wake();
    }

    pub(crate) fn instant_of(&self, limit: Limit) -> Option<Instant> {
        let progress = &self.0.progress;
        Some(saturating_add(*progress.origin.get()?, limit(&progress.schedule.lock())?))
    }

    /// Completes at a limit, even if that moves, or is set only later.
    pub(crate) async fn until_limit(&self, limit: Limit) {
        self.state_waiters().until_due(|| self.instant_of(limit)).await;
    }

    fn time_until(&self, limit: Limit) -> Option<Duration> {
        Some(self.instant_of(limit)?.saturating_duration_since(Instant::now()))
    }
}
