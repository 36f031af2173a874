//! The connected nodes, and the subscribers to their comings and goings.
//!
//! One lock covers both. So a subscriber's snapshot and its later events have no gap and no duplicate, and
//! events come in the order in which nodes came and went.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::broadcast;

use crate::actor::Remote;
use crate::actor::info::{Info, NodeEvent};
use crate::identity::{NodeId, NodeInstance};
use crate::node::Node;
use crate::node::journal::Topic;
use crate::reason::DownReason;
use crate::remote::peer::{Peer, Session};

/// Node events kept for a [`Node::node_events`] receiver that lags. Count. Beyond it, the receiver gets the
/// number of events that it missed.
const NODE_EVENTS_KEPT: usize = 1024;

/// Disconnected nodes that can still be sent to by their name alone. Count. Beyond it, the node that
/// disconnected first is forgotten.
const GONE_KEPT: usize = 4096;

#[derive(Debug)]
pub(crate) struct Membership {
    up: BTreeMap<NodeId, Connected>,
    /// The serials of the actors that monitor nodes, each with the value of `gone` when it subscribed. An
    /// actor that subscribed after a node had gone did not see its `Up`, and must not get its `Down`.
    subscribers: BTreeMap<u64, u64>,
    gone: u64,
    /// The last life of each node that has gone.
    last: BTreeMap<NodeId, Gone>,
    events: broadcast::Sender<NodeEvent>,
}

#[derive(Debug)]
struct Connected {
    peer: Arc<Peer>,
    hidden: bool,
}

#[derive(Debug)]
struct Gone {
    peer: Arc<Peer>,
    /// The value of `Membership::gone` then.
    moment: u64,
    /// Why its last session ended.
    reason: DownReason,
}

impl Connected {
    fn event(&self) -> NodeEvent {
        NodeEvent::Up { peer: self.peer.instance().clone(), hidden: self.hidden }
    }
}

impl Default for Membership {
    fn default() -> Self {
        let (events, _) = broadcast::channel(NODE_EVENTS_KEPT);
        let (up, subscribers, last) = Default::default();
        Self { up, subscribers, gone: 0, last, events }
    }
}

impl Membership {
    /// Notes that a node has gone, and returns the new value of `gone`.
    fn remove(&mut self, peer: &Arc<Peer>, reason: &DownReason) -> u64 {
        let node = &peer.instance().node;
        self.gone += 1;
        if self.up.get(node).is_some_and(|up| Arc::ptr_eq(&up.peer, peer)) {
            self.up.remove(node);
            let (peer, reason) = (Arc::clone(peer), reason.clone());
            self.last.insert(node.clone(), Gone { peer, moment: self.gone, reason });
        }
        if self.last.len() > GONE_KEPT {
            let first = self.last.iter().min_by_key(|(_, gone)| gone.moment);
            let first = first.map(|(node, _)| node.clone());
            first.and_then(|node| self.last.remove(&node));
        }
        self.gone
    }

    /// Whether the last session with this life of a node was closed because it was idle.
    fn is_idle(&self, peer: &Arc<Peer>) -> bool {
        let last = self.last.get(&peer.instance().node);
        last.is_some_and(|gone| gone.reason == DownReason::Idle && Arc::ptr_eq(&gone.peer, peer))
    }

    /// Sends an event to the actors that subscribed before `gone` had the value `moment`.
    fn publish(&mut self, node: &Node, event: &NodeEvent, moment: u64) {
        let _ = self.events.send(event.clone());
        for (serial, _) in self.subscribers.iter().filter(|(_, since)| **since < moment) {
            if let Some(cell) = node.cell(*serial) {
                cell.push_info(Info::new(event.clone()));
            }
        }
    }
}

/// Whether a session has ended although both nodes wanted to keep it.
const fn is_failure(reason: &DownReason) -> bool {
    !matches!(reason, DownReason::Idle | DownReason::Shutdown)
}

impl Node {
    /// Returns the sorted names of the connected nodes, except hidden ones.
    #[must_use]
    pub fn nodes(&self) -> Vec<NodeId> {
        self.connected(|hidden| !hidden)
    }

    /// Returns the sorted names of the connected hidden nodes.
    #[must_use]
    pub fn hidden_nodes(&self) -> Vec<NodeId> {
        self.connected(|hidden| hidden)
    }

    /// An `Up` for each current session.
    pub(crate) fn sessions(&self) -> Vec<NodeEvent> {
        let membership = self.membership().lock();
        membership.up.values().map(Connected::event).collect()
    }

    fn connected(&self, wanted: impl Fn(bool) -> bool) -> Vec<NodeId> {
        let membership = self.membership().lock();
        let wanted = membership.up.iter().filter(|(_, connected)| wanted(connected.hidden));
        wanted.map(|(node, _)| node.clone()).collect()
    }

    /// Returns the incarnation of `node` that this node has a session with, if there is one.
    #[must_use]
    pub fn connected_instance(&self, node: &NodeId) -> Option<NodeInstance> {
        self.connected_peer(node).map(|peer| peer.instance().clone())
    }

    /// Subscribes to nodes connecting and disconnecting, for code that is not an actor. This receiver can lag and miss
    /// events; actors should use `Cx::monitor_nodes`, which cannot.
    #[must_use]
    pub fn node_events(&self) -> broadcast::Receiver<NodeEvent> {
        self.membership().lock().events.subscribe()
    }

    /// Returns the spawnable actor types that a connected node has announced, or `None` if that node is not connected.
    #[must_use]
    pub fn types_of(&self, node: &NodeId) -> Option<Vec<String>> {
        if node == self.name() {
            return Some(self.spawnable_names());
        }
        let session = self.connected_peer(node)?.session()?;
        Some(session.schemas.types.iter().cloned().collect())
    }

    /// Whether a connected life of a node announced all methods of `A`.
    #[doc(hidden)]
    #[must_use]
    pub fn knows_methods_of<A: Remote>(&self, peer: &NodeInstance) -> bool {
        let connected = self.connected_peer(&peer.node).filter(|found| found.instance() == peer);
        let session = connected.and_then(|peer| peer.session());
        session.is_some_and(|session| A::methods().iter().all(|m| session.schemas.has(m.key)))
    }

    pub(crate) fn connected_peer(&self, node: &NodeId) -> Option<Arc<Peer>> {
        self.membership().lock().up.get(node).map(|connected| Arc::clone(&connected.peer))
    }

    /// The life of `node` that this node is connected with, or was last. Sending to it establishes a
    /// session, where that is allowed.
    pub(crate) fn last_peer(&self, node: &NodeId) -> Option<Arc<Peer>> {
        let membership = self.membership().lock();
        let up = membership.up.get(node).map(|connected| &connected.peer);
        up.or_else(|| membership.last.get(node).map(|gone| &gone.peer)).cloned()
    }

    /// Whether a node that is not hidden is connected, or any node has been.
    pub(super) fn has_had_peers(&self) -> bool {
        let membership = self.membership().lock();
        membership.up.values().any(|up| !up.hidden) || !membership.last.is_empty()
    }

    /// How many sessions have ended so far.
    pub(super) fn count_ended_sessions(&self) -> u64 {
        self.membership().lock().gone
    }

    /// Whether a node has fallen silent after [`Node::count_ended_sessions`] returned `count`, and is not back.
    pub(super) fn misses_node_since(&self, count: u64) -> bool {
        let is_missed = |it: &Gone| it.moment > count && it.reason == DownReason::HeartbeatTimeout;
        self.membership().lock().last.values().any(is_missed)
    }

    /// Whether this life of a node is out of reach, and is not known to have shut down.
    pub(crate) fn has_lost(&self, instance: &NodeInstance) -> bool {
        let (membership, node) = (self.membership().lock(), &instance.node);
        let has_shut_down = |gone: &Gone| gone.reason == DownReason::Shutdown;
        node != self.name()
            && !membership.up.contains_key(node)
            && !membership.last.get(node).is_some_and(has_shut_down)
    }

    /// Whether pids of this life can no longer reach an actor: a later life of the node is connected.
    pub(crate) fn is_superseded(&self, instance: &NodeInstance) -> bool {
        instance.node == *self.name()
            || self
                .connected_peer(&instance.node)
                .is_some_and(|peer| peer.instance().incarnation > instance.incarnation)
    }

    pub(crate) fn subscribe_nodes(&self, serial: u64, tell: impl Fn(NodeEvent)) {
        let mut membership = self.membership().lock();
        let Membership { up, subscribers, gone, .. } = &mut *membership;
        // An actor that subscribes again keeps its place: a node whose `Up` it saw may be about to go.
        if let Entry::Vacant(free) = subscribers.entry(serial) {
            free.insert(*gone);
            up.values().map(Connected::event).for_each(tell);
        }
    }

    pub(crate) fn unsubscribe_nodes(&self, serial: u64) {
        self.membership().lock().subscribers.remove(&serial);
    }

    pub(crate) fn session_up(&self, peer: &Arc<Peer>, hidden: bool, session: Session) {
        // First, so that actors that see the `Up` can send to the node.
        peer.set_up(session);
        let event = NodeEvent::Up { peer: peer.instance().clone(), hidden };
        let is_routine = self.membership().lock().is_idle(peer);
        self.log(&event, is_routine);
        let mut membership = self.membership().lock();
        let node = peer.instance().node.clone();
        membership.last.remove(&node);
        membership.up.insert(node, Connected { peer: Arc::clone(peer), hidden });
        membership.publish(self, &event, u64::MAX);
        drop(membership);
        self.tell_leaving(peer);
        self.tell_stopping(peer);
        self.tell_followers(|follower| follower.on_node(&event));
    }

    pub(crate) fn session_down(&self, peer: &Arc<Peer>, hidden: bool, reason: DownReason) {
        let moment = self.membership().lock().remove(peer, &reason);
        let (is_routine, why) = (reason == DownReason::Idle, reason.clone());
        if is_failure(&reason) && self.0.has_routed_actors.load(Ordering::Relaxed) {
            self.mark_lost_session();
        }
        let event = NodeEvent::Down { peer: peer.instance().clone(), hidden, reason };
        self.tell_followers(|follower| follower.on_node(&event));
        peer.lost(self, &why);
        self.log(&event, is_routine);
        self.membership().lock().publish(self, &event, moment);
        self.prune_peers();
    }

    /// Called under no lock, as a tracing subscriber may ask for the connected nodes. What a node sees
    /// while it shuts down, and sessions that open and close with their use, are no news to an operator.
    fn log(&self, event: &NodeEvent, is_routine: bool) {
        let (node, peer) = (self.name(), event.node());
        // Shells come and go: they would push out the nodes.
        match event {
            NodeEvent::Up { hidden: false, .. } if !is_routine => {
                self.journal().note((Topic::Sessions, "Up"), peer, None, &"");
            }
            NodeEvent::Down { reason, hidden: false, .. } if !is_routine => {
                self.journal().note((Topic::Sessions, reason.kind()), peer, None, reason);
            }
            NodeEvent::Up { .. } | NodeEvent::Down { .. } => {}
        }
        match event {
            _ if is_routine || self.is_closing() => {
                tracing::debug!(%node, %peer, ?event, "node event");
            }
            NodeEvent::Up { peer: NodeInstance { incarnation, .. }, hidden } => {
                tracing::info!(%node, %peer, %incarnation, hidden, "node up");
            }
            NodeEvent::Down { reason, .. } => tracing::info!(%node, %peer, %reason, "node down"),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Cx, ExitReason, Incarnation, NodeInstance, NodeParts};

    struct Subscriber;

    #[crate::actor(crate = crate)]
    impl Subscriber {
        fn init(cx: &mut Cx<Self>) -> Self {
            cx.monitor_nodes();
            Self
        }
    }

    #[tokio::test]
    async fn nothing_is_kept_of_a_subscriber_that_has_ended() {
        let instance = NodeInstance { node: "a@h".parse().unwrap(), incarnation: Incarnation(1) };
        let node = NodeParts::new(instance).start();
        let subscriber = node.spawn::<Subscriber>(()).await.unwrap();
        assert_eq!(node.membership().lock().subscribers.len(), 1);
        let ended = node.monitor(&subscriber);
        node.stop(&subscriber, ExitReason::Normal);
        ended.await;
        assert!(node.membership().lock().subscribers.is_empty());
    }
}
