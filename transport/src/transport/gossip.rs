//! How the transport starts, runs and leaves gossip membership.

use std::io;
use std::sync::Arc;

use starlings_runtime::internal::transport::{Carrier as _, Ingress};
use starlings_runtime::{BoxFuture, ConnectError, NodeId};
use tokio::time::timeout;

use super::{StartError, Transport};
use crate::hub::Hub;
use crate::membership::{self, Membership, MembershipConfig};
use crate::proto::session::GRACE;

impl Transport {
    /// Adds these addresses as gossip seeds. Does nothing if the node does not use gossip.
    pub fn join(&self, seeds: &[String]) {
        if let Some(membership) = &self.membership {
            membership.join(seeds);
        }
    }

    /// Takes part in gossip membership until the node shuts down, and then leaves the cluster. Completes at once if the
    /// config has no membership. [`Transport::start`] gives this future to the spawner; this method is for a spawner
    /// that dropped it.
    ///
    /// # Cancel safety
    /// The member list and the socket are preserved. Other members suspect this node until it is driven again.
    pub fn drive_membership(self: &Arc<Self>) -> BoxFuture<'static, ()> {
        match self.membership.clone() {
            Some(membership) => {
                self.hub.on_threads(Box::pin(membership::drive_membership(membership)))
            }
            None => Box::pin(std::future::ready(())),
        }
    }

    /// Whether the node still waits for its gossip seeds to send their members; `false` without gossip.
    #[must_use]
    pub fn is_joining(&self) -> bool {
        self.membership.as_ref().is_some_and(|membership| membership.is_joining())
    }

    /// Connects to a gossip member, as a message to it would. The session closes again when it is idle.
    ///
    /// # Errors
    /// Any [`ConnectError`].
    pub fn reach_member(
        &self,
        node: NodeId,
        address: String,
    ) -> BoxFuture<'static, Result<(), ConnectError>> {
        self.hub.learn_address(&node, address);
        self.reach(node)
    }
}

/// Starts gossip if the node is configured for it. If that fails, the hub is stopped.
pub(super) async fn start(
    hub: &Arc<Hub<Ingress>>,
    config: Option<MembershipConfig>,
) -> Result<Option<Arc<Membership<Ingress>>>, StartError> {
    let Some(config) = config else { return Ok(None) };
    let opening = Membership::open(hub.clone(), hub.settings.cookie.clone(), config);
    let error = match hub.settings.threads.run(opening).await {
        Some(Ok(membership)) => {
            hub.spawn("membership", Box::pin(membership::drive_membership(membership.clone())));
            return Ok(Some(membership));
        }
        Some(Err(error)) => error.into(),
        None => StartError::Threads(io::Error::other("the gossip task panicked")),
    };

    hub.stop();
    Err(error)
}

/// Waits until the sessions are `closed`, and gossip has announced that this node leaves.
pub(super) async fn leave_during(
    closed: impl Future<Output = ()>,
    membership: Option<Arc<Membership<Ingress>>>,
) {
    let left = async {
        if let Some(membership) = membership {
            // If the announcement times out, the other members still notice the departure, only later.
            let _ = timeout(GRACE, membership.left()).await;
        }
    };
    tokio::join!(closed, left);
}
