//! Recognizes a node on which the children of one type keep failing, as they do on a full disk.
//!
//! Such a node always has room, so it would take all waiting children, and use up their attempts. A child counts only at its
//! first failure, so that one which fails everywhere is not held against a node. A child that succeeds there ends the streak.

use std::time::Duration;

/// From this length, the children that have failed on the node do not return to it.
const SUSPECT_LENGTH: u32 = 3;

/// From this length, the node gets no children for a while. If half of all children fail anyway, one in 256 causes a pause.
const PAUSE_LENGTH: u32 = 8;

const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// How long a streak lasts without a further failure. It outlasts a pause, after which new children try the node.
const MEMORY: Duration = Duration::from_secs(60);

/// The children that have failed on a node since the last one succeeded there.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Streak {
    length: u32,
    lasts_until: Duration,
    pause: Duration,
    paused_until: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Health {
    Good,
    Suspect,
    Paused,
}

impl Streak {
    /// Counts a failure. Returns whether a pause has begun.
    pub(crate) fn on_failure(&mut self, now: Duration, is_first_of_child: bool) -> bool {
        if self.is_over(now) {
            *self = Self::default();
        }
        self.length = self.length.saturating_add(u32::from(is_first_of_child));
        self.lasts_until = now + MEMORY;

        let pauses = self.length >= PAUSE_LENGTH && now >= self.paused_until;
        if pauses {
            self.pause = (self.pause * 4).clamp(PAUSE_MIN, PAUSE_MAX);
            self.paused_until = now + self.pause;
        }
        pauses
    }

    pub(crate) fn is_over(&self, now: Duration) -> bool {
        now >= self.lasts_until
    }

    pub(crate) fn health(&self, now: Duration) -> Health {
        if now < self.paused_until {
            Health::Paused
        } else if self.length >= SUSPECT_LENGTH && !self.is_over(now) {
            Health::Suspect
        } else {
            Health::Good
        }
    }

    /// When the health improves by itself.
    pub(crate) fn improves_at(&self, now: Duration) -> Duration {
        if now < self.paused_until { self.paused_until } else { self.lasts_until }
    }
}
