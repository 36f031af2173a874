//! The pauses between retries and between polls, for the runtime and all crates above it.
//!
//! Code that repeats an attempt chooses a [`RetryPolicy`] or a fixed pause by what it waits for. It has bounds of its own
//! only if its protocol or its documentation fixes them. When to give up is the caller's decision.

use std::time::Duration;

use super::backoff::backoff_delay;
use super::supervision::Backoff;

/// How often to poll local state that is about to change, such as a mailbox during a drain. Waking the waiter instead would
/// add work to every message.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How often to check a condition that nothing reports and that may take long, such as room in a subscriber's mailbox.
pub const RECHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The pause after a socket has failed to accept or receive, for example because the process is out of file descriptors.
pub const SOCKET_ERROR_PAUSE: Duration = Duration::from_millis(50);

/// The pause before a background task tries a disk or a store again that has failed or is full.
pub const STORAGE_ERROR_PAUSE: Duration = Duration::from_secs(1);

/// How long a host refuses to start an instance after a failed start, or after an exit that could repeat at once. Senders
/// pause for the same time. A broken key therefore costs one `init` per second.
pub const START_PAUSE: Duration = Duration::from_secs(1);

/// The shortest time between two warnings or events about one problem, so that a burst cannot crowd out all others.
pub(crate) const WARNING_PAUSE: Duration = Duration::from_secs(10);

/// Exponential backoff without jitter: the pause doubles with each retry, from `first` up to `max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryPolicy {
    /// The pause before the first retry.
    pub first: Duration,
    /// The longest pause.
    pub max: Duration,
}

/// The successive pauses of one operation under a [`RetryPolicy`].
#[derive(Debug)]
pub struct Pauses {
    policy: RetryPolicy,
    count: u32,
}

impl RetryPolicy {
    /// For a condition that a test or a script waits for. `starlings::until` documents the maximum.
    pub const CONDITION: Self = Self::new(Duration::from_micros(100), Duration::from_millis(10));

    /// For an actor or a store that is briefly unavailable, as during a conflict, a restart or a failover. Callers are
    /// waiting, so the maximum is a small part of their timeout.
    pub const TRANSIENT: Self = Self::new(Duration::from_millis(2), Duration::from_millis(200));

    /// For connecting to a peer within the cluster. Most refusals of a dial are caused by a simultaneous dial, whose
    /// handshake takes about as long as the first pause.
    pub const CONNECT: Self = Self::new(Duration::from_millis(5), Duration::from_millis(250));

    /// For registering with a server that may stay away for long, such as the port mapper or a gateway.
    pub const REGISTER: Self = Self::new(Self::CONNECT.first, Duration::from_secs(1));

    /// For a receiver that keeps failing or falling behind. At the maximum, one that never recovers costs little.
    /// A stored message whose retry is further away than the maximum counts as due, so all releases must agree on it.
    pub const REDELIVER: Self = Self::new(Duration::from_millis(100), Duration::from_secs(60));

    /// For work that no caller waits for, such as resending a batch or probing an address. The first pause exceeds a round
    /// trip, and the maximum bounds how long a recovery goes unnoticed.
    pub const BACKGROUND: Self = Self::new(Duration::from_secs(1), Duration::from_secs(30));

    /// For comparing state with a peer in case a message was lost. The maximum sets the traffic of an idle cluster.
    pub const ANTI_ENTROPY: Self = Self::new(Duration::from_secs(1), Duration::from_secs(60));

    /// Creates a policy for a protocol that has bounds of its own.
    #[must_use]
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max }
    }

    /// Returns the pause that follows this many earlier pauses.
    #[must_use]
    pub fn pause(self, earlier_count: u32) -> Duration {
        backoff_delay(self.first, earlier_count, self.max)
    }

    /// Returns the pause that follows `previous`, which is zero if there was none.
    #[must_use]
    pub fn pause_after(self, previous: Duration) -> Duration {
        backoff_delay(previous, 1, self.max).max(self.first)
    }

    /// Begins the pauses of one operation.
    #[must_use]
    pub fn pauses(self) -> Pauses {
        Pauses { policy: self, count: 0 }
    }

    /// Returns a supervisor's backoff with the same bounds, and the default jitter.
    #[must_use]
    pub fn backoff(self) -> Backoff {
        Backoff::new(self.first, self.max)
    }
}

impl Pauses {
    /// Returns the pause before the next attempt, and doubles the following one.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.policy.pause(self.count);
        self.count = self.count.saturating_add(1);
        pause
    }

    /// Like [`next_pause`](Self::next_pause), but `random` shortens the pause by up to a half, so that senders that failed
    /// together do not retry in step.
    pub fn next_pause_with_jitter(&mut self, random: u64) -> Duration {
        const STEPS: u32 = 256;

        let pause = self.next_pause();
        let step = (random % u64::from(STEPS)) as u32;
        pause - pause / 2 * step / STEPS
    }

    /// Whether the operation has paused at least once.
    #[must_use]
    pub fn has_paused(&self) -> bool {
        self.count > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_maximum_however_they_are_counted() {
        let policy = RetryPolicy::BACKGROUND;
        let mut pauses = policy.pauses();
        let mut previous = Duration::ZERO;

        for (count, expected) in (0..).zip([1, 2, 4, 8, 16, 30, 30].map(Duration::from_secs)) {
            assert_eq!(pauses.has_paused(), count > 0);
            assert_eq!(pauses.next_pause(), expected);
            assert_eq!(policy.pause(count), expected);
            assert_eq!(policy.pause_after(previous), expected);
            previous = expected;
        }
    }

    #[test]
    fn an_endless_outage_stays_at_the_maximum() {
        let policy = RetryPolicy::TRANSIENT;
        let mut pauses = Pauses { policy, count: u32::MAX };

        assert_eq!([pauses.next_pause(), pauses.next_pause()], [policy.max; 2]);
    }

    #[test]
    fn jitter_shortens_a_pause_by_less_than_a_half() {
        for (random, millis) in [(0, 1000), (128, 750), (u64::MAX, 501)] {
            let pause = RetryPolicy::BACKGROUND.pauses().next_pause_with_jitter(random);
            assert_eq!(pause.as_millis(), millis);
        }
    }
}
