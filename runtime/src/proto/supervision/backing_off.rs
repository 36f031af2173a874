//! What a supervisor does instead of giving up, if its exit would end the process: it delays its restarts.
//!
//! It begins to back off at the restart that exceeds the default intensity, and ends a whole period of the intensity after the
//! last delayed restart. A child that keeps crashing therefore keeps the supervisor in that state, even while the child runs.
//! Failures at a rate that the intensity allows do not.

use std::time::Duration;

use super::State;
use super::children::ChildKey;
use super::restart::RefusedRestart;
use super::rules::Intensity;

impl State {
    /// Until when the supervisor backs off, unless another child fails.
    pub(crate) fn backing_off_until(&self) -> Duration {
        self.backing_off_until
    }

    /// Returns the latest restart that was delayed in this way, once.
    pub(crate) fn take_slowed_restart(&mut self) -> Option<Box<RefusedRestart>> {
        self.slowed_restart.take()
    }

    /// Whether a failure follows the last delayed restart more closely than the intensity allows on average. The count of recent
    /// restarts cannot tell, because the delays themselves keep it low.
    pub(super) fn is_still_failing(&self, now: Duration) -> bool {
        if self.backing_off_until.is_zero() {
            return false;
        }

        let Intensity { restarts, period } = self.rules.intensity;
        let restarted_at = self.backing_off_until.saturating_sub(period);
        now < restarted_at + period / u32::try_from(restarts).unwrap_or(u32::MAX).max(1)
    }

    pub(super) fn may_back_off(&self) -> bool {
        self.rules.backs_off && !self.rules.has_explicit_intensity
    }

    /// Returns the delay of a restart that counts towards the intensity, and advances the child's backoff.
    pub(super) fn back_off(&mut self, now: Duration, key: ChildKey) -> Duration {
        let Some(child) = self.children.get_mut(key) else { return Duration::ZERO };
        let delay = self.default_backoff.delay(child.backoff_step, self.rng.next_fraction());
        child.backoff_step = child.backoff_step.saturating_add(1);

        let until = now.saturating_add(delay).saturating_add(self.rules.intensity.period);
        self.backing_off_until = self.backing_off_until.max(until);
        self.slowed_restart = Some(Box::new(RefusedRestart { key, status: child.status.clone() }));
        delay
    }
}
