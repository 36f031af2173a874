//! Flow control: how many bytes may be in flight to one node. Entries, snapshots and submitted writes all use it.
//!
//! Whenever the window is full, the time until all of it is acknowledged is measured. A short time doubles the window. A long
//! time or a loss halves it, so that heartbeats and lease renewals never queue behind more than a second or two of data.

use std::time::Duration;

use super::Sizes;

/// The smallest window, in full-size messages: 256 KiB by default.
const MESSAGES_MIN: u64 = 8;

/// How often the window can double: up to 8 MiB by default, which is an eighth of what a connection may queue.
const DOUBLINGS_MAX: u32 = 5;

/// The most messages of full size that are ever in flight.
pub(super) const MESSAGES_MAX: u64 = MESSAGES_MIN << DOUBLINGS_MAX;

/// A full window grows if it is acknowledged within one and a half times the shortest such time, which is limited to this
/// range. It shrinks if it takes twice as long. The shortest time includes the round trip and the disks.
const DRAIN_SHORT_MIN: Duration = Duration::from_millis(400);
const DRAIN_SHORT_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(super) struct Window {
    doublings: u32,
    drain_min: Duration,
    sample: Option<Sample>,
}

#[derive(Debug, Clone, Copy)]
struct Sample {
    full_at: Duration,
    /// The number of the last entry, piece or request that was in flight then.
    last: u64,
}

impl Window {
    pub(super) const fn new() -> Self {
        Self { doublings: 0, drain_min: DRAIN_SHORT_MAX, sample: None }
    }

    /// The size in messages of full size.
    pub(super) const fn messages(&self) -> u64 {
        MESSAGES_MIN << self.doublings
    }

    pub(super) const fn bytes(&self, sizes: &Sizes) -> u64 {
        self.messages() * sizes.message_bytes
    }

    /// The sender has more to send, and waits for room. `last` is the number of what it has sent last.
    pub(super) fn on_full(&mut self, now: Duration, last: u64) {
        self.sample.get_or_insert(Sample { full_at: now, last });
    }

    /// Everything up to this number has been acknowledged.
    pub(super) fn on_acknowledged(&mut self, now: Duration, number: u64) {
        let Some(sample) = self.sample.take_if(|sample| sample.last <= number) else { return };
        let drain = now.saturating_sub(sample.full_at);
        self.drain_min = self.drain_min.min(drain);
        let short = (self.drain_min * 3 / 2).clamp(DRAIN_SHORT_MIN, DRAIN_SHORT_MAX);
        if drain <= short {
            self.doublings = DOUBLINGS_MAX.min(self.doublings + 1);
        } else if drain > 2 * short {
            self.on_loss();
        }
    }

    pub(super) const fn on_loss(&mut self) {
        self.doublings = self.doublings.saturating_sub(1);
        self.sample = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the size of the window after it has been full for some rounds, on a link with this delay and bandwidth.
    fn settled(round_trip: Duration, messages_per_second: u32) -> u64 {
        let mut window = Window::new();
        let mut now = Duration::ZERO;
        for round in 0..20 {
            window.on_full(now, round);
            let messages = u32::try_from(window.messages()).unwrap();
            now += round_trip + Duration::from_secs(1) * messages / messages_per_second;
            window.on_acknowledged(now, round);
        }
        window.messages()
    }

    #[test]
    fn the_window_grows_on_a_distant_link_and_stays_small_on_a_slow_one() {
        assert_eq!(settled(Duration::from_millis(80), 100_000), MESSAGES_MAX);
        assert_eq!(settled(Duration::from_millis(600), 100_000), MESSAGES_MAX);
        assert!(settled(Duration::from_millis(1), 100) <= 128);
        assert_eq!(settled(Duration::from_millis(1), 4), MESSAGES_MIN);
    }

    #[test]
    fn a_long_delay_and_a_loss_each_halve_the_window() {
        let mut window = Window { doublings: 2, ..Window::new() };
        window.on_full(Duration::ZERO, 7);
        window.on_acknowledged(DRAIN_SHORT_MIN, 6);
        window.on_acknowledged(3 * DRAIN_SHORT_MAX, 7);
        assert_eq!(window.messages(), 2 * MESSAGES_MIN);
        window.on_loss();
        assert_eq!(window.messages(), MESSAGES_MIN);
    }
}
