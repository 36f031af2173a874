//! What follows when a supervised singleton exits on an inherited cast. Pure.
//!
//! In Erlang, an exit discards the mailbox, so a burst of bad messages counts as one failure. Here the casts survive, so the
//! exits that they cause are exempt from the restart limit. Two rules end a series of such exits:
//!
//! - If instances keep crashing without completing any cast, either the node or the casts are at fault. The singleton first
//!   moves to a standby. If the crashes continue there, the casts are dropped.
//! - If instances complete casts, but the backlog does not shrink, the exits count after a while.

use crate::proto::supervision::Recovery;
use crate::reason::ExitReason;

#[cfg(test)]
mod tests;

/// After this many futile crashes in a row, a standby takes over. After as many again, the casts become dead letters.
const FUTILE_CRASHES_MAX: u8 = 16;

/// How many setbacks are exempt under one supervisor.
const EXEMPT_SETBACKS_MAX: u8 = 16;

/// Travels with a backlog, in the header of its first chunk. The default is that of a new backlog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct CrashHistory {
    /// How many instances in a row have crashed without completing a cast.
    futile_crashes: u8,
    /// How many instances under `supervisor` have completed a cast, but had inherited at least `previous_casts`.
    setbacks: u8,
    /// The number of casts that the last instance to complete a cast had inherited, or 0.
    previous_casts: u32,
    /// A hash of the pid of that instance's supervisor.
    supervisor: u32,
}

/// What an instance did before it exited on an inherited cast.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    pub(super) inherited_casts: u64,
    /// Including the cast on which it exited.
    pub(super) begun_casts: u64,
}

/// The consequences of an exit on an inherited cast.
#[derive(Debug, Clone, Copy)]
pub(super) struct Verdict {
    pub(super) history: CrashHistory,
    /// `None` if the exit counts towards the restart limit.
    pub(super) recovery: Option<Recovery>,
}

impl CrashHistory {
    pub(super) const BYTES: usize = 10;

    /// Judges an exit under the supervisor with this hash. Returns `None` if the cast has not caused the exit.
    pub(super) fn after(
        self,
        attempt: Attempt,
        supervisor: u32,
        reason: &ExitReason,
    ) -> Option<Verdict> {
        let is_superseded =
            [ExitReason::REPLACED, ExitReason::NAME_CONFLICT].contains(&reason.kind());
        if is_superseded || *reason == ExitReason::Shutdown {
            None
        } else if attempt.begun_casts > 1 || *reason == ExitReason::Normal {
            Some(self.after_progress(attempt, supervisor))
        } else {
            Some(self.after_futile_crash())
        }
    }

    fn after_progress(self, attempt: Attempt, supervisor: u32) -> Verdict {
        let casts = u32::try_from(attempt.inherited_casts).unwrap_or(u32::MAX);
        let is_comparable = self.previous_casts > 0 && self.supervisor == supervisor;
        let is_setback = is_comparable && casts >= self.previous_casts;
        let earlier_setbacks = if is_comparable { self.setbacks } else { 0 };
        let setbacks = earlier_setbacks.saturating_add(is_setback.into());
        let is_exempt = !is_setback || setbacks <= EXEMPT_SETBACKS_MAX;
        Verdict {
            history: Self { futile_crashes: 0, setbacks, previous_casts: casts, supervisor },
            recovery: is_exempt.then_some(Recovery::Restart),
        }
    }

    fn after_futile_crash(self) -> Verdict {
        let history = Self { futile_crashes: self.futile_crashes.saturating_add(1), ..self };
        let recovery = match history.futile_crashes {
            FUTILE_CRASHES_MAX => Some(Recovery::FailOver),
            _ if history.is_hopeless() => None,
            _ => Some(Recovery::Restart),
        };
        Verdict { history, recovery }
    }

    /// Whether the remaining casts become dead letters. Each further crash would lose one of them without a report.
    pub(super) const fn is_hopeless(self) -> bool {
        self.futile_crashes >= 2 * FUTILE_CRASHES_MAX
    }

    /// Combines the histories of two chunks. All but the first chunk of a backlog have the default.
    pub(super) fn or(self, other: Self) -> Self {
        if self == Self::default() { other } else { self }
    }

    pub(super) const fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        let [futile_crashes, setbacks, c0, c1, c2, c3, supervisor @ ..] = bytes;
        Self {
            futile_crashes,
            setbacks,
            previous_casts: u32::from_le_bytes([c0, c1, c2, c3]),
            supervisor: u32::from_le_bytes(supervisor),
        }
    }

    pub(super) const fn to_bytes(self) -> [u8; Self::BYTES] {
        let [c0, c1, c2, c3] = self.previous_casts.to_le_bytes();
        let [s0, s1, s2, s3] = self.supervisor.to_le_bytes();
        [self.futile_crashes, self.setbacks, c0, c1, c2, c3, s0, s1, s2, s3]
    }
}
