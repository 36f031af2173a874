//! Waiting for changes of other nodes, which show on this one shortly after.

use std::future::Future;
use std::panic::Location;
use std::time::Duration;

use tokio::time::Instant;

/// Time between the first two checks of a condition; it doubles up to [`LOOK_MAX`].
const LOOK_MIN: Duration = Duration::from_micros(100);

/// Longest time between two checks of a condition.
const LOOK_MAX: Duration = Duration::from_millis(10);

/// A condition did not come true in time.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the condition at {place} did not come true within {within:?}")]
pub struct NeverTrue {
    place: &'static Location<'static>,
    within: Duration,
}

/// Waits until a condition holds: a name is registered, a group has its members, a value has arrived.
///
/// Checks at once, then less and less often, up to every 10 ms. For tests, examples and start-up; a running
/// service uses the events of groups, caches and nodes.
///
/// ```
/// # use starlings::prelude::*;
/// # use std::time::Duration;
/// # async fn doc(node: Node) -> Result<(), Box<dyn std::error::Error>> {
/// let names = node.names();
/// starlings::until(Duration::from_secs(10), async || names.whereis("leader").is_some()).await?;
/// # Ok(()) }
/// ```
///
/// In a task that is spawned, give the condition what it needs with `async move ||`: the compiler may refuse one that
/// borrows, with "implementation of `Send` is not general enough".
///
/// # Errors
/// [`NeverTrue`], which names the line that called.
///
/// # Cancel safety
/// Nothing is lost. A call of the condition that is waiting is dropped.
#[track_caller]
pub fn until(
    within: Duration,
    holds: impl AsyncFn() -> bool,
) -> impl Future<Output = Result<(), NeverTrue>> {
    let place = Location::caller();
    async move {
        let deadline = Instant::now() + within;
        let mut wait = LOOK_MIN;
        // A condition that never returns also ends at the deadline.
        let looks = async {
            while !holds().await {
                tokio::time::sleep(wait).await;
                wait = LOOK_MAX.min(2 * wait);
            }
        };
        tokio::time::timeout_at(deadline, looks).await.map_err(|_| NeverTrue { place, within })
    }
}
