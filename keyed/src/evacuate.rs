//! Moving all keyed actors off a node that keeps running.

use starlings_runtime::service::CAST_WAIT_MAX;
use starlings_runtime::{CALL_TIMEOUT_MAX, Node, Pid};
use tokio::time::Instant;

use crate::error::KeyedError;
use crate::host::{Host, HostMethods as _};
use crate::service;

/// Adds methods to `Node` that empty it of keyed actors without stopping it, for example before maintenance.
#[doc(alias("cordon", "decommission"))]
pub trait Evacuate {
    /// Moves all keyed actors of this node to other nodes, and waits until the last one has exited and other nodes serve all
    /// shards. By then, their handoff state and the casts that they have sent or left are on other nodes too.
    ///
    /// The node takes shards again when [`Evacuate::resume_keys`] is called, when its `Keyed` child restarts, or when the
    /// last other host withdraws too. An evacuated node can still send to keys, and its singletons stay where they are.
    ///
    /// # Errors
    /// `Unavailable` if no other node hosts one of the keyed actor types. The actors of that type stay here, and those of
    /// the other types move. Also `Unavailable` if `resume_keys` is called before the evacuation is complete. `Undelivered` if
    /// the actors have moved, but casts to keys or names are still queued on this node 15 s later.
    ///
    /// # Cancel safety
    /// Once polled, the evacuation continues even if the future is dropped.
    fn evacuate_keys(&self) -> impl Future<Output = Result<(), KeyedError>> + Send;

    /// Lets this node take shards again. It gets its share at the next rebalancing, 10 s later.
    fn resume_keys(&self);
}

impl Evacuate for Node {
    async fn evacuate_keys(&self) -> Result<(), KeyedError> {
        let ask = |(kind, host): (String, Pid<Host>)| {
            (kind, host.evacuate().timeout(CALL_TIMEOUT_MAX).send())
        };
        let mut outcome = Ok(());
        for (kind, answer) in own_hosts(self).into_iter().map(ask).collect::<Vec<_>>() {
            // A host that has exited has no actors either.
            if answer.await == Ok(false) {
                outcome = Err(KeyedError::Unavailable(kind));
            }
        }
        outcome?;
        // A cast that expires leaves its queue too, which must not count as a delivery.
        let deadline = Instant::now() + CAST_WAIT_MAX / 2;
        while !self.flush_routers().await {
            if deadline <= Instant::now() {
                return Err(KeyedError::Undelivered);
            }
        }
        Ok(())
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
