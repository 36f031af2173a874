//! Polling until a condition holds.

use std::time::Duration;

use tokio::task::coop::consume_budget;
use tokio::time::{Instant, sleep};

/// The shortest time between two polls.
const POLL_MIN: Duration = Duration::from_micros(250);

/// The longest time between two polls.
const POLL_MAX: Duration = Duration::from_millis(20);

/// Within these bounds, the time to the next poll is the time waited so far divided by this number. The wait therefore
/// ends late by up to a sixteenth.
const POLL_DIVISOR: u32 = 16;

/// Waits until `is_ready` returns `true`. It polls at once, and then less and less often.
#[deprecated = "use `Driver::until`, which is woken instead of polling, or `starlings::until` for any other condition"]
pub async fn until_ready(is_ready: impl Fn() -> bool) {
    consume_budget().await;
    let began = Instant::now();
    while !is_ready() {
        sleep((began.elapsed() / POLL_DIVISOR).clamp(POLL_MIN, POLL_MAX)).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    #[expect(deprecated, reason = "the function under test")]
    async fn a_short_wait_ends_soon_and_a_long_one_polls_rarely() {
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
}
