//! The models' rules for counting and delaying restarts.

use std::collections::BTreeMap;
use std::time::Duration;

use super::super::super::Backoff;
use super::log::{Attempt, Name, Outcome};
use super::setup::{Setup, Spec};
use crate::reason::ExitReason;

/// Whether the node of a start was lost before that start, and not during it.
pub(super) fn is_unsent(attempt: Attempt) -> bool {
    !attempt.is_multiple_of(3)
}

/// What one child's earlier failures mean for its next restart.
#[derive(Debug, Clone, Default)]
pub(super) struct Setbacks {
    pub(super) is_pending: bool,
    /// The number of consecutive delayed restarts.
    streak: u32,
}

impl Setbacks {
    pub(super) fn exited(&mut self, spec: &Spec, reason: &ExitReason, up: Duration) {
        self.is_pending = *reason == ExitReason::NoConnection;
        if up >= spec.backoff.map_or(Duration::from_secs(4), |backoff| backoff.reset_after) {
            self.streak = 0;
        }
    }

    pub(super) fn failed(&mut self, setup: &Setup, spec: &Spec, outcome: Outcome) {
        if outcome == Outcome::Lost {
            self.is_pending = true;
        } else if setup.has_explicit_intensity {
            self.is_pending = false;
        } else if spec.outlasts_failed_starts {
            self.is_pending = true;
        }
    }

    /// Whether the next restart does not count towards the intensity.
    pub(super) fn is_exempt(&self, setup: &Setup, spec: &Spec) -> bool {
        self.is_pending || (spec.backoff.is_some() && !setup.has_explicit_intensity)
    }

    /// Returns `None` if the child is restarted at once.
    pub(super) fn delay(&mut self, spec: &Spec) -> Option<Duration> {
        let (base, max) = match spec.backoff {
            Some(Backoff { base, max, .. }) => (base, max),
            None if self.is_pending => (Duration::from_millis(100), Duration::from_secs(2)),
            None => return None,
        };
        self.streak += 1;
        Some((1..self.streak).fold(base, |delay, _| (delay * 2).min(max)))
    }
}

/// Tracks the instances of children, and the restarts that count.
pub(super) struct Restarts<'a> {
    setup: &'a Setup,
    attempts: BTreeMap<Name, Attempt>,
    times: Vec<Duration>,
    pub(super) count: u64,
    /// Restarts of pending children.
    pub(super) pending: u64,
    /// Restarts of children that lost a cluster name.
    pub(super) standby: u64,
}

impl<'a> Restarts<'a> {
    pub(super) fn new(setup: &'a Setup) -> Self {
        Self {
            setup,
            attempts: BTreeMap::new(),
            times: Vec::new(),
            count: 0,
            pending: 0,
            standby: 0,
        }
    }

    /// Returns the number of a child's next instance.
    pub(super) fn next_instance(&mut self, name: Name) -> Attempt {
        let attempt = self.attempts.entry(name).or_default();
        *attempt += 1;
        *attempt
    }

    /// Counts a restart, unless it is exempt. Returns whether the intensity is exceeded.
    pub(super) fn is_too_often(&mut self, now: Duration, is_exempt: bool) -> bool {
        if is_exempt {
            self.pending += 1;
            return false;
        }
        self.times.retain(|at| now.saturating_sub(*at) <= self.setup.period);
        self.times.push(now);
        self.count += 1;
        self.times.len() > self.setup.restarts
    }
}
