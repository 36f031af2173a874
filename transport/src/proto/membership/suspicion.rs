//! One suspected member: its accusers, and how much time it has to refute them.

use std::time::Duration;

use starlings_runtime::NodeId;

use super::config::Config;

/// The maximum number of accusers that are stored and forwarded for one suspicion. Three reduce the timeout to its
/// minimum, and one more allows for loss.
pub const ACCUSERS_MAX: usize = 4;

/// The number of additional accusers that reduce the suspicion timeout to its minimum, as in memberlist.
const CONFIRMATIONS_MAX: usize = 2;

/// How many times a member pings the suspected member before its verdict, once per probe timeout. Two allow for one
/// lost ping.
const FINAL_PINGS: u32 = 2;

#[derive(Debug)]
pub(super) struct Suspicion {
    since: Duration,
    until: Duration,
    final_pings: u32,
    pub(super) accusers: Vec<NodeId>,
}

impl Suspicion {
    pub(super) fn new(now: Duration, accuser: NodeId, members: usize, config: &Config) -> Self {
        let final_pings = if config.parts.last_call { FINAL_PINGS } else { 0 };
        let mut suspicion = Self { since: now, until: now, final_pings, accusers: vec![accuser] };
        suspicion.until = suspicion.end(members, config);
        suspicion
    }

    /// Adds an accuser. Returns `false` if it is known already, or there are enough.
    pub(super) fn accuse(
        &mut self,
        now: Duration,
        accuser: NodeId,
        members: usize,
        config: &Config,
    ) -> bool {
        if self.accusers.len() >= ACCUSERS_MAX || self.accusers.contains(&accuser) {
            return false;
        }
        self.accusers.push(accuser);
        let mut until = self.end(members, config);
        if self.accusers.len() == config.accusers_min(members) {
            // A verdict only becomes possible now. However old the first accusation is, give the member time to refute.
            until = until.max(now + config.suspicion(members).0);
        }
        self.until = self.until.min(until);
        true
    }

    /// When the suspicion is over, or the suspected member is to be pinged.
    pub(super) fn deadline(&self, config: &Config) -> Duration {
        self.until.saturating_sub(config.probe_timeout * self.final_pings)
    }

    /// Returns whether to ping the suspected member once more. If so, extends the suspicion to leave time for the
    /// answer.
    pub(super) fn take_final_ping(&mut self, now: Duration, config: &Config) -> bool {
        if self.final_pings == 0 {
            return false;
        }
        self.until = self.until.max(now + config.probe_timeout * self.final_pings);
        self.final_pings -= 1;
        true
    }

    /// Extends the suspicion: this node was late, so the suspected member had less time than it seems.
    pub(super) fn postpone(&mut self, by: Duration) {
        self.since += by;
        self.until += by;
    }

    /// When the suspicion ends. The timeout falls from its maximum to its minimum with the logarithm of the number of
    /// accusers.
    fn end(&self, members: usize, config: &Config) -> Duration {
        let (shortest, longest) = config.suspicion(members);
        // All members but the suspected one and the first accuser.
        let others = members.saturating_sub(2).min(CONFIRMATIONS_MAX);
        if !config.parts.dynamic_suspicion || others == 0 {
            return self.since + shortest;
        }
        let confirmed = self.accusers.len().saturating_sub(1).min(others);
        let share = logarithm(confirmed + 1) / logarithm(others + 1);
        self.since + longest - (longest - shortest).mul_f64(share)
    }
}

fn logarithm(of: usize) -> f64 {
    f64::from(u32::try_from(of).unwrap_or(u32::MAX)).ln()
}
