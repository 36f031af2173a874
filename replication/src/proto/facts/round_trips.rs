//! The round trips between this node's changes and one peer.
//!
//! A change has made a *round trip* once the peer has acknowledged it, and all the changes that the peer had made by then have
//! arrived here. Of two nodes that change their facts at the same moment, each then knows of the other's change.
//!
//! An acknowledgement alone does not show that: in a burst, it overtakes the changes that wait for room in the peer's window. So it
//! also says how far the peer's own feed had come.

use std::time::Duration;

use starlings_runtime::internal::services::ANSWER_WAIT_MAX;

/// A peer counts as silent after this many checks without progress. Counting checks instead of time means that a node which is
/// itself overloaded, and has neither sent its changes nor read the answer, does not blame the peer.
const CHECKS: u32 = 10;

/// Together with the lateness of timers, the checks take at most [`ANSWER_WAIT_MAX`].
const CHECK_INTERVAL: Duration = ANSWER_WAIT_MAX.checked_div(CHECKS + 1).unwrap();

#[derive(Debug, Default)]
pub(super) struct RoundTrips {
    /// This node's changes up to this position have made the round trip.
    completed: u64,
    /// The oldest acknowledgement that is ahead of the peer's changes. Waiting only for the latest could last forever.
    ahead: Option<Acknowledgement>,
    latest: Acknowledgement,
    wait: Wait,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Wait {
    /// The peer owes no round trip.
    #[default]
    None,
    Running {
        checks_left: u32,
        check_at: Duration,
    },
    /// The peer is skipped until it answers.
    GivenUp,
}

impl Wait {
    fn from(now: Duration) -> Self {
        Self::Running { checks_left: CHECKS, check_at: now + CHECK_INTERVAL }
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Acknowledgement {
    /// The peer has this node's changes up to here.
    pub(super) own_position: u64,
    /// The peer's latest change at that time. A node of 0.2.0 leaves it out, which reads as 0.
    pub(super) peer_position: u64,
}

impl RoundTrips {
    pub(super) const fn completed(&self) -> u64 {
        self.completed
    }

    /// Whether a change has made the round trip, or the peer is silent.
    pub(super) const fn is_over(&self, position: u64) -> bool {
        self.completed >= position || !matches!(self.wait, Wait::Running { .. })
    }

    pub(super) const fn deadline(&self) -> Option<Duration> {
        if let Wait::Running { check_at, .. } = self.wait { Some(check_at) } else { None }
    }

    /// Makes a check if one is due. Returns whether the peer has just become silent.
    pub(super) fn on_elapsed(&mut self, now: Duration) -> bool {
        let Wait::Running { checks_left, check_at } = self.wait else { return false };
        if now >= check_at {
            self.wait = match checks_left - 1 {
                0 => Wait::GivenUp,
                checks_left => Wait::Running { checks_left, check_at: now + CHECK_INTERVAL },
            };
        }
        self.wait == Wait::GivenUp
    }

    /// Whether a round trip waits for changes of the peer that are on their way.
    pub(super) const fn lacks_changes(&self) -> bool {
        self.ahead.is_some()
    }

    /// Records that a round trip is awaited. A peer that already owes one gets no more time.
    pub(super) fn expect(&mut self, now: Duration) {
        if self.wait == Wait::None {
            self.wait = Wait::from(now);
        }
    }

    /// Records an acknowledgement. Returns whether it covers more than the one before.
    pub(super) const fn on_acknowledged(&mut self, acknowledgement: Acknowledgement) -> bool {
        let is_news = acknowledgement.own_position > self.latest.own_position;
        self.latest = acknowledgement;
        is_news
    }

    /// Records that the peer has answered. `copied` is the position of the copy of its facts, or `None` unless that is whole.
    /// `needed` is the latest change of this node for which a round trip is awaited.
    pub(super) fn on_progress(&mut self, now: Duration, copied: Option<u64>, needed: u64) {
        let has_arrived = |ack: &Acknowledgement| Some(ack.peer_position) <= copied;
        if has_arrived(&self.latest) {
            self.completed = self.latest.own_position;
            self.ahead = None;
        } else {
            if let Some(oldest) = self.ahead.take_if(|oldest| has_arrived(oldest)) {
                self.completed = oldest.own_position;
            }
            self.ahead.get_or_insert(self.latest);
        }

        self.wait = if self.completed < needed { Wait::from(now) } else { Wait::None };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::ZERO;

    fn acknowledge(trips: &mut RoundTrips, own_position: u64, peer_position: u64, copied: u64) {
        assert!(trips.on_acknowledged(Acknowledgement { own_position, peer_position }));
        trips.on_progress(NOW, Some(copied), own_position);
    }

    #[test]
    fn a_round_trip_waits_for_the_changes_that_its_acknowledgement_has_overtaken() {
        let mut trips = RoundTrips::default();
        acknowledge(&mut trips, 1, 100, 50);
        acknowledge(&mut trips, 2, 200, 99);
        assert_eq!(trips.completed(), 0);

        acknowledge(&mut trips, 3, 300, 100);
        assert!(trips.is_over(1) && !trips.is_over(2));
        trips.on_progress(NOW, Some(300), 3);
        assert_eq!((trips.completed(), trips.deadline()), (3, None));
    }

    #[test]
    fn a_silent_peer_gets_no_more_time_until_it_answers() {
        let mut trips = RoundTrips::default();
        trips.expect(NOW);
        while let Some(check_at) = trips.deadline() {
            assert!(!trips.is_over(1) && check_at < ANSWER_WAIT_MAX);
            trips.on_elapsed(check_at);
        }
        trips.expect(5 * ANSWER_WAIT_MAX);
        assert!(trips.is_over(2));

        acknowledge(&mut trips, 2, 0, 0);
        trips.expect(6 * ANSWER_WAIT_MAX);
        assert!(!trips.is_over(3));
    }

    #[test]
    fn a_stall_of_this_node_is_no_silence_of_the_peer() {
        let mut trips = RoundTrips::default();
        trips.expect(NOW);
        assert!(!trips.on_elapsed(5 * ANSWER_WAIT_MAX) && !trips.is_over(1));
    }
}
