//! Decides whether a node is in step with its peers, from the heartbeats of its own process.
//!
//! The transport renews a *lease* at each heartbeat, on a thread that the program cannot block. A node whose lease has run out
//! has been paused, and its peers may have given it up.
//!
//! Time is measured on two clocks, and the longer one counts. The monotonic clock stands still while a machine sleeps, and the
//! wall clock may be set back. A wall clock that is set forward looks like a sleep, which costs one round trip to each peer.

use std::time::Duration;

use crate::proto::supervision::LOST_NODE_WAIT;

/// How late a heartbeat of this process may be before it counts as a stall. It is less than the time between the turns of two
/// standbys, even together with the default interval.
const LATENESS_MAX: Duration = Duration::from_millis(500);

/// A reading of both clocks.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Moment {
    pub(crate) monotonic: Duration,
    pub(crate) wall: Duration,
}

/// What the transport's heartbeat settings mean for the lease.
#[derive(Debug, Clone, Copy, Default)]
pub struct LeaseTerms {
    /// The time between two renewals.
    pub interval: Duration,
    /// How long the process can be silent after a renewal before its peers may give it up.
    pub length: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Lease {
    terms: LeaseTerms,
    /// `None` before the first heartbeat.
    renewed_at: Option<Moment>,
    /// Until when news from the other nodes may be missing, or may be waiting in the sockets.
    stale_until: Duration,
    /// Until when the latest death of a peer is news.
    death_is_recent_until: Duration,
}

impl Lease {
    /// Returns the length of the pause, if the lease has run out. Without `terms`, the last ones stay.
    pub(crate) fn renew(&mut self, now: Moment, terms: Option<LeaseTerms>) -> Option<Duration> {
        let pause = self.pause(now);
        if self.has_stalled(now) {
            self.note_gap(now);
        }

        self.terms = terms.unwrap_or(self.terms);
        self.renewed_at = Some(now);
        pause
    }

    /// Returns the time since the last renewal, if the lease has run out.
    pub(crate) fn pause(&self, now: Moment) -> Option<Duration> {
        self.since_renewal(now).filter(|time| *time >= self.terms.length)
    }

    /// Whether the lease has run out on the monotonic clock, which no step of the wall clock can explain.
    pub(crate) fn has_surely_run_out(&self, now: Moment) -> bool {
        self.renewed_at
            .is_some_and(|renewed| now.monotonic >= renewed.monotonic + self.terms.length)
    }

    /// Records that this node may have missed something, because it has lost a peer that may be alive.
    pub(crate) fn note_gap(&mut self, now: Moment) {
        self.stale_until = now.monotonic + LOST_NODE_WAIT;
    }

    pub(crate) fn note_death(&mut self, now: Moment) {
        self.death_is_recent_until = now.monotonic + LOST_NODE_WAIT;
    }

    /// Whether a peer has just died, and this node would know if another one had already replaced its actors.
    pub(crate) fn has_fresh_death(&self, now: Moment) -> bool {
        (self.stale_until..self.death_is_recent_until).contains(&now.monotonic)
            && !self.has_stalled(now)
    }

    fn has_stalled(&self, now: Moment) -> bool {
        self.since_renewal(now).is_some_and(|time| time > self.terms.interval + LATENESS_MAX)
    }

    fn since_renewal(&self, now: Moment) -> Option<Duration> {
        let Moment { monotonic, wall } = self.renewed_at?;
        Some(now.monotonic.saturating_sub(monotonic).max(now.wall.saturating_sub(wall)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(monotonic_ms: u64, wall_ms: u64) -> Moment {
        let (monotonic, wall) =
            (Duration::from_millis(monotonic_ms), Duration::from_millis(wall_ms));
        Moment { monotonic, wall }
    }

    fn renewed(now: Moment) -> Lease {
        let terms = LeaseTerms { interval: Duration::from_secs(1), length: Duration::from_secs(4) };
        let mut lease = Lease::default();
        assert_eq!(lease.renew(now, Some(terms)), None);
        lease
    }

    #[test]
    fn either_clock_shows_a_pause() {
        let lease = renewed(at(0, 60_000));
        assert_eq!(lease.pause(at(3999, 63_999)), None);
        assert_eq!(lease.pause(at(1000, 0)), None, "the wall clock was set back");
        assert_eq!(lease.pause(at(5000, 0)), Some(Duration::from_secs(5)));
        assert_eq!(lease.pause(at(0, 65_000)), Some(Duration::from_secs(5)), "the machine slept");
    }

    #[test]
    fn a_death_is_fresh_for_a_second_unless_the_node_may_have_missed_something() {
        let mut lease = renewed(at(0, 0));
        lease.note_death(at(100, 100));
        assert!(lease.has_fresh_death(at(100, 100)));
        assert!(!lease.has_fresh_death(at(1100, 1100)));

        // After a stall, the death may be noticed before or after the late renewal.
        lease.note_death(at(3000, 3000));
        assert!(!lease.has_fresh_death(at(3000, 3000)));
        assert_eq!(lease.renew(at(3000, 3000), None), None);
        assert!(!lease.has_fresh_death(at(3001, 3001)));

        let mut lease = renewed(at(0, 0));
        lease.note_gap(at(70, 70));
        lease.note_death(at(100, 100));
        assert!(!lease.has_fresh_death(at(100, 100)));
    }
}
