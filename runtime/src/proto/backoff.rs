//! Exponential backoff, for the retries of the runtime and of its services.

use std::time::Duration;

/// Returns `initial` after it has been doubled `doublings` times, but at most `max`. From 32 doublings on, it returns
/// `max`.
///
/// [`RetryPolicy`](crate::proto::retry::RetryPolicy) names the usual bounds, and [`Backoff`](crate::Backoff) adds jitter.
#[must_use]
pub(crate) fn backoff_delay(initial: Duration, doublings: u32, max: Duration) -> Duration {
    1_u32.checked_shl(doublings).map_or(max, |factor| initial.saturating_mul(factor).min(max))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_its_limit_and_never_overflows() {
        let delay = |doublings| {
            backoff_delay(Duration::from_secs(1), doublings, Duration::from_secs(5)).as_secs()
        };
        assert_eq!([0, 1, 2, 3, 31, 32, u32::MAX].map(delay), [1, 2, 4, 5, 5, 5, 5]);
        assert_eq!(backoff_delay(Duration::MAX, 1, Duration::MAX), Duration::MAX);
    }
}
