//! Lets this node's writes reach the other replicas before an exiting actor makes way for its successor.

use std::sync::atomic::Ordering;
use std::time::Duration;

use starlings_runtime::{BoxFuture, Node};
use tokio::time::Instant;

use super::{Cache, Confirm, open};

/// How long an exit waits. It is half of the time for which `find_or_start` lets an actor wait for an exiting owner. On a
/// slower link, the writes still have that much of a lead over the news of the exit.
const FLUSH_WAIT_MAX: Duration = Duration::from_millis(250);

/// Returns the wait for the program's caches, or `None` if the connected replicas have all of this node's writes.
pub(super) fn flush(node: &Node) -> Option<BoxFuture<'static, ()>> {
    let caches = open::of_program(node).into_iter();
    let flushes: Vec<_> = caches.filter_map(Flush::of).collect();
    if flushes.is_empty() {
        return None;
    }

    Some(Box::pin(async move {
        let deadline = Instant::now() + FLUSH_WAIT_MAX;
        for flush in flushes {
            flush.wait_until(deadline).await;
        }
    }))
}

/// The writes of one cache that an exit waits for.
struct Flush {
    cache: Cache,
    by: Confirm,
    written: u64,
}

impl Flush {
    fn of(cache: Cache) -> Option<Self> {
        let overdue = cache.driver.effects().overdue_write.load(Ordering::Relaxed);
        let (by, written) = cache.driver.read(|state| {
            // A supervisor stops its children in turn, so only the first exit may wait for a replica that is frozen.
            let tally = Confirm::Connected.tally(state, overdue);
            let is_stalled = overdue > 0 && !tally.is_enough();
            let by = if is_stalled { Confirm::Nodes(tally.has) } else { Confirm::Connected };

            let written = state.number();
            (written > 0 && !by.tally(state, written).is_enough()).then_some((by, written))
        })?;
        Some(Self { cache, by, written })
    }

    async fn wait_until(self, deadline: Instant) {
        let within = deadline.saturating_duration_since(Instant::now());
        if self.cache.confirm(self.by, within).await.is_err() {
            self.cache.driver.effects().overdue_write.fetch_max(self.written, Ordering::Relaxed);
        }
    }
}
