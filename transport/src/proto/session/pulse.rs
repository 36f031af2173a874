//! Negotiates the heartbeat interval and the silent period of a session, which can change while the session is up.
//!
//! The session uses the longer of the times that its two ends ask for. An end that wants different times tells the
//! peer, which answers. Until the answer arrives, the end uses the shorter of the old and new heartbeat intervals, and
//! the longer of the old and new silent periods. So neither end declares the other dead just because one of them
//! learned of the change first.

use std::time::Duration;

use crate::wire::{NewPulse, Pulse};

/// The heartbeat settings of one session, as one end sees them.
#[derive(Debug)]
pub(super) struct Heartbeats {
    mine: Pulse,
    theirs: Pulse,
    heartbeat: Duration,
    silent: Duration,
    /// The number of this end's requests that the peer has not answered.
    unanswered: u32,
}

impl Heartbeats {
    pub(super) fn new(mine: Pulse, theirs: Pulse) -> Self {
        let (heartbeat, silent) = longer(mine, theirs);
        Self { mine, theirs, heartbeat, silent, unanswered: 0 }
    }

    /// How long this end may be silent before it sends a heartbeat.
    pub(super) fn heartbeat(&self) -> Duration {
        self.heartbeat
    }

    /// How long the peer may be silent before it counts as dead.
    pub(super) fn silent(&self) -> Duration {
        self.silent
    }

    /// Changes the times that this end asks for. Returns what to send.
    pub(super) fn request(&mut self, mine: Pulse) -> NewPulse {
        self.mine = mine;
        self.unanswered += 1;
        self.recompute();
        NewPulse { pulse: mine, is_answer: false }
    }

    /// Handles new times of the peer, or its answer. Returns what to send, if anything.
    pub(super) fn on_peer_settings(&mut self, new: NewPulse) -> Option<NewPulse> {
        self.theirs = new.pulse;
        if new.is_answer {
            self.unanswered = self.unanswered.saturating_sub(1);
        }
        self.recompute();
        (!new.is_answer).then_some(NewPulse { pulse: self.mine, is_answer: true })
    }

    fn recompute(&mut self) {
        let (heartbeat, silent) = longer(self.mine, self.theirs);
        if self.unanswered == 0 {
            self.heartbeat = heartbeat;
            self.silent = silent;
        } else {
            self.heartbeat = self.heartbeat.min(heartbeat);
            self.silent = self.silent.max(silent);
        }
    }
}

/// Returns the longer heartbeat interval and the longer silent period. The silent period is at least two intervals
/// long, because a heartbeat may be late.
fn longer(one: Pulse, other: Pulse) -> (Duration, Duration) {
    let longer = |one: u32, other: u32| Duration::from_millis(u64::from(one.max(other)));
    let heartbeat = longer(one.heartbeat_ms, other.heartbeat_ms);
    (heartbeat, longer(one.silent_ms, other.silent_ms).max(2 * heartbeat))
}
