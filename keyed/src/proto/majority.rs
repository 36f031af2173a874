//! Whether a host may tell a resident that it ends, which only one side of a partition may do.
//!
//! A host that has lost half of the hosts or more *lacks a majority*, until they return or an hour has passed. A new process with
//! the name of a lost host counts as that host. Any other newcomer does not, because the other side may gain newcomers too.
//! The newcomer has seen no loss, so it learns of the lack from the offers of the hosts that it has joined.
//!
//! Unlike a [side](super::side), this never decides where a resident runs.

use std::time::Duration;

use starlings_runtime::NodeId;
use starlings_runtime::ordered::{OrdMap, OrdSet};

use super::side::{DOUBT, LOST_FOR};

#[derive(Debug, Clone, Default)]
pub(crate) struct Majority {
    started_at: Duration,
    /// The hosts that have vanished without withdrawing, and until when they count.
    lost: OrdSet<NodeId>,
    forget_at: Duration,
    is_outnumbered: bool,
    /// The hosts that have joined while this one was outnumbered.
    newcomers: OrdSet<NodeId>,
    /// Until when the conflicts with the hosts that have restored the majority may last.
    settled_at: Duration,
    /// Until when each host that lacked a majority before this one started will do so.
    inherited: OrdMap<NodeId, Duration>,
    /// Counts the losses and returns of hosts.
    epoch: u64,
    /// When a host was last lost or met.
    changed_at: Duration,
}

/// What the rules for one resident need to know of a [`Majority`].
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Standing {
    pub(crate) lacks_majority: bool,
    /// A run that begins while hosts are lost is unknown to them until this changes.
    pub(crate) epoch: u64,
    /// Whether all older runs must have arrived by now, from whichever host.
    pub(crate) is_quiet: bool,
}

impl Majority {
    pub(crate) fn new(now: Duration) -> Self {
        Self { started_at: now, changed_at: now, ..Self::default() }
    }

    /// `present` lists the hosts that remain, including this one.
    pub(crate) fn on_lost(&mut self, now: Duration, host: &NodeId, present: &[&NodeId]) {
        self.on_change(now);
        self.epoch += 1;
        if !self.newcomers.remove(host) {
            self.lost.insert(host.clone());
            self.forget_at = now + LOST_FOR;
            self.judge(now, present);
        }
    }

    pub(crate) fn on_joined(&mut self, now: Duration, host: &NodeId, present: &[&NodeId]) {
        self.on_change(now);
        if self.lost.remove(host) {
            self.epoch += 1;
            self.judge(now, present);
        } else if self.is_outnumbered {
            self.newcomers.retain(|newcomer| present.contains(&newcomer));
            self.newcomers.insert(host.clone());
        } else {
            // A majority may replace its hosts.
            self.lost.pop_first();
        }
    }

    /// Another host's offer says for how much longer it is outnumbered. The offer may be old, so the earliest end counts.
    pub(super) fn on_offer(&mut self, now: Duration, host: &NodeId, outnumbered_for: Duration) {
        self.inherited.retain(|_, until| now < *until);
        let until = now + outnumbered_for;
        if outnumbered_for.is_zero() {
            self.inherited.remove(host);
        } else if until < self.started_at + LOST_FOR {
            let known = self.inherited.entry(host.clone()).or_insert(until);
            *known = until.min(*known);
        }
    }

    /// What this host's offer says.
    pub(super) fn outnumbered_for(&self, now: Duration) -> Duration {
        if self.is_outnumbered { self.forget_at.saturating_sub(now) } else { Duration::ZERO }
    }

    pub(crate) fn standing(&self, now: Duration) -> Standing {
        let lacks_majority = !self.outnumbered_for(now).is_zero()
            || now < self.settled_at
            || self.inherited.values().any(|until| now < *until);
        Standing { lacks_majority, epoch: self.epoch, is_quiet: self.changed_at + DOUBT <= now }
    }

    fn on_change(&mut self, now: Duration) {
        self.changed_at = now;
        if self.forget_at <= now {
            self.lost.clear();
            self.newcomers.clear();
            self.is_outnumbered = false;
        }
    }

    fn judge(&mut self, now: Duration, present: &[&NodeId]) {
        let counted = present.iter().filter(|host| !self.newcomers.contains(**host)).count();
        let is_outnumbered = !self.lost.is_empty() && self.lost.len() >= counted;
        if self.is_outnumbered && !is_outnumbered {
            self.newcomers.clear();
            self.settled_at = now + DOUBT;
        }
        self.is_outnumbered = is_outnumbered;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn hosts() -> [NodeId; 4] {
        ["a@h", "b@h", "c@h", "d@h"].map(|name| name.parse().unwrap())
    }

    #[test]
    fn only_a_lost_host_restores_the_majority() {
        let [a, b, c, d] = &hosts();
        let mut majority = Majority::default();
        majority.on_lost(MINUTE, b, &[a]);
        majority.on_joined(2 * MINUTE, c, &[a, c]);
        majority.on_joined(2 * MINUTE, d, &[a, c, d]);
        assert!(majority.standing(3 * MINUTE).lacks_majority);
        assert!(!majority.standing(61 * MINUTE).lacks_majority);

        majority.on_joined(3 * MINUTE, b, &[a, b, c, d]);
        assert!(majority.standing(3 * MINUTE).lacks_majority);
        assert!(!majority.standing(3 * MINUTE + DOUBT).lacks_majority);
    }

    #[test]
    fn a_majority_may_replace_its_hosts_one_by_one() {
        let [a, b, c, d] = &hosts();
        let mut majority = Majority::default();
        majority.on_lost(MINUTE, b, &[a, c]);
        majority.on_joined(2 * MINUTE, d, &[a, c, d]);
        majority.on_lost(3 * MINUTE, c, &[a, d]);
        assert!(!majority.standing(3 * MINUTE).lacks_majority);
    }

    #[test]
    fn a_newcomer_inherits_only_a_lack_that_is_older_than_itself() {
        let [a, b, ..] = &hosts();
        let mut majority = Majority::new(10 * MINUTE);
        majority.on_offer(20 * MINUTE, a, 59 * MINUTE);
        assert!(!majority.standing(20 * MINUTE).lacks_majority);

        majority.on_offer(20 * MINUTE, b, 45 * MINUTE);
        assert!(majority.standing(64 * MINUTE).lacks_majority);
        majority.on_offer(30 * MINUTE, b, Duration::ZERO);
        assert!(!majority.standing(30 * MINUTE).lacks_majority);
    }
}
