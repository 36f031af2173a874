//! Cheap timers for long timeouts, such as those of calls, nearly all of which are cancelled before they expire.
//!
//! Such a wait takes one slot, and does not read the clock. While any waits exist, a periodic sweep computes the expiry
//! of each new wait, and wakes the tasks whose wait has expired. A wait therefore expires at most two sweeps late, and
//! never early.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use slab::Slab;
use tokio::time::Instant;

use crate::diagnostics::awaiting::{self, Note};

/// The time between two sweeps.
pub(super) const SWEEP: Duration = Duration::from_millis(64);

/// Shorter timeouts use ordinary timers. The error of two sweeps is a sixteenth of this.
pub(super) const WAIT_MIN: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Waits {
    slots: Slab<Wait>,
    /// Whether the timer task is running sweeps.
    is_sweeping: bool,
}

#[derive(Debug)]
struct Wait {
    waker: Waker,
    timeout: Duration,
    /// When the wait expires, or `None` until the first sweep.
    expires_at: Option<Instant>,
    caller: Caller,
}

/// What is known here about the actor that waits.
#[derive(Debug)]
pub(super) enum Caller {
    /// No actor waits, or the future records its wait itself.
    Unknown,
    Noted(Note),
    /// The note has become this wait, which ends when the slot is freed.
    Recorded(Arc<awaiting::Wait>),
}

impl Waits {
    /// Begins a wait. Returns its slot, and whether the timer task must start sweeping.
    pub(super) fn begin(&mut self, timeout: Duration, waker: Waker) -> (usize, bool) {
        self.begin_for(Caller::Unknown, timeout, waker)
    }

    /// Like [`Waits::begin`], and keeps `caller` in the slot.
    #[inline]
    pub(super) fn begin_for(
        &mut self,
        caller: Caller,
        timeout: Duration,
        waker: Waker,
    ) -> (usize, bool) {
        let slot = self.slots.insert(Wait { waker, timeout, expires_at: None, caller });
        (slot, !std::mem::replace(&mut self.is_sweeping, true))
    }

    pub(super) fn take_caller(&mut self, slot: usize) -> Option<Caller> {
        Some(std::mem::replace(&mut self.slots.get_mut(slot)?.caller, Caller::Unknown))
    }

    /// Replaces each note with the wait that `record` makes of it.
    pub(super) fn record_notes(
        &mut self,
        record: &mut dyn FnMut(usize, Note) -> Option<Arc<awaiting::Wait>>,
    ) {
        for (slot, Wait { caller, .. }) in &mut self.slots {
            if let Caller::Noted(note) = caller {
                *caller = record(slot, *note).map_or(Caller::Unknown, Caller::Recorded);
            }
        }
    }

    /// Updates the waker of a wait. Returns its expiry, if a sweep has computed it.
    pub(super) fn renew(&mut self, slot: usize, waker: &Waker) -> Option<Instant> {
        let wait = self.slots.get_mut(slot)?;
        wait.waker.clone_from(waker);
        wait.expires_at
    }

    pub(super) fn waker(&self, slot: usize) -> Option<&Waker> {
        self.slots.get(slot).map(|wait| &wait.waker)
    }

    pub(super) fn end(&mut self, slot: usize) {
        self.slots.try_remove(slot);
    }

    /// Returns the wakers of the expired waits. The woken tasks remove their waits themselves.
    pub(super) fn sweep(&mut self, now: Instant) -> Vec<Waker> {
        self.is_sweeping = !self.slots.is_empty();
        if !self.is_sweeping && self.slots.capacity() > 1024 {
            self.slots = Slab::new();
        }
        let expired = self.slots.iter_mut().filter_map(|(_, wait)| match wait.expires_at {
            Some(expires_at) => (expires_at <= now).then(|| wait.waker.clone()),
            None => {
                wait.expires_at = Some(now.checked_add(wait.timeout)?);
                None
            }
        });
        expired.collect()
    }

    pub(super) fn is_sweeping(&self) -> bool {
        self.is_sweeping
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_is_over_after_its_time_and_within_two_sweeps() {
        let mut waits = Waits::default();
        let (slot, first) = waits.begin(WAIT_MIN, Waker::noop().clone());
        assert!(first && !waits.begin(WAIT_MIN * 9, Waker::noop().clone()).1);
        let mut now = Instant::now();
        let began = now;
        let mut over = 0;
        while over == 0 {
            now += SWEEP;
            over = waits.sweep(now).len();
        }
        assert!((WAIT_MIN..=WAIT_MIN + 2 * SWEEP).contains(&(now - began)));
        waits.end(slot);
        assert_eq!((waits.sweep(now).len(), waits.len()), (0, 1));
    }

    #[test]
    fn sweeps_end_when_nobody_waits() {
        let mut waits = Waits::default();
        let (slot, _) = waits.begin(WAIT_MIN, Waker::noop().clone());
        waits.sweep(Instant::now());
        assert!(waits.is_sweeping());
        waits.end(slot);
        waits.sweep(Instant::now());
        assert!(!waits.is_sweeping());
        assert!(waits.begin(WAIT_MIN, Waker::noop().clone()).1, "the driver is notified again");
    }
}
