//! Notifies the node's built-in services when an actor exits or a session closes, before any actor is notified.
//!
//! A program that has received an actor's `Down` may immediately register that actor's name again. The services that
//! track names and groups are therefore called first. They run on the thread that noticed the event, and must not
//! block.

use std::sync::Arc;

use crate::actor::events::NodeEvent;
use crate::identity::{NodeId, NodeInstance};
use crate::node::Node;
use crate::pid::AnyPid;
use crate::proto::timeouts::SHARED_WAIT_MAX;
use crate::reason::ExitReason;

/// A lifecycle listener: a service that tracks state about actors and nodes. It is unrelated to a Raft follower.
pub trait Follower: Send + Sync {
    /// Called when a session with another node opens or closes. Links and monitors that depended on a closed session
    /// fail after this call.
    fn on_node(&self, event: &NodeEvent);

    /// Called when an actor on another node has exited. Local actors that are linked to it or monitor it are notified
    /// after this call.
    fn on_end(&self, pid: &AnyPid);

    /// Whether the service is still waiting for state from this connected node. A change must wake the node's waiters.
    fn lacks(&self, peer: &NodeInstance) -> bool;

    /// Whether the service has met the node's peers, and has all their data.
    fn is_ready(&self) -> bool {
        true
    }
}

impl Node {
    /// Subscribes a service to session events and to the exits of remote actors, for as long as the node runs. The
    /// service first gets an `Up` for each current session.
    pub(crate) fn follow(&self, follower: Arc<dyn Follower>) {
        Arc::make_mut(&mut *self.followers().write()).push(Arc::clone(&follower));
        for up in self.sessions() {
            follower.on_node(&up);
            // The session may have closed in the meantime, in which case its `Down` came before this `Up` and must be
            // repeated.
            if let NodeEvent::Up { peer, hidden } = up
                && self.connected_instance(&peer.node).as_ref() != Some(&peer)
            {
                let reason = crate::reason::DownReason::Closed;
                follower.on_node(&NodeEvent::Down { peer, hidden, reason });
            }
        }
    }

    /// Calls `act` when a local actor exits, before anything else is notified. If the actor does not exist, `act` is
    /// called immediately.
    pub(crate) fn at_end(&self, pid: &AnyPid, act: impl FnOnce() + Send + 'static) {
        self.at_end_unless(pid, || false, act);
    }

    /// Like [`Node::at_end`], but `act` may be dropped once `is_obsolete` returns `true`, so that a long-lived actor
    /// does not collect callbacks without limit. Both `is_obsolete` and that drop run under the actor's lock.
    pub(crate) fn at_end_unless(
        &self,
        pid: &AnyPid,
        is_obsolete: impl Fn() -> bool + Send + 'static,
        act: impl FnOnce() + Send + 'static,
    ) {
        match self.cell_of(pid) {
            Some(cell) => cell.core().at_end(Box::new(act), Box::new(is_obsolete)),
            None => act(),
        }
    }

    /// Intercepts the first request to stop or drain a local actor: `act` is called instead, and must repeat the
    /// request. Kills and the exit of the actor's parent are not intercepted.
    pub(crate) fn at_stop(&self, pid: &AnyPid, act: impl FnOnce(&ExitReason) + Send + 'static) {
        if let Some(cell) = self.cell_of(pid) {
            cell.core().at_stop(Box::new(act));
        }
    }

    /// Waits until the services have received the shared state of a connected node, for at most [`SHARED_WAIT_MAX`].
    pub(super) async fn wait_for_shared_state(&self, node: &NodeId) {
        self.state_waiters().within(SHARED_WAIT_MAX, || !self.awaits_state_of(node)).await;
    }

    /// Whether the services have received the shared state of all connected nodes.
    #[must_use]
    pub(crate) fn is_informed(&self) -> bool {
        !self.nodes().iter().any(|node| self.awaits_state_of(node))
    }

    /// Whether the services have the names and caches of the node's peers.
    pub(crate) fn has_peer_data(&self) -> bool {
        let followers = self.followers().read().clone();
        followers.iter().all(|follower| follower.is_ready())
    }

    fn awaits_state_of(&self, node: &NodeId) -> bool {
        let Some(peer) = self.connected_instance(node) else { return false };
        let followers = self.followers().read().clone();
        followers.iter().any(|follower| follower.lacks(&peer))
    }

    pub(crate) fn notify_followers(&self, notify: impl Fn(&dyn Follower)) {
        // Call the followers outside of the lock: they send messages, and a failed send may re-enter this function.
        let followers = self.followers().read().clone();
        for follower in &*followers {
            notify(&**follower);
        }
    }
}
