//! Counts the consecutive crashes of a child with a backoff, to decide whether the child keeps failing.
//!
//! A backoff replaces the default restart limit, so such a child is reported instead of shutting its supervisor down.

use std::time::Duration;

use super::children::{Child, ChildStatus};
use super::rules::Intensity;
use crate::reason::ExitReason;

/// The number of crashes in a row from which a child keeps failing. One restart of a server can cause two.
const REPEATED_CRASHES_MIN: u32 = 3;

impl Child {
    /// Counts the exit of a running child that has a backoff.
    pub(super) fn count_crash(&mut self, now: Duration, reason: &ExitReason) {
        let ChildStatus::Running { since, .. } = &self.status else { return };
        let Some(backoff) = &self.rules.backoff else { return };

        // `reset_after` can be very short. By that measure alone, a child could crash every second and never be reported.
        let healthy_after = backoff.reset_after.max(Intensity::default().period);
        self.crash_count = if *reason == ExitReason::Normal {
            0
        } else if now.saturating_sub(*since) >= healthy_after {
            1
        } else {
            self.crash_count.saturating_add(1)
        };
    }

    pub(crate) fn keeps_failing(&self) -> bool {
        self.crash_count >= REPEATED_CRASHES_MIN
    }

    /// Whether a singleton should move to another node after its latest crash. A standby starts at once, so a move after every crash would
    /// defeat the backoff.
    pub(crate) fn is_due_to_fail_over(&self) -> bool {
        self.keeps_failing() && self.crash_count.is_multiple_of(REPEATED_CRASHES_MIN)
    }
}
