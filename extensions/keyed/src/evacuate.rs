//! Moving all keyed actors off a node that keeps running.

use std::time::Duration;

use starlings_runtime::internal::hosting::NodeForHosting;
use starlings_runtime::{CALL_TIMEOUT_MAX, Node, Pid};
use tokio::time::timeout;

use crate::error::KeyedError;
use crate::host::{Host, HostMethods as _};
use crate::service;

/// How long an evacuation waits for the casts that are queued on its node, once the actors have left.
const FLUSH_WAIT_MAX: Duration = Duration::from_secs(15);

/// Adds methods to `Node` that empty it of keyed actors without stopping it, for example before maintenance.
#[doc(alias("cordon", "decommission"))]
pub trait Evacuate {
    /// Moves all keyed actors of this node to other nodes, and waits until the last one has exited and other nodes serve all
    /// shards. By then, their handoff state and the casts that they have sent or left are on other nodes too.
    ///
    /// The node takes shards again when [`Evacuate::resume_keys`] is called, when its `Keyed` child restarts, or when the
    /// last other host withdraws too. An evacuated node can still send to keys, and its singletons stay where they are.
    ///
    /// To keep the keys available, the node also takes a kind's shards again if its evacuation fails. Call this again
    /// once other nodes are back. A node that merely loses its connections to the other hosts stays empty, even if they
    /// have crashed.
    ///
    /// # Errors
    /// `Unavailable` if no other node hosts one of the keyed actor types. The actors of that type stay here, and those of
    /// the other types move. Also `Unavailable` if `resume_keys` is called before the evacuation is complete. `Undelivered` if
    /// the actors have moved, but a cast has become a dead letter on this node meanwhile, or is still queued on it 15 s later.
    ///
    /// # Cancel safety
    /// Once polled, the evacuation continues even if the future is dropped.
    fn evacuate_keys(&self) -> impl Future<Output = Result<(), KeyedError>> + Send;

    /// Lets this node take shards again. It gets its share at the next rebalancing, 10 s later. Residents with checkpoints
    /// also wait until 60 s have passed since the evacuation.
    fn resume_keys(&self);
}

impl Evacuate for Node {
    async fn evacuate_keys(&self) -> Result<(), KeyedError> {
        let ask = |(kind, host): (String, Pid<Host>)| {
            (kind, host.evacuate().timeout(CALL_TIMEOUT_MAX).send())
        };
        let dead_letters = self.dead_letters();
        let mut outcome = Ok(());
        for (kind, answer) in own_hosts(self).into_iter().map(ask).collect::<Vec<_>>() {
            // A host that has exited has no actors either.
            if answer.await == Ok(false) {
                outcome = Err(KeyedError::Unavailable(kind));
            }
        }
        outcome?;
        let is_flushed = timeout(FLUSH_WAIT_MAX, self.flush_routers()).await.is_ok();
        if is_flushed && dead_letters.is_empty() { Ok(()) } else { Err(KeyedError::Undelivered) }
    }

    fn resume_keys(&self) {
        for (_, host) in &own_hosts(self) {
            drop(host.resume());
        }
    }
}

fn own_hosts(node: &Node) -> Vec<(String, Pid<Host>)> {
    service::of(node).read(|state| {
        state.own_hosts().map(|(kind, host)| (kind.as_str().to_owned(), node.pid(host))).collect()
    })
}
