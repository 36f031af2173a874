//! The time that the machine spends suspended. `Instant` stands still meanwhile, but leases on other nodes run out.

use std::collections::VecDeque;
use std::time::Duration;

use crate::proto::LEASE_TIME;

/// Shorter suspensions are taken for the error of measurement, until they add up. The margin of a lease covers them.
const SUSPENSION_MIN: Duration = Duration::from_millis(10);

/// How long the machine has been suspended since it booted. This does not depend on tokio's clock, which tests pause.
#[cfg(any(target_os = "linux", target_os = "android", target_os = "macos"))]
pub(crate) fn suspended() -> Duration {
    use nix::{libc, time::ClockId};

    // The two clocks run at the same rate, but only the first runs during a suspension.
    #[cfg(not(target_os = "macos"))]
    let clocks = [libc::CLOCK_BOOTTIME, libc::CLOCK_MONOTONIC];
    #[cfg(target_os = "macos")]
    let clocks = [libc::CLOCK_MONOTONIC_RAW, libc::CLOCK_UPTIME_RAW];

    // In this order, a delay between the two readings cannot look like a suspension.
    match clocks.map(|clock| ClockId::from_raw(clock).now()) {
        [Ok(all), Ok(awake)] => Duration::from(all).saturating_sub(awake.into()),
        _ => Duration::ZERO,
    }
}

/// Suspensions are not measured on this system.
#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "macos")))]
pub(crate) fn suspended() -> Duration {
    Duration::ZERO
}

/// The lease of a node's session, shortened by the suspensions since its renewal was sent. Times are those of the state
/// machine, whose clock stands still during a suspension.
#[derive(Debug)]
pub(crate) struct Lease {
    until: Duration,
    /// The latest value of [`suspended`].
    suspended: Duration,
    /// The suspensions that may be later than the renewal, oldest first.
    recent: VecDeque<Suspension>,
}

#[derive(Debug)]
struct Suspension {
    noticed_at: Duration,
    length: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Validity {
    Valid,
    Expired,
    /// It has run out during a suspension, which the state machine does not know.
    Overslept,
}

impl Default for Lease {
    fn default() -> Self {
        Self::new(suspended())
    }
}

impl Lease {
    const fn new(suspended: Duration) -> Self {
        Self { until: Duration::ZERO, suspended, recent: VecDeque::new() }
    }

    pub(crate) const fn until(&self) -> Duration {
        self.until
    }

    pub(crate) const fn set(&mut self, until: Duration) {
        self.until = until;
    }

    /// Takes a value of [`suspended`]. A suspension counts against all renewals that were sent before it was noticed.
    pub(crate) fn observe(&mut self, now: Duration, suspended: Duration) {
        while self.recent.pop_front_if(|it| it.noticed_at + LEASE_TIME < now).is_some() {}
        let length = suspended.saturating_sub(self.suspended);
        if length >= SUSPENSION_MIN {
            self.suspended = suspended;
            self.recent.push_back(Suspension { noticed_at: now, length });
        }
    }

    pub(crate) fn validity(&self, now: Duration) -> Validity {
        let sent_at = self.until.saturating_sub(LEASE_TIME);
        let since = self.recent.iter().filter(|it| it.noticed_at > sent_at);
        if self.until <= now {
            Validity::Expired
        } else if self.until <= now + since.map(|it| it.length).sum::<Duration>() {
            Validity::Overslept
        } else {
            Validity::Valid
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn secs(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    #[test]
    fn a_suspension_uses_up_the_lease() {
        let mut lease = Lease::new(Duration::ZERO);
        lease.set(secs(10) + LEASE_TIME);
        lease.observe(secs(11), secs(3));
        assert_eq!(lease.validity(secs(14)), Validity::Valid);
        assert_eq!(lease.validity(secs(15)), Validity::Overslept);
        assert_eq!(lease.validity(secs(18)), Validity::Expired);
    }

    /// Sequence: a renewal is sent, the machine is suspended for a minute, and the answer is read afterwards.
    #[test]
    fn only_a_renewal_that_was_sent_after_a_suspension_makes_up_for_it() {
        let mut lease = Lease::new(Duration::ZERO);
        lease.observe(secs(11), secs(60));
        lease.set(secs(10) + LEASE_TIME);
        assert_eq!(lease.validity(secs(11)), Validity::Overslept);
        lease.set(secs(11) + LEASE_TIME);
        assert_eq!(lease.validity(secs(12)), Validity::Valid);
    }

    #[test]
    fn the_lease_of_a_node_on_its_own_outlasts_any_suspension() {
        let mut lease = Lease::new(Duration::ZERO);
        lease.set(Duration::MAX);
        lease.observe(secs(1), secs(1_000_000));
        assert_eq!(lease.validity(secs(1)), Validity::Valid);
    }
}
