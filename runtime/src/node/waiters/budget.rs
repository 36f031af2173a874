//! Limits the time that the waiters of a node spend on checking their conditions.
//!
//! Without a limit, a busy node would check every condition after every change. All waiters share one budget, so that
//! many cheap conditions are limited like one expensive condition. Checks take no time on a paused clock, so each
//! has a fixed cost there, and simulations stay deterministic.

use std::time::Duration;

use tokio::time::Instant;

/// A check is paid off after this many times its duration, so checks take a sixteenth of one thread.
const COST_FACTOR: u32 = 16;

/// The duration of a check is rounded up to a multiple of this, which covers waking the waiter's task.
const COST_UNIT: Duration = Duration::from_micros(10);

/// The cost of a check that takes no time. On a paused clock, it allows for 1,000 checks in a row and 200 more in each
/// millisecond, so that ordinary waits are exact in virtual time.
const COST_MIN: Duration = Duration::from_micros(5);

/// The debt up to which checks are not delayed. It allows for about 30 cheap checks in a row.
const DEBT_ALLOWED: Duration = Duration::from_millis(5);

/// The longest delay of a check, and therefore the most by which a wait ends late.
const PAUSE_MAX: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Budget {
    /// When all checks so far are paid off.
    paid_at: Instant,
}

impl Budget {
    pub(super) const fn new(now: Instant) -> Self {
        Self { paid_at: now }
    }

    /// Records a check that ran from `began` until `now`.
    pub(super) fn charge(&mut self, began: Instant, now: Instant) {
        let units = (now - began).as_nanos().div_ceil(COST_UNIT.as_nanos());
        let cost = (COST_UNIT * COST_FACTOR).saturating_mul(units.try_into().unwrap_or(u32::MAX));
        self.paid_at = now + (self.debt(now) + cost.max(COST_MIN)).min(DEBT_ALLOWED + PAUSE_MAX);
    }

    /// How long the next check must wait.
    pub(super) fn pause(&self, now: Instant) -> Duration {
        self.debt(now).saturating_sub(DEBT_ALLOWED).min(PAUSE_MAX)
    }

    fn debt(&self, now: Instant) -> Duration {
        self.paid_at.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pause_after(checks: u32, each: Duration) -> Duration {
        let began = Instant::now();
        let mut budget = Budget::new(began);
        for _ in 0..checks {
            budget.charge(began, began + each);
        }
        budget.pause(began + each)
    }

    #[test]
    fn only_expensive_or_many_checks_delay_the_next_one() {
        let cheap = Duration::from_nanos(100);
        assert_eq!(pause_after(30, cheap), Duration::ZERO);
        assert_eq!(pause_after(1000, Duration::ZERO), Duration::ZERO);
        assert_eq!(pause_after(10_000, Duration::ZERO), PAUSE_MAX);
        assert_eq!(pause_after(1, Duration::from_millis(1)), Duration::from_millis(11));
        assert_eq!(pause_after(10_000, cheap), PAUSE_MAX);
        assert_eq!(pause_after(1, Duration::from_secs(60)), PAUSE_MAX);
    }
}
