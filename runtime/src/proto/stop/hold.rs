//! Decides when a stop holds back the timers of its actors.
//!
//! What a timer sends through a task or a topic looks like work. So while work is being passed on, timers are held back, and
//! their messages die out. A hold is limited, because the work may be waiting for a timer. Each is longer than all before it
//! together, so one of them outlasts whatever the timers have begun. Only a node's holds stop growing, because they also delay
//! the timers of actors that have nothing to do with the work.

use std::time::Duration;

/// The shortest hold, and how long timers run between two holds.
const HOLD_MIN: Duration = Duration::from_millis(500);

/// The longest hold of all timers of a node. Leases and heartbeats usually have a few seconds to spare.
pub(crate) const NODE_HOLD_MAX: Duration = Duration::from_secs(1);

/// The latest hold. Its times count from the start of the first one.
#[derive(Debug, Default)]
pub(crate) struct TimerHold {
    until: Option<Duration>,
}

impl TimerHold {
    pub(crate) fn on_passed_on(&mut self, now: Duration, hold_max: Duration) {
        if self.until.is_none_or(|until| now >= until + HOLD_MIN) {
            self.until = Some(now + HOLD_MIN.max(2 * now).min(hold_max));
        }
    }

    pub(crate) fn is_active(&self, now: Duration) -> bool {
        self.until.is_some_and(|until| now < until)
    }
}
