//! Decides when a set of actors has finished its accepted work.
//!
//! In a *round*, each actor handles what is in its mailbox and sends the replies that it owes. If no actor of the set has
//! sent another a message meanwhile, nothing is left of the work that was accepted before that round.
//!
//! What a timer sends is not work, but looks the same. So while messages are being passed on, timers are held back, and their
//! messages die out. A hold is limited, because the work may be waiting for a timer. Each is longer than all before it
//! together, so one of them outlasts whatever the timers have begun.

use std::time::Duration;

/// The shortest pause between rounds. A round wakes every actor, so the pause grows to a 32nd of the time that has passed.
const PAUSE_MIN: Duration = Duration::from_millis(5);

/// The shortest hold, and how long timers run between two holds.
const HOLD_MIN: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(crate) struct Rounds {
    was_quiet: bool,
    timers_held_until: Option<Duration>,
}

/// What a round has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Finding {
    Quiet,
    /// Work is waiting outside of the mailboxes, for example in a stream or in the queue of a `Ref`.
    Waiting,
    /// An actor of the set has sent a message to an actor of the set.
    PassedOn,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    Done,
    Round { pause: Duration, timers_held_until: Option<Duration> },
}

impl Rounds {
    /// `now` counts from the start of the first round.
    pub(crate) fn handle(&mut self, now: Duration, finding: Finding) -> Next {
        let is_quiet = finding == Finding::Quiet;
        // A second quiet round handles what has come from outside during the first, which may have been long.
        if std::mem::replace(&mut self.was_quiet, is_quiet) && is_quiet {
            return Next::Done;
        }

        let may_hold = self.timers_held_until.is_none_or(|until| now >= until + HOLD_MIN);
        if finding == Finding::PassedOn && may_hold {
            self.timers_held_until = Some(now + HOLD_MIN.max(2 * now));
        }
        let pause = if is_quiet { Duration::ZERO } else { PAUSE_MIN.max(now / 32) };
        Next::Round { pause, timers_held_until: self.timers_held_until }
    }
}
