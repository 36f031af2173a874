//! Waiting until a node, or one of its services, is ready.

use std::time::Duration;

use tokio::task::coop::consume_budget;
use tokio::time::{Instant, Sleep, sleep};

/// Shortest time between two looks.
const LOOK_MIN: Duration = Duration::from_micros(250);

/// Longest time between two looks.
const LOOK_MAX: Duration = Duration::from_millis(20);

/// Between these bounds, a look comes after this part of the time waited so far: a sixteenth. The wait ends late by as much.
const LOOK_PART: u32 = 16;

/// Most that the time between two looks counts as silence of others. Five times [`LOOK_MAX`].
const COUNTED_MAX: Duration = Duration::from_millis(100);

/// Waits until something is ready: looks at once, and then less and less often.
pub async fn until_ready(is_ready: impl Fn() -> bool) {
    consume_budget().await;
    let began = Instant::now();
    while !is_ready() {
        pause(began.elapsed()).await;
    }
}

/// Waits until others have answered; `false` if they are silent for `silence_max`.
///
/// Time in which this thread was busy does not count: their answers wait unread meanwhile.
pub(crate) async fn until_answered(silence_max: Duration, is_answered: impl Fn() -> bool) -> bool {
    let (mut looked, mut silence) = (Instant::now(), Duration::ZERO);
    while !is_answered() {
        if silence >= silence_max {
            return false;
        }
        pause(silence).await;
        silence += std::mem::replace(&mut looked, Instant::now()).elapsed().min(COUNTED_MAX);
    }
    true
}

/// The time until the next look.
fn pause(waited: Duration) -> Sleep {
    sleep((waited / LOOK_PART).clamp(LOOK_MIN, LOOK_MAX))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_short_wait_ends_soon_and_a_long_one_looks_seldom() {
        for (millis, late_max) in [(5, 1), (45, 3), (100, 7), (10_000, 20)] {
            let (due, looks) = (Instant::now() + Duration::from_millis(millis), Cell::new(0));
            until_ready(|| {
                looks.set(looks.get() + 1);
                Instant::now() >= due
            })
            .await;
            assert!(due.elapsed() <= Duration::from_millis(late_max), "{millis}");
            assert!(looks.get() <= 70 + millis / 20, "{millis}: {looks:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silence_ends_a_wait_but_a_busy_thread_does_not() {
        let (began, silence) = (Instant::now(), Duration::from_secs(3));
        assert!(!until_answered(silence, || false).await);
        assert!((silence..=silence + LOOK_MAX).contains(&began.elapsed()));
        let due = Instant::now() + 4 * silence;
        tokio::spawn(async {
            loop {
                // As a thread does that comes to its timers and sockets only so often.
                tokio::time::advance(Duration::from_secs(2)).await;
            }
        });
        assert!(until_answered(silence, || Instant::now() >= due).await);
    }
}
