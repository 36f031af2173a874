//! Waiting until other nodes have what this one has written.

use std::time::Duration;

use starlings_replication::Services;
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, timeout};

use super::{Cache, CacheError};
use crate::proto::state::State;

/// How many nodes have to have a write. This node counts.
///
/// The nodes of a cache are those that are connected, and those that were lost within 24 hours and were not started again.
/// One that was shut down or has closed the cache is none of them. A node that was started again counts those that it has met
/// since: until then, only [`Confirm::Nodes`] waits for others.
///
/// One with a bound counts when it has a write, and may drop it later.
///
/// A confirmed write is on these nodes, and is not decided by them: a later write wins everywhere, also one of a node that
/// was cut off meanwhile and was not confirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Confirm {
    /// At least this number of nodes.
    Nodes(usize),
    /// More than half of the nodes of the cache.
    Majority,
    /// All nodes of the cache.
    All,
}

impl Confirm {
    const fn needed(self, nodes: usize) -> usize {
        match self {
            Self::Nodes(count) => count,
            Self::Majority => nodes / 2 + 1,
            Self::All => nodes,
        }
    }
}

/// Has other replicas acknowledge at once while it lives.
struct Awaited<'a>(&'a Cache);

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        self.0.driver.apply(|state, _, _| state.end_waiting());
    }
}

impl Cache {
    /// Waits until the number of nodes given by `by` have received every write that this node has made so far.
    ///
    /// # Errors
    /// `Unconfirmed` if `within` passes first. The writes are not rolled back: other nodes may have them, or receive them
    /// later. `NotOpen` if the cache is closed or the node is shutting down; the latest writes may then not have been made.
    pub async fn confirm(&self, by: Confirm, within: Duration) -> Result<(), CacheError> {
        let begun = Instant::now();
        consume_budget().await;
        let written = self.apply(|state, now, outbox| {
            state.begin_waiting(now.at, outbox);
            state.number()
        })?;
        let _awaited = Awaited(self);
        // Before that, it is not known how many there are.
        let services = Services::of(self.driver.node());
        let is_counted =
            matches!(by, Confirm::Nodes(_)) || timeout(within, services.met()).await.is_ok();
        loop {
            let confirmed = self.driver.effects().confirmed.notified();
            let mut confirmed = std::pin::pin!(confirmed);
            confirmed.as_mut().enable();
            let (has, all) = self.driver.read(|state: &State| state.confirmed(written));
            let needs = by.needed(all).max(if is_counted { 0 } else { has + 1 });
            if has >= needs {
                return Ok(());
            }
            if timeout(within.saturating_sub(begun.elapsed()), confirmed).await.is_err() {
                return Err(CacheError::Unconfirmed { has, needs });
            }
        }
    }
}
