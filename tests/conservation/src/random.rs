//! Seeded choices that work on any thread, with or without a world.

use std::time::Duration;

use starlings_fixtures::ms;
use tokio::time::sleep;

/// The generator SplitMix64.
#[derive(Debug)]
pub struct Random(pub u64);

impl Random {
    /// Draws a number below `end`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % end
    }

    /// Returns an independent generator.
    pub fn fork(&mut self) -> Self {
        Self(self.below(u64::MAX))
    }

    /// Draws one of the choices.
    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize].clone()
    }

    /// Returns a time in the order of a round trip.
    pub fn moment(&mut self) -> Duration {
        ms(1 + self.below(8))
    }

    /// Continues at once or after a moment, to vary the outcome of a race.
    pub async fn pause(&mut self) {
        if self.below(2) == 0 {
            sleep(self.moment()).await;
        }
    }
}
