//! Waiting until a node, or one of its services, is ready.

use std::time::Duration;

use tokio::task::coop::consume_budget;
use tokio::time::{Instant, Sleep, sleep};

/// The shortest time between two polls.
const POLL_MIN: Duration = Duration::from_micros(250);

/// The longest time between two polls.
const POLL_MAX: Duration = Duration::from_millis(20);

/// Within these bounds, the time to the next poll is the time waited so far divided by this number. The wait therefore
/// ends late by up to a sixteenth.
const POLL_DIVISOR: u32 = 16;

/// At most this much of the time between two polls counts as silence of the peers. It is five times [`POLL_MAX`].
const COUNTED_MAX: Duration = Duration::from_millis(100);

/// Waits until `is_ready` returns `true`. It polls at once, and then less and less often.
pub async fn until_ready(is_ready: impl Fn() -> bool) {
    consume_budget().await;
    let began = Instant::now();
    while !is_ready() {
        pause(began.elapsed()).await;
    }
}

/// Waits until the peers have answered. Returns `false` if they are silent for `silence_max`.
///
/// Time during which this thread was busy does not count, because answers may have been waiting unread.
pub(crate) async fn until_answered(silence_max: Duration, is_answered: impl Fn() -> bool) -> bool {
    let mut polled_at = Instant::now();
    let mut silence = Duration::ZERO;
    while !is_answered() {
        if silence >= silence_max {
            return false;
        }
        pause(silence).await;
        silence += std::mem::replace(&mut polled_at, Instant::now()).elapsed().min(COUNTED_MAX);
    }
    true
}

/// Sleeps until the next poll.
fn pause(waited: Duration) -> Sleep {
    sleep((waited / POLL_DIVISOR).clamp(POLL_MIN, POLL_MAX))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_short_wait_ends_soon_and_a_long_one_looks_seldom() {
        for (millis, late_max) in [(5, 1), (45, 3), (100, 7), (10_000, 20)] {
            let due = Instant::now() + Duration::from_millis(millis);
            let polls = Cell::new(0);
            until_ready(|| {
                polls.set(polls.get() + 1);
                Instant::now() >= due
            })
            .await;
            assert!(due.elapsed() <= Duration::from_millis(late_max), "{millis}");
            assert!(polls.get() <= 70 + millis / 20, "{millis}: {polls:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silence_ends_a_wait_but_a_busy_thread_does_not() {
        let began = Instant::now();
        let silence = Duration::from_secs(3);
        assert!(!until_answered(silence, || false).await);
        assert!((silence..=silence + POLL_MAX).contains(&began.elapsed()));
        let due = Instant::now() + 4 * silence;
        tokio::spawn(async {
            loop {
                // Simulates a thread that only rarely gets to poll its timers and sockets.
                tokio::time::advance(Duration::from_secs(2)).await;
            }
        });
        assert!(until_answered(silence, || Instant::now() >= due).await);
    }
}
