//! How many unacknowledged bytes may be in flight to one reader.
//!
//! A window that is too small leaves a long link idle. One that is too large fills the buffers of a slow link, where the
//! program's messages then wait behind it. So the window follows twice the bytes that the link delivers in its shortest round
//! trip: it doubles while batches meet no queue, and settles when they wait for as long as they travel.
//!
//! Source: the congestion window of TCP BBR.

use std::time::Duration;

use super::readers::{WINDOW_BYTES, WINDOW_BYTES_MAX};

/// The round trip below which the window does not grow. The smallest window then carries 250 MB/s, which is more than a
/// reader applies.
const LONG_ROUND_TRIP_MIN: Duration = Duration::from_millis(1);

/// How long a measurement of the link is used. The window then starts small again, which empties the queues, and so reveals
/// whether the link has become longer. Growing back takes four round trips.
const MEASUREMENT_AGE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Window {
    bytes: usize,
    round_trip_min: Duration,
    expires_at: Duration,
}

impl Default for Window {
    fn default() -> Self {
        Self { bytes: WINDOW_BYTES, round_trip_min: Duration::MAX, expires_at: Duration::ZERO }
    }
}

impl Window {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adapts the window to the acknowledgement of a batch. `delivered_bytes` were in flight once that batch had been sent.
    pub(super) fn on_acknowledged(
        &mut self,
        now: Duration,
        round_trip: Duration,
        delivered_bytes: usize,
    ) {
        if self.expires_at <= now {
            *self = Self {
                round_trip_min: round_trip,
                expires_at: now + MEASUREMENT_AGE_MAX,
                ..Self::default()
            };
            return;
        }

        self.round_trip_min = self.round_trip_min.min(round_trip);
        if self.round_trip_min < LONG_ROUND_TRIP_MIN {
            self.bytes = WINDOW_BYTES;
            return;
        }

        let on_link =
            delivered_bytes as u128 * self.round_trip_min.as_micros() / round_trip.as_micros();
        let target = usize::try_from(2 * on_link).unwrap_or(usize::MAX);
        // Without a queue, a low target only means that there was little to send.
        let has_queue = round_trip > 2 * self.round_trip_min;
        let bytes = if has_queue { target } else { target.max(self.bytes) };
        self.bytes = bytes.clamp(WINDOW_BYTES, WINDOW_BYTES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends full windows over a link for some round trips, and returns the size of each.
    fn sizes(
        window: &mut Window,
        now: &mut Duration,
        delay_ms: u64,
        bytes_per_ms: usize,
    ) -> Vec<usize> {
        let mut sizes = Vec::new();
        for _ in 0..8 {
            let sent = window.bytes();
            let round_trip = Duration::from_millis(delay_ms.max((sent / bytes_per_ms) as u64));
            *now += round_trip;
            window.on_acknowledged(*now, round_trip, sent);
            sizes.push(window.bytes());
        }
        sizes
    }

    fn first_sizes(delay_ms: u64, bytes_per_ms: usize) -> Vec<usize> {
        sizes(&mut Window::default(), &mut Duration::default(), delay_ms, bytes_per_ms)
    }

    #[test]
    fn the_window_doubles_on_a_long_link_up_to_its_limit() {
        let expected = [1, 2, 4, 8, 16, 16, 16, 16].map(|factor| factor * WINDOW_BYTES);
        assert_eq!(first_sizes(60, usize::MAX), expected);
        assert_eq!(expected.last(), Some(&WINDOW_BYTES_MAX));
    }

    #[test]
    fn the_window_holds_twice_what_a_slow_link_carries() {
        assert_eq!(first_sizes(64, 8 << 10).last(), Some(&(2 * 64 * (8 << 10))));
        assert_eq!(first_sizes(0, usize::MAX), [WINDOW_BYTES; 8]);
    }

    #[test]
    fn a_link_that_has_become_longer_is_measured_again() {
        let mut window = Window::default();
        let mut now = Duration::ZERO;
        sizes(&mut window, &mut now, 0, usize::MAX);
        now += MEASUREMENT_AGE_MAX;
        assert_eq!(sizes(&mut window, &mut now, 60, usize::MAX).last(), Some(&WINDOW_BYTES_MAX));
    }
}
