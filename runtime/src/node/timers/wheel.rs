//! Timers ordered by their due time. This module is pure: time is passed in as ticks.

use slab::Slab;

use crate::ordered::{Entry, OrdMap};

/// A tick with room for more timers than this is freed as soon as it is empty.
const SPARE_SLOTS_MAX: usize = 64;

/// Timers grouped by the tick at which they are due. The cost of setting or cancelling one does not depend on how many
/// share its tick.
///
/// The key of a cancelled timer must not be used again, because another timer may reuse the slot until the tick has
/// passed. After that, no timer ever gets the same key. Ticks without timers are removed, except for `spare`.
#[derive(Debug)]
pub(super) struct Wheel<T> {
    ticks: OrdMap<u64, Slab<T>>,
    /// The tick that was emptied last. It is kept, because a cancelled timeout is often set again for the same tick.
    spare: Option<u64>,
    /// Every tick up to this one has been taken.
    passed: u64,
    /// The tick that the timer task sleeps until, or `None` if no timer is pending.
    awaited: Option<u64>,
    len: usize,
}

/// Identifies a timer within its wheel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WheelKey {
    tick: u64,
    slot: usize,
}

impl<T> Default for Wheel<T> {
    fn default() -> Self {
        Self { ticks: OrdMap::new(), spare: None, passed: 0, awaited: None, len: 0 }
    }
}

impl<T> Wheel<T> {
    /// Sets a timer, due no earlier than the next tick. Returns its key, and whether the timer task must be woken.
    pub(super) fn set(&mut self, tick: u64, timer: T) -> (WheelKey, bool) {
        let tick = tick.max(self.passed + 1);
        let slot = self.ticks.entry(tick).or_default().insert(timer);
        self.len += 1;
        let is_first = self.awaited.is_none_or(|awaited| tick < awaited);
        if is_first {
            self.awaited = Some(tick);
        }
        (WheelKey { tick, slot }, is_first)
    }

    /// Cancels a timer, unless it was due and has been taken.
    pub(super) fn cancel(&mut self, key: WheelKey) -> Option<T> {
        let timers = self.ticks.get_mut(&key.tick)?;
        let timer = timers.try_remove(key.slot)?;
        self.len -= 1;

        if timers.is_empty() && timers.capacity() > SPARE_SLOTS_MAX {
            self.ticks.remove(&key.tick);
        } else if timers.is_empty() {
            // Timers fire in the order of their slots, so those must be handed out from the start again.
            timers.clear();
            if self.spare != Some(key.tick) {
                self.remove_spare();
                self.spare = Some(key.tick);
            }
        }
        Some(timer)
    }

    fn remove_spare(&mut self) {
        if let Some(tick) = self.spare.take()
            && let Entry::Occupied(timers) = self.ticks.entry(tick)
            && timers.get().is_empty()
        {
            timers.remove();
        }
    }

    /// Cancels and returns all timers that match a predicate.
    pub(super) fn take_all(&mut self, is_wanted: impl Fn(&T) -> bool) -> Vec<T> {
        let keys = self.ticks.iter().flat_map(|(&tick, timers)| {
            let slots = timers.iter().filter(|(_, timer)| is_wanted(timer));
            slots.map(move |(slot, _)| WheelKey { tick, slot })
        });
        let keys: Vec<_> = keys.collect();
        keys.into_iter().filter_map(|key| self.cancel(key)).collect()
    }

    pub(super) fn find_mut(&mut self, key: WheelKey) -> Option<&mut T> {
        self.ticks.get_mut(&key.tick)?.get_mut(key.slot)
    }

    /// Takes the timers that are due at `now`, earliest first.
    pub(super) fn take_due(&mut self, now: u64) -> Vec<T> {
        let mut due = Vec::new();
        while let Some(entry) = self.ticks.first_entry()
            && *entry.key() <= now
        {
            let timers = entry.remove();
            self.len -= timers.len();
            due.extend(timers.into_iter().map(|(_, timer)| timer));
        }
        self.passed = self.passed.max(now);
        due
    }

    /// Returns the next tick to sleep until, if any. The timer task calls this just before it sleeps.
    pub(super) fn next(&mut self) -> Option<u64> {
        self.remove_spare();
        self.awaited = self.ticks.keys().next().copied();
        self.awaited
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn due_timers_come_once_and_earliest_first() {
        let mut wheel = Wheel::default();
        assert!(wheel.set(5, "five").1, "the driver has no deadline yet");
        assert!(!wheel.set(7, "seven").1, "the driver's deadline is earlier");
        assert!(wheel.set(3, "three").1, "the driver's deadline is later");
        assert_eq!(wheel.take_due(2), [""; 0]);
        assert_eq!(wheel.take_due(5), ["three", "five"]);
        assert_eq!((wheel.next(), wheel.len()), (Some(7), 1));
        assert_eq!(wheel.take_due(9), ["seven"]);
        assert_eq!((wheel.next(), wheel.len()), (None, 0));
    }

    #[test]
    fn only_one_emptied_tick_is_kept_and_its_new_timers_come_in_order() {
        let mut wheel = Wheel::default();
        for tick in 1..=5 {
            for (key, _) in [wheel.set(tick, "cancelled"), wheel.set(tick, "cancelled")] {
                wheel.cancel(key);
            }
        }
        assert_eq!(wheel.ticks.len(), 1);

        wheel.set(5, "first");
        wheel.set(5, "second");
        assert_eq!(wheel.next(), Some(5));
        assert_eq!(wheel.take_due(5), ["first", "second"]);
    }

    #[test]
    fn cancelled_timer_does_not_come_and_its_key_does_not_cancel_another() {
        let mut wheel = Wheel::default();
        let (key, _) = wheel.set(5, "first");
        assert_eq!(wheel.cancel(key), Some("first"));
        assert_eq!((wheel.next(), wheel.ticks.len()), (None, 0));
        wheel.set(6, "second");
        assert_eq!(wheel.take_due(6), ["second"]);
        // A timer for a tick that has passed is due at the next one, under another key.
        let (late, _) = wheel.set(5, "third");
        assert_eq!((wheel.cancel(key), wheel.len()), (None, 1));
        assert_eq!(wheel.cancel(late), Some("third"));
    }
}
