//! Decides which changes of the leader are logged: a new leader, or the reason why there has been none for long.

use std::time::Duration;

use starlings_runtime::NodeId;

use super::{Event, NoQuorumCause};

/// How long a node has had no leader before that is logged. 10 s: longer than an election after a silent leader.
const LEADERLESS_MAX: Duration = Duration::from_secs(10);

/// How long a cause must last before it is logged. 2 s: while a group forms, it passes through causes whose advice would do harm.
const CAUSE_AGE_MIN: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct LeaderChanges {
    /// When a leader was last known, or the node began.
    led_at: Duration,
    noted_at: Duration,
    latest: Option<Result<NodeId, NoQuorumCause>>,
    changed_at: Duration,
    told: Option<Result<NodeId, NoQuorumCause>>,
}

impl LeaderChanges {
    pub(super) const fn new(now: Duration) -> Self {
        Self { led_at: now, noted_at: now, latest: None, changed_at: now, told: None }
    }

    /// Whether the node has had no leader for longer than a start or an election takes.
    pub(super) fn is_leaderless_for_long(&self) -> bool {
        self.led_at + LEADERLESS_MAX <= self.noted_at
    }

    /// Records the leader, or why there is none. Returns an event if that has changed.
    pub(super) fn note(
        &mut self,
        now: Duration,
        leader: Result<NodeId, NoQuorumCause>,
    ) -> Option<Event> {
        self.noted_at = now;
        self.led_at = if leader.is_ok() { now } else { self.led_at };
        if self.latest.as_ref() != Some(&leader) {
            self.latest = Some(leader.clone());
            self.changed_at = now;
        }
        let is_lasting = self.is_leaderless_for_long() && self.changed_at + CAUSE_AGE_MIN <= now;
        if self.told.as_ref() == Some(&leader) || (leader.is_err() && !is_lasting) {
            return None;
        }
        Some(Event::Leader(self.told.insert(leader).clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_logged_only_after_it_has_lasted() {
        let mut changes = LeaderChanges::new(Duration::ZERO);
        let mut is_logged =
            |second, cause| changes.note(Duration::from_secs(second), Err(cause)).is_some();
        assert!(!is_logged(0, NoQuorumCause::Electing));
        assert!(is_logged(10, NoQuorumCause::Electing));
        assert!(!is_logged(12, NoQuorumCause::MajorityLost));
        assert!(!is_logged(13, NoQuorumCause::NoCopy));
        assert!(is_logged(15, NoQuorumCause::NoCopy));
    }
}
