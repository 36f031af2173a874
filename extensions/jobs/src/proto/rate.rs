//! A rate limit, as a token bucket that is stored as one number: the time at which the bucket is full again.

use std::time::Duration;

/// At most `count` jobs start in a burst, and `count` more in each `period`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Rate {
    pub(crate) count: u32,
    pub(crate) period: Duration,
}

/// When the bucket is full, in nanoseconds since 1970. It is stored.
pub(crate) type FullAt = u128;

impl Rate {
    fn interval(self) -> u128 {
        self.period.as_nanos().div_ceil(self.count.max(1).into()).max(1)
    }

    fn refill_time(self) -> u128 {
        self.interval() * u128::from(self.count)
    }

    /// Limits the time to what is possible now. After the clock has gone back, the bucket is therefore merely empty.
    pub(crate) fn clamp(self, full_at: FullAt, now: Duration) -> FullAt {
        full_at.clamp(now.as_nanos(), now.as_nanos() + self.refill_time())
    }

    /// How many jobs may start now.
    pub(crate) fn available(self, full_at: FullAt, now: Duration) -> usize {
        let credit = now.as_nanos() + self.refill_time() - self.clamp(full_at, now);
        usize::try_from(credit / self.interval()).unwrap_or(usize::MAX)
    }

    pub(crate) fn take(self, full_at: FullAt, now: Duration, count: usize) -> FullAt {
        self.clamp(full_at, now) + self.interval() * count as u128
    }

    /// The time until one more job may start.
    pub(crate) fn wait(self, full_at: FullAt, now: Duration) -> Duration {
        let ready_at = self.take(full_at, now, 1).saturating_sub(self.refill_time());
        Duration::from_nanos(ready_at.saturating_sub(now.as_nanos()).try_into().unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: Rate = Rate { count: 10, period: Duration::from_secs(5) };
    const NOW: Duration = Duration::from_secs(1_000_000);
    const DAY: Duration = Duration::from_secs(86_400);

    #[test]
    fn a_burst_is_followed_by_one_job_in_each_interval() {
        assert_eq!(RATE.available(0, NOW), 10);
        let empty = RATE.take(0, NOW, 10);
        assert_eq!(RATE.wait(empty, NOW), Duration::from_millis(500));
        let available = |ms| RATE.available(empty, NOW + Duration::from_millis(ms));
        assert_eq!([0, 499, 500, 1700, 60_000].map(available), [0, 0, 1, 3, 10]);
    }

    #[test]
    fn a_jump_of_the_clock_gives_or_costs_one_burst_at_most() {
        let empty = RATE.take(0, NOW, 10);
        assert_eq!(RATE.available(empty, NOW + DAY), 10);
        let earlier = NOW.saturating_sub(DAY);
        assert_eq!(RATE.available(RATE.clamp(empty, earlier), earlier + RATE.period), 10);
    }
}
