//! The random streams of a run.
//!
//! A node has one stream for all purposes. Separate streams would not keep a seed's run stable when the code changes,
//! because any change also alters the order of tasks.

use std::ops::RangeInclusive;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt as _, SeedableRng as _};

/// A stream of random numbers. Each part of a world has its own, so that a draw in one part changes no other.
pub(crate) type Random = Xoshiro256PlusPlus;

/// The stream from which all others of a run are derived.
pub(crate) fn of_seed(seed: u64) -> Random {
    Random::seed_from_u64(seed)
}

/// Derives a new stream.
pub(crate) fn fork(parent: &mut Random) -> Random {
    Random::from_rng(parent)
}

/// Draws a whole number of milliseconds from a range.
pub(crate) fn whole_millis(random: &mut Random, range: &RangeInclusive<Duration>) -> Duration {
    let millis = |time: &Duration| u64::from(u32::try_from(time.as_millis()).unwrap_or(u32::MAX));
    Duration::from_millis(random.random_range(millis(range.start())..=millis(range.end())))
}
