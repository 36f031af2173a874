//! Finds the entries that have not been used on this node for a while. Other replicas are not told of their eviction.
//!
//! Time is counted in steps. Each entry records the step of its latest use, and a sweep visits all entries once per step.

use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::table::PARTS;
use super::usage;

/// The number of steps for which an entry may be unused. It is evicted within one more step.
const STEPS: u8 = 8;

/// Shortest step.
const STEP_MIN: Duration = Duration::from_millis(10);

/// The number of entries that a sweep examines under one lock of the cache. Evicting all of them takes about 3 ms.
const SWEPT_AT_ONCE: usize = 2048;

/// The idle limit, as a clock that counts steps.
#[derive(Debug)]
pub(super) struct Idle {
    step: Duration,
    /// When step 0 began. All entries that existed then count as used in step 0.
    start: Duration,
    /// The current step. It wraps around at [`usage::STEPS`].
    current: AtomicU8,
}

/// The position of a sweep.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    pub(super) next: Duration,
    part: usize,
    /// The number of slices of the part that have yet to be examined.
    left: usize,
}

/// A range of the entries in one part of the table, in storage order.
#[derive(Debug, Clone, Copy)]
pub(super) struct Slice {
    pub(super) part: usize,
    pub(super) first: usize,
    pub(super) len: usize,
}

impl Idle {
    pub(super) fn new(now: Duration, longest: Duration) -> Self {
        let step = (longest / u32::from(STEPS)).max(STEP_MIN);
        Self { step, start: now, current: AtomicU8::new(0) }
    }

    fn advance(&self, now: Duration) {
        let step = now.saturating_sub(self.start).as_nanos() / self.step.as_nanos();
        let step = u8::try_from(step % u128::from(usage::STEPS)).unwrap_or_default();
        self.current.store(step, Relaxed);
    }

    /// The current step.
    pub(super) fn current(&self) -> u8 {
        self.current.load(Relaxed)
    }

    /// Whether an entry that was last used in the step `used` is due for eviction.
    pub(super) fn is_over(&self, used: u8) -> bool {
        (self.current() + usage::STEPS - used) % usage::STEPS > STEPS
    }

    /// Advances the sweep, and returns the slices to examine now in a table of this many entries.
    pub(super) fn sweep(
        &self,
        now: Duration,
        entries: usize,
        sweep: &mut Sweep,
    ) -> impl Iterator<Item = Slice> + use<> {
        self.advance(now);
        // Several parts of a small table, or one slice of a part of a large one.
        let parts = (PARTS * SWEPT_AT_ONCE / entries.max(1)).clamp(1, PARTS);
        let slices = entries.div_ceil(PARTS * SWEPT_AT_ONCE).max(1);
        // Start with the last slice, so that evictions do not shift the slices that are still to come.
        let slice = if sweep.left == 0 { slices } else { sweep.left.min(slices) } - 1;
        let first = sweep.part;
        sweep.left = slice;
        if slice == 0 {
            sweep.part = (first + parts) % PARTS;
        }
        let share = u32::try_from(PARTS.div_ceil(parts) * slices).unwrap_or(u32::MAX);
        sweep.next = now + self.step / share;
        let len = if slice + 1 == slices { usize::MAX } else { SWEPT_AT_ONCE };
        let slice = move |part| Slice { part: part % PARTS, first: slice * SWEPT_AT_ONCE, len };
        (first..first + parts).map(slice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: in each step everything is looked at, however large the table is, and never much at once.
    #[test]
    fn a_sweep_passes_over_all_in_one_step() {
        let second = Duration::from_secs(1);
        for entries in [0, 10, 100_000, 600_000, 10_000_000] {
            let idle = Idle::new(Duration::ZERO, 8 * second);
            let mut sweep = Sweep::default();
            let mut now = Duration::ZERO;
            let in_part = entries / PARTS;
            let mut seen = vec![0; PARTS];
            while now < second - Duration::from_micros(1) {
                let slices = idle.sweep(now, entries, &mut sweep).map(|slice| {
                    let looked_at = slice.len.min(in_part.saturating_sub(slice.first));
                    seen[slice.part] += looked_at;
                    looked_at
                });
                assert!(slices.sum::<usize>() <= SWEPT_AT_ONCE);
                assert!(sweep.next > now);
                now = sweep.next;
            }
            assert!(seen.iter().all(|seen| *seen >= in_part), "{entries}: {seen:?}");
        }
    }
}
