//! Which exits of a supervised singleton on inherited casts count towards the restart limit. Pure.
//!
//! In Erlang, an exit discards the mailbox, so a burst of bad messages counts as one failure. Here the casts survive, so the
//! exits that they cause are exempt, for as long as the actor works the backlog off.
//!
//! Invariant: a series of exempt exits ends. Each one either follows a new minimum of the backlog's size, or is one of a
//! bounded number of crashes since the last such minimum.

use crate::reason::ExitReason;

/// How many instances in a row may crash on inherited casts without making progress.
const FUTILE_CRASHES_MAX: u8 = 16;

/// Travels with a backlog, in the header of its first chunk. The default is that of a new backlog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct CrashHistory {
    /// How many instances in a row have crashed without making progress.
    futile_crashes: u8,
    /// The smallest number of casts that an instance of the series has inherited, or 0 before the first one.
    casts_min: u32,
}

/// What an instance did before it exited on an inherited cast.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    pub(super) inherited_casts: u64,
    /// Including the cast on which it exited.
    pub(super) begun_casts: u64,
}

impl CrashHistory {
    pub(super) const BYTES: usize = 5;

    /// Returns the history after an exit on an inherited cast, or `None` if the exit is not exempt.
    pub(super) fn after(self, attempt: Attempt, reason: &ExitReason) -> Option<Self> {
        let casts = u32::try_from(attempt.inherited_casts).unwrap_or(u32::MAX);
        let has_shrunk = self.casts_min == 0 || casts < self.casts_min;
        let casts_min = if has_shrunk { casts } else { self.casts_min };
        let progress = Self { futile_crashes: 0, casts_min };
        let is_superseded =
            [ExitReason::REPLACED, ExitReason::NAME_CONFLICT].contains(&reason.kind());
        if is_superseded || *reason == ExitReason::Shutdown {
            None
        } else if *reason == ExitReason::Normal {
            has_shrunk.then_some(progress)
        } else if has_shrunk && attempt.begun_casts > 1 {
            Some(progress)
        } else {
            Some(Self { futile_crashes: self.futile_crashes.saturating_add(1), casts_min })
        }
    }

    /// Whether the remaining casts become dead letters. Each further crash would lose one of them without a report.
    pub(super) const fn is_hopeless(self) -> bool {
        self.futile_crashes >= FUTILE_CRASHES_MAX
    }

    /// Combines the histories of two chunks. All but the first chunk of a backlog have the default.
    pub(super) fn or(self, other: Self) -> Self {
        if self == Self::default() { other } else { self }
    }

    pub(super) const fn from_bytes([futile_crashes, casts @ ..]: [u8; Self::BYTES]) -> Self {
        Self { futile_crashes, casts_min: u32::from_le_bytes(casts) }
    }

    pub(super) const fn to_bytes(self) -> [u8; Self::BYTES] {
        let [a, b, c, d] = self.casts_min.to_le_bytes();
        [self.futile_crashes, a, b, c, d]
    }
}
