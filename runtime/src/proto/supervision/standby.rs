//! Children whose cluster name another actor has. Each is a standby until a start succeeds.
//!
//! Such a child has lost the name in a conflict, or found it taken. Its starts fail for as long as the owner lives.
//! These restarts do not count towards the intensity, and each waits longer than the one before it, unless its
//! turn comes: see `turns`.
//!
//! Source: ours; OTP's supervisors count them.

use std::time::Duration;

use super::backoff::Backoff;
use super::children::{Child, ChildKey, Life};
use super::departures::{lacks_node, pause};
use super::tracks::{Purpose, Work};
use super::{Outbox, State};
use crate::error::SpawnError;
use crate::reason::ExitReason;

/// Wait of a standby before its first start. 1 s: the supervisor starts it seldom enough if it loses the name
/// again and again.
const STANDBY_DELAY_MIN: Duration = Duration::from_secs(1);

/// Longest wait of a standby between two starts: so late may it take over if the end of the owner is not seen. 30 s:
/// the starts in vain cost next to nothing.
const STANDBY_DELAY_MAX: Duration = Duration::from_secs(30);

pub(super) fn backoff() -> Backoff {
    Backoff::new(STANDBY_DELAY_MIN, STANDBY_DELAY_MAX)
}

impl State {
    /// Whether the start of a child that is under way has to wait for the child's turn: it is a standby, or may
    /// become one as its supervisor begins.
    pub(crate) fn takes_turns(&self, key: ChildKey) -> bool {
        let Some(child) = self.children.get(key) else { return false };
        let purpose = self.tracks.operation(self.track_of(key)).map(|it| it.purpose);
        let begins = matches!(purpose, Some(Purpose::Begin)) && !child.is_temporary();
        let waits = begins || (child.is_standby() && matches!(purpose, Some(Purpose::Restart)));
        // Children that are restarted together take one turn, by their first name.
        waits && !self.follows(key, |earlier| earlier.rules.has_cluster_name)
    }

    /// Whether the supervisor runs this child, or will start it without being asked to.
    pub(crate) fn wants(&self, key: ChildKey) -> bool {
        // A child is stopped for a while when it is restarted with others.
        let is_wanted =
            |child: &Child| child.life != Life::Stopped || self.tracks.is_busy(self.track_of(key));
        !self.phase.is_over()
            && self.children.get(key).is_some_and(is_wanted)
            && !self.follows(key, Child::is_standby)
    }

    /// Whether a child is restarted with such an earlier one.
    fn follows(&self, key: ChildKey, is_such: impl Fn(&Child) -> bool) -> bool {
        let mut earlier = self.children.iter().take_while(|(other, _)| *other < key);
        self.rules.strategy.is_grouped() && earlier.any(|(_, child)| is_such(child))
    }

    /// Whether an input about one child may change what the supervisor [wants](State::wants) of others.
    pub(crate) fn affects_all(&self) -> bool {
        self.phase.is_over() || self.rules.strategy.is_grouped()
    }

    /// Starts a standby at once if it only waits for the end of a delay.
    pub(super) fn on_freed(&mut self, now: Duration, key: ChildKey, outbox: &mut Outbox) {
        let standby = self.children.get(key).filter(|child| child.is_standby());
        if let Some(Life::Waiting { at }) = standby.map(|child| &child.life) {
            let (arrived, due) = (self.tracks.arrival(), Work::Due(key, *at));
            self.take(now, arrived, due, outbox);
        }
    }
}

impl Child {
    /// Notes why an instance of it has exited. After another instance has taken over its saved state, that instance may
    /// have the name too, so the child waits for its turn as after a conflict. The wait also slows down two instances that
    /// keep taking the state from each other.
    pub(super) fn note_end(&mut self, reason: &ExitReason) {
        let is_replaced = self.rules.has_cluster_name && reason.kind() == ExitReason::REPLACED;
        if is_replaced || reason.kind() == ExitReason::NAME_CONFLICT {
            self.standby = Some(0);
        }
    }

    /// Notes why a start of it has failed.
    pub(super) fn note_failure(&mut self, error: &SpawnError) {
        let is_taken = self.rules.has_cluster_name && matches!(error, SpawnError::NameTaken(_));
        // A temporary child is never started again.
        if is_taken && !self.is_temporary() {
            self.standby.get_or_insert(0);
        }
    }

    /// Whether its cluster name is another actor's, as far as is known.
    pub(crate) fn is_standby(&self) -> bool {
        self.standby.is_some()
    }

    /// Whether a start that failed so is no news: the child waits for its name, or for a node.
    pub(crate) fn expects(&self, error: &SpawnError) -> bool {
        // A child that registers its name itself fails in `init`.
        let is_taken = matches!(error, SpawnError::NameTaken(_)) || !self.rules.has_cluster_name;
        (self.is_standby() && is_taken) || (self.lacks_node && lacks_node(error))
    }

    /// How long its next restart waits; one more then counts as made.
    pub(super) fn next_delay(
        &mut self,
        standby: &Backoff,
        chance: impl FnOnce() -> f64,
    ) -> Duration {
        let (backoff, streak) = match (&mut self.standby, &self.rules.backoff) {
            (Some(starts), _) => (standby, starts),
            (None, _) if self.lacks_node => {
                let pause = pause(self.pauses);
                self.pauses = self.pauses.saturating_add(1);
                return pause;
            }
            (None, Some(backoff)) => (&**backoff, &mut self.streak),
            (None, None) => return Duration::ZERO,
        };
        let delay = backoff.delay(*streak, chance());
        *streak = streak.saturating_add(1);
        delay
    }
}
