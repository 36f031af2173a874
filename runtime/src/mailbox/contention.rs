//! How senders on several threads share the lock of one mailbox.
//!
//! If the lock moves to another thread with each push, its cache lines move too, which costs several times as much as
//! the push. A sender that finds the lock held therefore backs off, and lets the other sender push alone for a while.
//! The backoff adapts to the number of pushes in the meantime, so that most senders wait for only a push or two.
//! Source: Agarwal and Cherian, "Adaptive backoff synchronization techniques", ISCA 1989.

use super::layout::{Locked, Shared};
use super::typed::State;
use super::{Item, Mailbox};
use crate::mailbox::queue::Queue;
use crate::sync::{AtomicU32, MutexGuard, Ordering, spin_loop};

/// The shortest backoff, in processor pauses of about 20 to 50 ns each. It is 0 under loom, where a pause only lets
/// other threads run, which loom tries anyway.
const PAUSES_MIN: u32 = if cfg!(starlings_loom) { 0 } else { 8 };

/// The longest backoff, in processor pauses. That is about 20 to 50 us, in which the other sender pushes a thousand
/// messages.
const PAUSES_MAX: u32 = if cfg!(starlings_loom) { 0 } else { 1024 };

/// How many pushes between two contended ones justify moving the lock to another thread. At this number, four senders
/// together push as fast as one. With fewer, the lock moves too often.
const PUSHES_AT_ONCE: u64 = 1024;

/// How many times a sender tries the lock before its thread is parked.
const TRIES_MAX: u32 = if cfg!(starlings_loom) { 1 } else { 4 };

/// How long a sender backs off from the lock. The time adapts to the number of pushes between contended ones.
#[derive(Debug)]
pub(super) struct Backoff(AtomicU32);

impl Backoff {
    #[inline]
    pub(super) fn new() -> Self {
        Self(AtomicU32::new(PAUSES_MIN))
    }

    fn pauses(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    fn pause(&self) {
        for _ in 0..self.pauses() {
            spin_loop();
        }
    }

    fn note_locked(&self, state: &mut State) {
        self.adapt(state.pushed.saturating_sub(state.pressure.contended_at));
        state.pressure.contended_at = state.pushed;
    }

    /// Adjusts the backoff to the number of pushes since a sender last had to back off.
    fn adapt(&self, pushes: u64) {
        let pauses = self.pauses();
        let pauses = if pushes < PUSHES_AT_ONCE { pauses * 2 } else { pauses / 2 };
        self.0.store(pauses.clamp(PAUSES_MIN, PAUSES_MAX), Ordering::Relaxed);
    }
}

impl<M: Send + 'static> Mailbox<M> {
    /// Takes the lock for a push, after another thread was found to hold it.
    #[cold]
    pub(super) fn lock_contended(&self) -> MutexGuard<'_, Locked<Queue<Item<M>>>> {
        let Shared { locked, backoff, .. } = &self.shared;
        let mut tries = 0;
        let mut locked = loop {
            if tries == TRIES_MAX {
                break locked.lock();
            }
            tries += 1;
            backoff.pause();
            if let Some(locked) = locked.try_lock() {
                break locked;
            }
        };

        backoff.note_locked(&mut locked.state);
        locked
    }
}

#[cfg(all(test, not(starlings_loom)))]
mod tests {
    use super::*;

    #[test]
    fn time_away_grows_with_contention_and_shrinks_without() {
        let backoff = Backoff::new();
        (0..20).for_each(|_| backoff.adapt(PUSHES_AT_ONCE - 1));
        assert_eq!(backoff.pauses(), PAUSES_MAX);
        backoff.adapt(PUSHES_AT_ONCE);
        assert_eq!(backoff.pauses(), PAUSES_MAX / 2);
        (0..20).for_each(|_| backoff.adapt(u64::MAX));
        assert_eq!(backoff.pauses(), PAUSES_MIN);
    }
}
