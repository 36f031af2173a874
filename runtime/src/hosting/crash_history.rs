//! What follows when a supervised singleton exits on an inherited cast. Pure.
//!
//! In Erlang, an exit discards the mailbox, so a burst of bad messages counts as one failure. Here the casts survive, so the
//! exits that they cause are exempt from the restart limit, for as long as the actor works the backlog off.
//!
//! A broken node and a burst of bad casts look alike, so a standby gets the chance to take over before any cast is dropped:
//!
//! - A *setback* is an exit of an instance that has inherited at least as many casts as the instance before it. The first
//!   setbacks are exempt. Later ones count, and exhaust the supervisor.
//! - A *futile crash* is one without a completed cast. If the backlog shrinks only by such crashes, the supervisor gives way
//!   to a standby.
//!
//! If the futile crashes continue after either, the casts are the likely cause, and are dropped.
//!
//! Invariant: a series of exempt exits ends. The backlog has shrunk before each of them, except for a bounded number of
//! setbacks.

#[cfg(test)]
mod tests;

use crate::reason::ExitReason;

/// How a singleton continues after a crash on an inherited cast. Neither way counts towards the restart intensity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recovery {
    /// The supervisor restarts it as usual.
    Restart,
    /// The supervisor yields to a standby, and restarts the singleton only if there is none.
    FailOver,
}

/// After this many futile crashes in a row, a standby takes over. After as many again, the casts become dead letters.
const FUTILE_CRASHES_MAX: u8 = 16;

/// How many setbacks of a series are exempt. As many are exempt again after a failover, so this must not be less than
/// [`FUTILE_CRASHES_MAX`].
const EXEMPT_SETBACKS_MAX: u8 = 16;

/// Travels with a backlog, in the header of its first chunk. The default is that of a new backlog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct CrashHistory {
    /// How many instances in a row have crashed without completing a cast. A setback under the first supervisor leaves this
    /// number unchanged, because setbacks lead to a failover, which may still save the casts. A failover raises it to
    /// [`FUTILE_CRASHES_MAX`].
    futile_crashes: u8,
    exempt_setbacks: u8,
    /// The number of casts that the previous instance had inherited.
    previous_casts: u32,
    /// A hash of the pid of the supervisor under which the series began.
    first_supervisor: u32,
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
pub(crate) struct Verdict {
    pub(super) history: CrashHistory,
    /// `None` if the exit counts towards the restart limit.
    pub(super) recovery: Option<Recovery>,
}

impl CrashHistory {
    pub(super) const BYTES: usize = 10;

    /// Judges an exit under the supervisor with this hash. Returns `None` if the cast has not caused the exit.
    pub(crate) fn after(
        self,
        attempt: Attempt,
        supervisor: u32,
        reason: &ExitReason,
    ) -> Option<Verdict> {
        let class = reason.class();
        let is_superseded = class.is_of_store() || class.is_lost_name();
        if is_superseded || *reason == ExitReason::Shutdown {
            return None;
        }
        let casts = u32::try_from(attempt.inherited_casts).unwrap_or(u32::MAX);
        let is_first = self == Self::default();
        let first_supervisor = if is_first { supervisor } else { self.first_supervisor };
        let has_failed_over = supervisor != first_supervisor;
        let is_setback = !is_first && casts >= self.previous_casts;
        let allowance = EXEMPT_SETBACKS_MAX * if has_failed_over { 2 } else { 1 };
        let is_exempt_setback = is_setback && self.exempt_setbacks < allowance;
        let has_completed_cast = attempt.begun_casts > 1 || *reason == ExitReason::Normal;
        let futile_crashes = if has_completed_cast {
            0
        } else if has_failed_over {
            self.futile_crashes.max(FUTILE_CRASHES_MAX).saturating_add(1)
        } else {
            self.futile_crashes.saturating_add(u8::from(!is_setback))
        };
        let history = Self {
            futile_crashes,
            exempt_setbacks: self.exempt_setbacks + u8::from(is_exempt_setback),
            previous_casts: casts,
            first_supervisor,
        };
        let is_exempt = (!is_setback || is_exempt_setback) && !history.is_hopeless();
        let gives_way = !is_setback && futile_crashes == FUTILE_CRASHES_MAX;
        let recovery = if gives_way { Recovery::FailOver } else { Recovery::Restart };
        Some(Verdict { history, recovery: is_exempt.then_some(recovery) })
    }

    /// Whether the remaining casts become dead letters. Each further crash would lose one of them without a report.
    pub(super) const fn is_hopeless(self) -> bool {
        self.futile_crashes >= 2 * FUTILE_CRASHES_MAX
    }

    /// Combines the histories of two chunks. All but the first chunk of a backlog have the default.
    pub(crate) fn or(self, other: Self) -> Self {
        if self == Self::default() { other } else { self }
    }

    pub(super) const fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        let [futile_crashes, exempt_setbacks, c0, c1, c2, c3, supervisor @ ..] = bytes;
        Self {
            futile_crashes,
            exempt_setbacks,
            previous_casts: u32::from_le_bytes([c0, c1, c2, c3]),
            first_supervisor: u32::from_le_bytes(supervisor),
        }
    }

    pub(super) const fn to_bytes(self) -> [u8; Self::BYTES] {
        let [c0, c1, c2, c3] = self.previous_casts.to_le_bytes();
        let [s0, s1, s2, s3] = self.first_supervisor.to_le_bytes();
        [self.futile_crashes, self.exempt_setbacks, c0, c1, c2, c3, s0, s1, s2, s3]
    }
}
