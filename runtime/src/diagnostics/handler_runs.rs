//! Tells reports how many handlers an actor has run, and whether it is making progress.
//!
//! Progress is any finished handler: of a message, a timer, a stream's item, a closure or another event. The handlers of a
//! *guest*, which is a ractor actor that runs in a task of its own, count as those of its host.

use std::time::Duration;

/// A snapshot of the handlers that an actor has run. Compare two of them to learn what has happened in between.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HandlerRuns {
    /// A wrapping count of the handlers that have begun in the actor's own task.
    pub(crate) begun: u32,
    /// Whether the last of them is known to have finished.
    pub(crate) is_between_handlers: bool,
    /// The sum of [`GuestRuns::finished`].
    pub(crate) of_guests: u64,
}

/// What a guest has done by itself, without a message from its host.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GuestRuns {
    pub(crate) finished: u64,
    /// The time since such a handler last began or finished.
    pub(crate) unchanged_for: Option<Duration>,
    /// Whether the host is waiting until the guest has handled its message.
    pub(crate) is_awaited: bool,
}

/// Lets the kernel ask a guest, whose type belongs to a later layer.
pub(crate) trait HasGuestRuns: Send + Sync {
    fn runs(&self) -> GuestRuns;
}

impl HandlerRuns {
    /// How many handlers the actor has begun since an earlier snapshot. The default snapshot stands for its start.
    #[must_use]
    pub fn count_since(&self, earlier: &Self) -> u64 {
        let own = match self.begun.wrapping_sub(earlier.begun) {
            // The count is one too high for a moment while a handler unpacks a message.
            u32::MAX => 0,
            count => count,
        };
        u64::from(own) + self.of_guests.saturating_sub(earlier.of_guests)
    }

    /// Whether the actor's own task has begun or finished a handler since an earlier snapshot.
    #[must_use]
    pub const fn has_moved_since(&self, earlier: &Self) -> bool {
        self.begun != earlier.begun || self.is_between_handlers != earlier.is_between_handlers
    }
}

/// Returns how long a host has gone without progress. `own` is the time that it has spent in its handler.
///
/// A guest's progress excuses only a host that waits for that guest, so a guest's timer does not hide a host that hangs.
/// A guest for which nobody waits is never stuck, because a ractor actor may run its main loop in a handler.
pub(crate) fn time_without_progress(
    mut own: Option<Duration>,
    guests: &[GuestRuns],
    is_terminating: bool,
) -> Option<Duration> {
    for guest in guests {
        let Some(unchanged_for) = guest.unchanged_for else { continue };
        if guest.is_awaited || is_terminating {
            own = own.map(|own| own.min(unchanged_for));
        }
    }
    own
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_survives_its_wrap() {
        let at = |begun| HandlerRuns { begun, ..HandlerRuns::default() };
        assert_eq!(at(3).count_since(&at(u32::MAX - 1)), 5);
        assert_eq!(at(3).count_since(&at(4)), 0);
    }

    #[test]
    fn a_guest_excuses_only_a_host_that_waits_for_it() {
        let [short, long] = [1, 60].map(|secs| Some(Duration::from_secs(secs)));
        let ticking = GuestRuns { finished: 9, unchanged_for: short, is_awaited: false };
        assert_eq!(time_without_progress(long, &[ticking], false), long);
        assert_eq!(time_without_progress(long, &[ticking], true), short);

        let awaited = GuestRuns { is_awaited: true, ..ticking };
        let looping = GuestRuns { unchanged_for: long, ..ticking };
        assert_eq!(time_without_progress(long, &[awaited], false), short);
        assert_eq!(time_without_progress(None, &[looping], false), None);
    }
}
