//! Decides which changes of the leader are logged: a new leader, or the reason why there has been none for long.

use std::time::Duration;

use starlings_runtime::NodeId;

use super::{Cause, Event};

/// How long a node has had no leader before that is logged. 10 s: longer than an election after a silent leader.
const LEADERLESS_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct LeaderChanges {
    /// When a leader was last known, or the node began.
    led_at: Duration,
    told: Option<Result<NodeId, Cause>>,
}

impl LeaderChanges {
    pub(super) const fn new(now: Duration) -> Self {
        Self { led_at: now, told: None }
    }

    /// Takes the leader, or why there is none. Gives an event if that is new.
    pub(super) fn note(&mut self, now: Duration, leader: Result<NodeId, Cause>) -> Option<Event> {
        self.led_at = if leader.is_ok() { now } else { self.led_at };
        if self.told.as_ref() == Some(&leader)
            || (leader.is_err() && now < self.led_at + LEADERLESS_MAX)
        {
            return None;
        }
        Some(Event::Leader(self.told.insert(leader).clone()))
    }
}
