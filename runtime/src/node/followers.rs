//! Notifies the node's own services of the end of an actor or session, before any actor is notified.
//!
//! A program that has got an actor's `Down` may go on to register its name anew. So the services that keep
//! names and groups are called first, on the thread that noticed the end: they must not block.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::actor::info::NodeEvent;
use crate::identity::{NodeId, NodeInstance};
use crate::node::Node;
use crate::pid::AnyPid;
use crate::reason::ExitReason;

/// Longest time that [`Node::connect`] waits for what the services of the other node share. 5 s: enough for some
/// million names; a node whose services do not answer is connected all the same.
const SHARED_WAIT_MAX: Duration = Duration::from_secs(5);

/// Longest time between two looks at what is still missing.
const LOOK_MAX: Duration = Duration::from_millis(4);

/// A service that keeps facts about actors and nodes.
pub trait Follower: Send + Sync {
    /// A session with another node is up, or has ended. Links and monitors that depended on it fail after
    /// this call.
    fn on_node(&self, event: &NodeEvent);

    /// An actor of another node has ended. Local actors that are linked to it or monitor it are notified
    /// after this call.
    fn on_end(&self, pid: &AnyPid);

    /// Whether facts of this connected node are still on their way.
    fn lacks(&self, peer: &NodeInstance) -> bool;
}

impl Node {
    /// Notifies a service of sessions and of the ends of remote actors, for as long as the node runs. The
    /// service first gets an `Up` for each current session.
    #[doc(hidden)]
    pub fn follow(&self, follower: Arc<dyn Follower>) {
        Arc::make_mut(&mut *self.followers().write()).push(Arc::clone(&follower));
        for up in self.sessions() {
            follower.on_node(&up);
            // The session may have ended in between: then its `Down` came before this `Up`.
            if let NodeEvent::Up { peer, hidden } = up
                && self.connected_instance(&peer.node).as_ref() != Some(&peer)
            {
                let reason = crate::reason::DownReason::Closed;
                follower.on_node(&NodeEvent::Down { peer, hidden, reason });
            }
        }
    }

    /// Calls `act` when a local actor has ended, before anything else is notified; at once if there is no
    /// such actor.
    #[doc(hidden)]
    pub fn at_end(&self, pid: &AnyPid, act: impl FnOnce() + Send + 'static) {
        self.at_end_unless(pid, || false, act);
    }

    /// As [`Node::at_end`], but `act` may be dropped once `is_obsolete` holds, so that a long-lived actor does not collect
    /// callbacks without limit. `is_obsolete` and that drop run under the actor's lock.
    #[doc(hidden)]
    pub fn at_end_unless(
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

    /// Has a local actor do something before it stops: when it is asked to or drained for the first time, `act` is called in
    /// place of that, and has to ask again. Kills, and the end of its parent, are not held up.
    #[doc(hidden)]
    pub fn at_stop(&self, pid: &AnyPid, act: impl FnOnce(&ExitReason) + Send + 'static) {
        if let Some(cell) = self.cell_of(pid) {
            cell.core().at_stop(Box::new(act));
        }
    }

    /// Waits until the services know what those of a connected node share, for at most [`SHARED_WAIT_MAX`].
    pub(super) async fn followers_know(&self, node: &NodeId) {
        let (end, mut pause) = (Instant::now() + SHARED_WAIT_MAX, Duration::from_micros(250));
        while self.lacks_facts_of(node) && Instant::now() < end {
            self.timeout(pause, pending::<()>()).await;
            pause = LOOK_MAX.min(2 * pause);
        }
    }

    /// Whether the services know what those of all connected nodes share.
    #[doc(hidden)]
    #[must_use]
    pub fn is_informed(&self) -> bool {
        !self.nodes().iter().any(|node| self.lacks_facts_of(node))
    }

    fn lacks_facts_of(&self, node: &NodeId) -> bool {
        let Some(peer) = self.connected_instance(node) else { return false };
        let followers = self.followers().read().clone();
        followers.iter().any(|follower| follower.lacks(&peer))
    }

    pub(crate) fn tell_followers(&self, tell: impl Fn(&dyn Follower)) {
        // Outside of the lock: followers send, and a send that fails may come back here.
        let followers = self.followers().read().clone();
        followers.iter().for_each(|follower| tell(&**follower));
    }
}
