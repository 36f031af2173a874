//! Exponential backoff, for restarting a child or reconnecting to a peer.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::proto::backoff::backoff_delay;
use crate::proto::splitmix::splitmix64;

/// Exponential backoff with jitter: the delay before each restart of a child, or before each attempt to reach a peer
/// that is kept connected.
///
/// The delay starts at `base`, and doubles with each consecutive failure, up to `max`.
///
/// A delayed restart counts only towards an `intensity` that you have set, as soon as it is scheduled. Under `OneForAll`
/// and `RestForOne`, the other children are stopped immediately, and started after the delay. OTP's supervisors have no
/// equivalent.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Backoff {
    /// The delay before the first restart. It must be greater than zero.
    pub base: Duration,
    /// The longest delay. It must be at least `base`, and at most one day.
    pub max: Duration,
    /// The fraction of each delay that is random, from 0 to 1. With 0.2, a delay of 10 s becomes a delay between 8 and
    /// 10 s, so that children that failed together do not restart together.
    pub jitter: f64,
    /// How long a child must run before its delay is reset to `base`.
    pub reset_after: Duration,
}

/// The longest delay that can be configured. A failure that lasts more than a day needs an operator.
const DELAY_MAX: Duration = Duration::from_secs(24 * 60 * 60);

impl Backoff {
    /// Creates a backoff from `base` to `max`, with a jitter of 0.2. The delay is reset after a child has run for twice
    /// `max`.
    #[must_use]
    pub fn new(base: Duration, max: Duration) -> Self {
        Self { base, max, jitter: 0.2, reset_after: max.saturating_mul(2) }
    }

    /// Sets the fraction of each delay that is random, from 0 to 1.
    #[must_use]
    pub fn jitter(mut self, fraction: f64) -> Self {
        self.jitter = fraction;
        self
    }

    /// Sets how long a child must run before its delay is reset to `base`.
    #[must_use]
    pub fn reset_after(mut self, up: Duration) -> Self {
        self.reset_after = up;
        self
    }

    /// Whether all values are within their limits.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let bounds = self.base..=DELAY_MAX;
        !self.base.is_zero() && bounds.contains(&self.max) && (0.0..=1.0).contains(&self.jitter)
    }

    /// Returns the delay after `streak` consecutive restarts. `chance` is a random number from 0 to 1, which determines
    /// the jitter.
    #[must_use]
    pub fn delay(&self, streak: u32, chance: f64) -> Duration {
        backoff_delay(self.base, streak, self.max).mul_f64(1.0 - self.jitter * chance)
    }
}

/// A seeded random number generator (splitmix64) for jitter.
#[derive(Debug)]
pub(super) struct JitterRng(u64);

impl JitterRng {
    pub(super) fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a random number from 0 to 1.
    pub(super) fn next_fraction(&mut self) -> f64 {
        f64::from(u32::try_from(splitmix64(&mut self.0) >> 32).unwrap_or(u32::MAX))
            / f64::from(u32::MAX)
    }
}
