//! Tells a replica that is catching up after an outage from one that merely lags behind a busy leader.
//!
//! During an outage, actors on other nodes may have taken over saved state, so this node's actors wait while their replica
//! is catching up. That lasts from the end of the outage until the replica has served a read that was sent since then.

use std::time::Duration;

use super::HEARTBEAT;

/// A leader that is silent for this long is out of reach. 2 s: it has missed a whole heartbeat.
const OUTAGE_MIN: Duration = HEARTBEAT.saturating_mul(2);

#[derive(Debug)]
pub(super) struct CatchUp {
    /// `None` if that leader has disconnected.
    leader_heard_at: Option<Duration>,
    /// When the last outage ended.
    began_at: Duration,
    /// The last sign of progress while catching up.
    progress_at: Duration,
}

impl CatchUp {
    pub(super) const fn new(now: Duration) -> Self {
        Self { leader_heard_at: None, began_at: now, progress_at: now }
    }

    /// `fresh_as_of` is when the last read was sent that the replica has served.
    pub(super) fn is_running(&self, fresh_as_of: Option<Duration>) -> bool {
        fresh_as_of.is_none_or(|at| at < self.began_at)
    }

    /// For how long there has been no progress.
    pub(super) const fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(self.progress_at)
    }

    /// A node has connected. During an outage, that suggests that the leader will be heard soon.
    pub(super) fn on_connected(&mut self, now: Duration) {
        if self.is_in_outage(now) {
            self.on_progress(now);
        }
    }

    pub(super) fn on_leader_heard(&mut self, now: Duration, fresh_as_of: Option<Duration>) {
        if self.is_in_outage(now) {
            self.began_at = now;
        }
        self.leader_heard_at = Some(now);
        if self.is_running(fresh_as_of) {
            self.on_progress(now);
        }
    }

    pub(super) const fn on_leader_lost(&mut self) {
        self.leader_heard_at = None;
    }

    pub(super) const fn on_progress(&mut self, now: Duration) {
        self.progress_at = now;
    }

    /// When a leader was last heard, or zero if none is known.
    pub(super) fn leader_heard_at(&self) -> Duration {
        self.leader_heard_at.unwrap_or_default()
    }

    fn is_in_outage(&self, now: Duration) -> bool {
        self.leader_heard_at.is_none_or(|at| at + OUTAGE_MIN <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn secs(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    /// Returns a replica that has heard from the leader every second, and has served a read that was sent at 5 s.
    fn caught_up() -> (CatchUp, Option<Duration>) {
        let mut catch_up = CatchUp::new(secs(0));
        let fresh_as_of = Some(secs(5));
        for at in 1..=10 {
            catch_up.on_leader_heard(secs(at), fresh_as_of);
        }
        assert!(!catch_up.is_running(fresh_as_of));
        (catch_up, fresh_as_of)
    }

    #[test]
    fn a_node_that_joins_while_the_leader_is_heard_is_no_sign_of_an_outage() {
        let (mut catch_up, fresh_as_of) = caught_up();
        catch_up.on_connected(secs(11));
        catch_up.on_leader_heard(secs(11), fresh_as_of);
        assert!(!catch_up.is_running(fresh_as_of) && catch_up.silence(secs(11)) > secs(5));
    }

    #[test]
    fn it_begins_when_a_leader_is_heard_after_a_silence_even_without_a_new_connection() {
        let (mut catch_up, fresh_as_of) = caught_up();
        catch_up.on_leader_heard(secs(20), fresh_as_of);
        assert!(catch_up.is_running(fresh_as_of) && catch_up.silence(secs(20)).is_zero());
        assert!(!catch_up.is_running(Some(secs(21))));
    }

    #[test]
    fn it_begins_after_even_a_short_loss_of_the_connection_to_the_leader() {
        let (mut catch_up, fresh_as_of) = caught_up();
        catch_up.on_leader_lost();
        catch_up.on_leader_heard(secs(11), fresh_as_of);
        assert!(catch_up.is_running(fresh_as_of));
    }
}
