//! How two ends agree to close a session that neither needs.
//!
//! ```text
//!   asks                                              answers
//!   quiet for long enough
//!   Ask(what it sent)        ────────────────▶        freezes; all of it delivered, and not needed?
//!   goes on sending          ◀───────── Agree(what it sent), stays frozen; or Decline, thaws
//!   freezes; sent nothing
//!   since, all delivered,
//!   still not needed?
//!   Goodbye(Idle), or Withdraw and thaws  ───▶        the end; or thaws, and goes on
//! ```
//!
//! A frozen end sends no envelopes. Their senders keep them until the end is thawed or the session is over,
//! and send them in this session or the next. If the other end falls silent after the agreement, they are lost with
//! the session.
//!
//! Invariant: when the goodbye is sent, everything that either end has sent in the session is delivered, and
//! neither end sends more. So the close loses nothing, and no envelope that was kept overtakes another.
//! If both ends ask at once, the dialler's ask counts: the listener answers it and drops its own. The control
//! lane keeps its order, so each end knows which ask an answer belongs to.
//! What this does not do: find out whether a session is needed; each input says so.

use std::time::Duration;

use crate::wire::Idle;

#[cfg(test)]
mod tests;

/// How often the use of a session is checked within its idle timeout. Count. The session may be closed late
/// by one such interval.
const LOOKS: u32 = 4;

/// What one end knows of the use of a session at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Facts {
    /// Whether this end needs the session, or has used it since the last facts.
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

/// One end.
#[derive(Debug)]
pub(super) struct Idling {
    rules: IdleRules,
    /// When the session was last needed.
    quiet_since: Duration,
    look_at: Duration,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Used,
    /// This end has asked, after it had sent this many frames.
    Asked(Vec<u32>),
    /// The peer has asked, and this end is frozen.
    Agreed {
        until: Duration,
    },
}

/// What to do about a message of the peer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    Nothing,
    /// Send this, and stay frozen.
    Say(Idle),
    /// Thaw, and send this.
    Thaw(Option<Idle>),
    /// Say goodbye.
    Close,
    /// The peer must not send this message at this stage.
    Violated,
}

impl Idling {
    pub(super) fn new(now: Duration, rules: IdleRules) -> Self {
        let stage = Stage::Used;
        let mut idling = Self { rules, quiet_since: now, look_at: now, stage };
        idling.look_later(now);
        idling
    }

    /// When to call [`Idling::is_look_due`] or [`Idling::is_overdue`].
    pub(super) fn deadline(&self) -> Option<Duration> {
        match &self.stage {
            Stage::Used => self.rules.after.map(|_| self.look_at),
            Stage::Asked(_) => None,
            Stage::Agreed { until } => Some(*until),
        }
    }

    /// Whether it is time to look at the use of the session. If so, [`Idling::looked`] has to follow.
    pub(super) fn is_look_due(&mut self, now: Duration) -> bool {
        let is_due =
            matches!(self.stage, Stage::Used) && self.rules.after.is_some() && self.look_at <= now;
        if is_due {
            self.look_later(now);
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

    /// Handles the facts of a look. Returns what to send, if anything.
    pub(super) fn looked(&mut self, now: Duration, facts: Facts) -> Option<Idle> {
        let is_quiet = self.is_quiet(now, &facts);
        if !matches!(self.stage, Stage::Used) {
            return None;
        }
        if !is_quiet {
            self.look_later(now);
            return None;
        }
        self.stage = Stage::Asked(facts.sent.clone());
        Some(Idle::Ask(facts.sent))
    }

    /// Handles a message of the peer. At an ask and an agreement, this end is frozen before the facts are
    /// collected. After it has agreed, it waits for the peer's reaction for at most the silent period.
    pub(super) fn heard(
        &mut self,
        now: Duration,
        said: Idle,
        facts: Facts,
        silent: Duration,
    ) -> Next {
        // For every message, since the facts report a use only once.
        let is_quiet = self.is_quiet(now, &facts);
        let stage = std::mem::replace(&mut self.stage, Stage::Used);
        match (said, stage) {
            (Idle::Ask(_), stage @ Stage::Asked(_)) if self.rules.is_dialler => {
                self.stage = stage;
                Next::Thaw(None)
            }
            (Idle::Ask(theirs), Stage::Used | Stage::Asked(_)) => {
                if is_quiet && facts.delivered == theirs {
                    self.stage = Stage::Agreed { until: now.saturating_add(silent) };
                    return Next::Say(Idle::Agree(facts.sent));
                }
                self.look_later(now);
                Next::Thaw(Some(Idle::Decline))
            }
            (Idle::Agree(theirs), Stage::Asked(asked)) => {
                let all_delivered = facts.delivered == theirs && facts.sent == asked;
                if is_quiet && all_delivered {
                    return Next::Close;
                }
                self.look_later(now);
                Next::Thaw(Some(Idle::Withdraw))
            }
            (Idle::Decline, Stage::Asked(_)) => {
                self.look_later(now);
                Next::Nothing
            }
            (Idle::Withdraw, Stage::Agreed { .. }) => {
                self.look_later(now);
                Next::Thaw(None)
            }
            (Idle::Ask(_) | Idle::Agree(_) | Idle::Decline | Idle::Withdraw, _) => Next::Violated,
        }
    }

    /// Whether the session has been idle for long enough, by these facts.
    fn is_quiet(&mut self, now: Duration, facts: &Facts) -> bool {
        if facts.needed {
            self.quiet_since = now;
        }
        let quiet = now.saturating_sub(self.quiet_since);
        !facts.needed && self.rules.after.is_some_and(|after| quiet >= after)
    }

    /// Schedules the next look: one interval later, or when the idle timeout is over if that is sooner.
    fn look_later(&mut self, now: Duration) {
        let after = self.rules.after.unwrap_or(Duration::MAX);
        let part = now.saturating_add((after / LOOKS).max(Duration::from_millis(1)));
        let end = self.quiet_since.saturating_add(after);
        self.look_at = if end > now { part.min(end) } else { part };
    }
}
