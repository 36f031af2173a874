//! How two ends agree to close a session that neither needs.
//!
//! ```text
//!   initiator                                         responder
//!   quiet for long enough
//!   Ask(what it sent)        ────────────────▶        freezes; all of it delivered, and not needed?
//!   keeps sending            ◀───────── Agree(what it sent), stays frozen; or Decline, thaws
//!   freezes; sent nothing
//!   since, all delivered,
//!   still not needed?
//!   Goodbye(Idle), or Withdraw and thaws  ───▶        closes; or thaws and continues
//! ```
//!
//! A frozen end sends no envelopes. Their senders hold them back until the end is thawed or the session is over, and
//! then send them in this session or the next. If the other end falls silent after the agreement, the envelopes are
//! lost with the session.
//!
//! Invariant: when the goodbye is sent, everything that either end has sent in the session has been delivered, and
//! neither end sends more. So the close loses nothing, and no held-back envelope overtakes another. If both ends ask at
//! once, the dialler's request wins: the listener answers it and drops its own. The control lane preserves order, so
//! each end knows which request an answer belongs to.
//! This module does not find out whether a session is needed; the driver reports that with each input.

use std::time::Duration;

use crate::wire::Idle;

#[cfg(test)]
mod tests;

/// How many times the use of a session is checked within its idle timeout. The session may be closed up to one such
/// interval late.
const CHECKS_PER_TIMEOUT: u32 = 4;

/// A snapshot of how one end uses a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Facts {
    /// Whether this end needs the session, or has used it since the previous snapshot.
    pub needed: bool,
    /// Number of frames sent on each lane except the control lane, modulo 2^32.
    pub sent: Vec<u32>,
    /// Number of the peer's frames delivered on each of these lanes, modulo 2^32.
    pub delivered: Vec<u32>,
}

/// When a session is closed as idle, if both ends support that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdleRules {
    /// The idle timeout. `None`: this end always needs the session.
    pub after: Option<Duration>,
    /// Whether this end dialled.
    pub is_dialler: bool,
}

/// One end's state in the negotiation.
#[derive(Debug)]
pub(super) struct IdleClose {
    rules: IdleRules,
    /// When the session was last needed.
    idle_since: Duration,
    check_at: Duration,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Used,
    /// This end has asked to close, after sending this many frames on each lane.
    Asked(Vec<u32>),
    /// The peer has asked to close, and this end has agreed and is frozen.
    Agreed {
        until: Duration,
    },
}

/// What to do about a message of the peer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    Nothing,
    /// Send this, and stay frozen.
    Send(Idle),
    /// Thaw, and send this.
    Thaw(Option<Idle>),
    /// Say goodbye.
    Close,
    /// The peer must not send this message at this stage.
    Violated,
}

impl IdleClose {
    pub(super) fn new(now: Duration, rules: IdleRules) -> Self {
        let stage = Stage::Used;
        let mut idle_close = Self { rules, idle_since: now, check_at: now, stage };
        idle_close.schedule_check(now);
        idle_close
    }

    /// When to call [`IdleClose::is_check_due`] or [`IdleClose::is_overdue`].
    pub(super) fn deadline(&self) -> Option<Duration> {
        match &self.stage {
            Stage::Used => self.rules.after.map(|_| self.check_at),
            Stage::Asked(_) => None,
            Stage::Agreed { until } => Some(*until),
        }
    }

    /// Whether it is time to check the use of the session. If so, [`IdleClose::on_checked`] has to follow.
    pub(super) fn is_check_due(&mut self, now: Duration) -> bool {
        let is_due =
            matches!(self.stage, Stage::Used) && self.rules.after.is_some() && self.check_at <= now;
        if is_due {
            self.schedule_check(now);
        }
        is_due
    }

    /// Whether the peer has asked, and did not react to the agreement in time.
    pub(super) fn is_overdue(&self, now: Duration) -> bool {
        matches!(self.stage, Stage::Agreed { until } if until <= now)
    }

    /// Whether this end has agreed to the close.
    pub(super) fn has_agreed(&self) -> bool {
        matches!(self.stage, Stage::Agreed { .. })
    }

    /// Handles the result of a usage check. Returns the message to send, if any.
    pub(super) fn on_checked(&mut self, now: Duration, facts: Facts) -> Option<Idle> {
        let is_idle = self.is_idle(now, &facts);
        if !matches!(self.stage, Stage::Used) {
            return None;
        }
        if !is_idle {
            self.schedule_check(now);
            return None;
        }
        self.stage = Stage::Asked(facts.sent.clone());
        Some(Idle::Ask(facts.sent))
    }

    /// Handles a message from the peer. For `Ask` and `Agree`, the driver freezes this end before it collects the
    /// facts. After agreeing, this end waits at most the silent period for the peer's reaction.
    pub(super) fn on_message(
        &mut self,
        now: Duration,
        message: Idle,
        facts: Facts,
        silent: Duration,
    ) -> Next {
        // Evaluated for every message, because the facts report each use only once.
        let is_idle = self.is_idle(now, &facts);
        let stage = std::mem::replace(&mut self.stage, Stage::Used);
        match (message, stage) {
            (Idle::Ask(_), stage @ Stage::Asked(_)) if self.rules.is_dialler => {
                self.stage = stage;
                Next::Thaw(None)
            }
            (Idle::Ask(theirs), Stage::Used | Stage::Asked(_)) => {
                if is_idle && facts.delivered == theirs {
                    self.stage = Stage::Agreed { until: now.saturating_add(silent) };
                    return Next::Send(Idle::Agree(facts.sent));
                }
                self.schedule_check(now);
                Next::Thaw(Some(Idle::Decline))
            }
            (Idle::Agree(theirs), Stage::Asked(asked)) => {
                let all_delivered = facts.delivered == theirs && facts.sent == asked;
                if is_idle && all_delivered {
                    return Next::Close;
                }
                self.schedule_check(now);
                Next::Thaw(Some(Idle::Withdraw))
            }
            (Idle::Decline, Stage::Asked(_)) => {
                self.schedule_check(now);
                Next::Nothing
            }
            (Idle::Withdraw, Stage::Agreed { .. }) => {
                self.schedule_check(now);
                Next::Thaw(None)
            }
            (Idle::Ask(_) | Idle::Agree(_) | Idle::Decline | Idle::Withdraw, _) => Next::Violated,
        }
    }

    /// Whether the session has been idle for long enough, by these facts.
    fn is_idle(&mut self, now: Duration, facts: &Facts) -> bool {
        if facts.needed {
            self.idle_since = now;
        }
        let idle_for = now.saturating_sub(self.idle_since);
        !facts.needed && self.rules.after.is_some_and(|after| idle_for >= after)
    }

    /// Schedules the next usage check: one interval later, or when the idle timeout is over if that is sooner.
    fn schedule_check(&mut self, now: Duration) {
        let after = self.rules.after.unwrap_or(Duration::MAX);
        let after_interval =
            now.saturating_add((after / CHECKS_PER_TIMEOUT).max(Duration::from_millis(1)));
        let end = self.idle_since.saturating_add(after);
        self.check_at = if end > now { after_interval.min(end) } else { after_interval };
    }
}
