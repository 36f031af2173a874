//! Which crashes of a supervised singleton on inherited casts count towards the restart limit. Pure.
//!
//! In Erlang, a crash discards the mailbox, so a burst of bad messages counts as one failure. Here the casts survive, and
//! a crash is exempt if its cast was already queued at the last crash that counted.
//!
//! Each crash uses up one cast. So if many instances in a row crash on their first cast, the actor probably cannot work on
//! this node, and the remaining casts are reported as dead letters instead of being lost one by one.

/// How many instances in a row may crash on the first cast that they inherit.
const FUTILE_CRASHES_MAX: u8 = 16;

/// Travels with a backlog, in the header of its first chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct CrashHistory {
    /// How many instances in a row have crashed on their first cast.
    futile_crashes: u8,
    /// How many casts at the front of the backlog were queued at the last exit that was not exempt.
    exempt_casts: u32,
}

impl CrashHistory {
    pub(super) const BYTES: usize = 5;

    /// The history after an exit that is not exempt, and leaves this many casts.
    pub(super) fn starting_with(casts: u64) -> Self {
        Self { futile_crashes: 0, exempt_casts: u32::try_from(casts).unwrap_or(u32::MAX) }
    }

    /// The history after an instance has exited on the last of the `taken` casts. Returns `None` if that cast is not exempt.
    pub(super) fn after_exit(self, taken: u64, is_crash: bool) -> Option<Self> {
        let exempt_casts = self.exempt_casts.checked_sub(u32::try_from(taken).ok()?)?;
        let is_futile = is_crash && taken == 1;
        let futile_crashes = if is_futile { self.futile_crashes.saturating_add(1) } else { 0 };
        Some(Self { futile_crashes, exempt_casts })
    }

    /// Whether the remaining casts become dead letters.
    pub(super) const fn is_hopeless(self) -> bool {
        self.futile_crashes >= FUTILE_CRASHES_MAX
    }

    /// Combines the histories of two chunks. All but the first chunk of a backlog have an empty one.
    pub(super) fn merged(self, other: Self) -> Self {
        Self {
            futile_crashes: self.futile_crashes.max(other.futile_crashes),
            exempt_casts: self.exempt_casts.max(other.exempt_casts),
        }
    }

    pub(super) const fn from_bytes([futile_crashes, casts @ ..]: [u8; Self::BYTES]) -> Self {
        Self { futile_crashes, exempt_casts: u32::from_le_bytes(casts) }
    }

    pub(super) const fn to_bytes(self) -> [u8; Self::BYTES] {
        let [a, b, c, d] = self.exempt_casts.to_le_bytes();
        [self.futile_crashes, a, b, c, d]
    }
}
