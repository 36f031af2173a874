//! Waiting for a condition, such as a change on another node becoming visible on this one.

use std::future::Future;
use std::panic::Location;
use std::time::Duration;

use starlings_runtime::internal::services::RetryPolicy;
use tokio::time::Instant;

/// The error that `until` returns if its condition does not become true in time.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the condition at {place} did not come true within {within:?}")]
pub struct NeverTrue {
    place: &'static Location<'static>,
    within: Duration,
}

/// Waits until a condition is true, for example until a name is registered, a group has its members, or a value has
/// arrived.
///
/// The condition is checked immediately, and then at growing intervals of up to 10 ms. Use this in tests, in examples
/// and during start-up. A running service should subscribe to the events of groups, caches and nodes instead.
///
/// ```
/// # use starlings::prelude::*;
/// # use std::time::Duration;
/// # async fn doc(node: Node) -> Result<(), Box<dyn std::error::Error>> {
/// starlings::until(Duration::from_secs(10), async || node.nodes().len() >= 2).await?;
/// # Ok(()) }
/// ```
///
/// In a spawned task, write the condition as `async move ||`. The compiler may reject a closure that borrows, with
/// "implementation of `Send` is not general enough".
///
/// # Errors
/// [`NeverTrue`] if the time runs out. The error names the source line that called `until`.
///
/// # Cancel safety
/// The future can be dropped at any time. A check of the condition that is in progress is dropped with it.
#[track_caller]
pub fn until(
    within: Duration,
    holds: impl AsyncFn() -> bool,
) -> impl Future<Output = Result<(), NeverTrue>> {
    let place = Location::caller();
    async move {
        let deadline = Instant::now() + within;
        let mut pauses = RetryPolicy::CONDITION.pauses();
        // The deadline also applies to a check that never returns.
        let polling = async {
            while !holds().await {
                tokio::time::sleep(pauses.next_pause()).await;
            }
        };
        tokio::time::timeout_at(deadline, polling).await.map_err(|_| NeverTrue { place, within })
    }
}
