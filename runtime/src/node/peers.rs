//! Connecting to other nodes, the table of peers, and the node's extensions.

use std::any::{Any, TypeId};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::task::coop::consume_budget;

use super::Node;
use crate::identity::{NodeId, NodeInstance};
use crate::ordered;
use crate::reason::ExitReason;
use crate::remote::carrier::{Carrier, ConnectError};
use crate::remote::peer::Peer;

/// The number of peers at which unreferenced ones are first pruned. The next pruning happens at twice the number that
/// remained.
pub(super) const PEERS_PRUNE_MIN: usize = 1024;

/// The extension with which the builder marks a hidden node.
#[derive(Debug)]
pub struct HiddenNode;

/// # Connecting and disconnecting
impl Node {
    /// Sets the node's transport. Returns `false` if it already has one. The node drops the transport after its
    /// shutdown.
    pub(crate) fn set_carrier(&self, carrier: Arc<dyn Carrier>) -> bool {
        let mut slot = self.0.carrier.write();
        let is_free = slot.is_none();
        if is_free {
            *slot = Some(carrier);
        }
        is_free
    }

    pub(crate) fn carrier(&self) -> Option<Arc<dyn Carrier>> {
        self.0.carrier.read().clone()
    }

    /// Prefer `connect_to`, which the prelude adds to `Node`. It also accepts a name as text.
    ///
    /// Connects to another node, or succeeds immediately if it is already connected.
    ///
    /// This also waits for up to 5 s for the other node's names and groups to arrive. Registering one of those names
    /// afterwards therefore fails with `Taken`.
    ///
    /// # Errors
    /// Any [`ConnectError`]; no session exists then.
    pub async fn connect(&self, node: &NodeId, address: Option<&str>) -> Result<(), ConnectError> {
        consume_budget().await;
        let carrier = self.carrier_to(node)?;
        carrier.connect(node.clone(), address.map(ToOwned::to_owned)).await?;
        self.wait_for_shared_state(node).await;
        Ok(())
    }

    fn carrier_to(&self, node: &NodeId) -> Result<Arc<dyn Carrier>, ConnectError> {
        if node == self.name() {
            return Err(ConnectError::SelfConnect(node.clone()));
        }
        self.carrier().filter(|_| !self.is_closing()).ok_or(ConnectError::NoTransport)
    }

    /// Closes the session with a node. Returns `false` if there is none.
    ///
    /// A connection attempt in progress is abandoned, and callers that wait for it get [`ConnectError::Disconnected`]. The
    /// next message to that node reconnects, unless automatic connection is turned off.
    #[must_use = "the result says whether there was a session"]
    pub fn disconnect(&self, node: &NodeId) -> bool {
        let had_session = self.carrier().is_some_and(|carrier| carrier.disconnect(node));
        #[expect(clippy::disallowed_methods, reason = "they are few, and disconnecting is rare")]
        let incarnations = self.0.peers.iter().filter(|peer| peer.instance().node == *node);
        // Collect the peers first: `abandon_dial` fails pending requests, and the code that waits for those may look up
        // peers. This cannot be left to the dialling task, because messages sent from now on would be buffered for that
        // dial, and lost with it.
        let mut peers: Vec<_> = incarnations.map(|peer| Arc::clone(&peer)).collect();
        ordered::sort_by_key(&mut peers, |peer| peer.instance().incarnation);
        for peer in peers {
            peer.abandon_dial(self);
        }
        had_session
    }

    /// Returns the value of type `T` that a service stores with the node. If there is none, `make` creates it, and may
    /// itself ask for other extensions. If several tasks create it at once, all get the first value, and the others are
    /// dropped.
    pub(crate) fn extension<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> Arc<T> {
        let extensions = &self.0.extensions;
        let key = TypeId::of::<T>();
        let found = extensions.get(&key).map(|found| Arc::clone(&found));
        // Neither call `make` nor drop its result inside `or_insert_with`: the program's code must not run under our
        // locks.
        let any = found.unwrap_or_else(|| {
            let made: Arc<dyn Any + Send + Sync> = Arc::new(make());
            Arc::clone(&*extensions.entry(key).or_insert_with(|| Arc::clone(&made)))
        });
        match any.downcast::<T>() {
            Ok(value) => value,
            Err(_) => unreachable!("the key is its type"),
        }
    }

    /// Returns the value of type `T`, if [`Node::extension`] has created one.
    #[must_use]
    pub(crate) fn find_extension<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        let found = Arc::clone(&*self.0.extensions.get(&TypeId::of::<T>())?);
        found.downcast().ok()
    }

    /// Whether the node can have sessions with other nodes.
    #[must_use]
    pub(crate) fn has_transport(&self) -> bool {
        self.carrier().is_some()
    }

    /// Whether the node connects to others without sharing names, groups or caches.
    #[must_use]
    pub(crate) fn is_hidden(&self) -> bool {
        self.find_extension::<HiddenNode>().is_some()
    }

    /// Returns the connected peer for a node, connecting first if necessary.
    pub(crate) async fn reach(&self, node: &NodeId) -> Result<Arc<Peer>, ConnectError> {
        if let Some(peer) = self.connected_peer(node) {
            return Ok(peer);
        }
        match self.carrier() {
            Some(carrier) if !carrier.may_connect(node) && carrier.knows(node) => {
                return Err(ConnectError::NotAutomatic(node.clone()));
            }
            Some(_) | None => self.carrier_to(node)?.reach(node.clone()).await?,
        }
        self.connected_peer(node).ok_or_else(|| ConnectError::NoAddress(node.clone()))
    }

    /// Starts connecting, in order to send the envelopes that `peer` has buffered. Returns the id of the dial, or
    /// `None` if this node cannot dial.
    pub(crate) fn dial(&self, peer: &Arc<Peer>) -> Option<u64> {
        let target = peer.instance().node.clone();
        let carrier = self.carrier().filter(|carrier| carrier.may_connect(&target))?;
        let dialled = carrier.reach(target);
        let dial = self.next_ref();
        let node = self.clone();
        let peer = Arc::clone(peer);
        self.run(async move {
            let superseded = dialled.await.is_ok() && node.is_superseded(peer.instance());
            let reason = if superseded { ExitReason::NoProc } else { ExitReason::NoConnection };
            peer.on_dial_finished(&node, dial, &reason);
        });
        Some(dial)
    }

    pub(crate) fn peer(&self, instance: &NodeInstance) -> Arc<Peer> {
        if instance == self.instance() {
            return Arc::clone(&self.0.me);
        }
        if let Some(peer) = self.0.peers.get(instance) {
            return Arc::clone(&peer);
        }
        if self.0.peers.len() >= self.0.prune_at.load(Ordering::Relaxed) {
            self.prune_peers();
        }
        let make = || {
            let timers = Some(Arc::clone(self.timers()));
            let mut peer =
                Peer::new(instance.clone(), false, Arc::downgrade(self.original()), timers);
            peer.following = Arc::clone(&self.own_peer().following);
            Arc::new(peer.with_limits(self.0.peer_limits))
        };
        Arc::clone(&*self.0.peers.entry(instance.clone()).or_insert_with(make))
    }

    /// Forgets peers that nothing refers to.
    ///
    /// The threshold for the next pruning doubles, because one message can refer to very many peers. If each of them
    /// triggered a pruning, the reader of that message would scan the table almost endlessly.
    pub(crate) fn prune_peers(&self) {
        self.0.peers.retain(|_, peer| Arc::strong_count(peer) > 1);
        let again_at = PEERS_PRUNE_MIN.max(2 * self.0.peers.len());
        self.0.prune_at.store(again_at, Ordering::Relaxed);
    }

    pub(crate) fn routing_peers(&self) -> Vec<Arc<Peer>> {
        let nodes = self.nodes().into_iter().chain(self.hidden_nodes());
        nodes.filter_map(|node| self.connected_peer(&node)).collect()
    }

    /// Returns the peers that have casts of the program waiting for a session, in the order of their names.
    #[expect(clippy::disallowed_methods, reason = "only a shutdown calls it")]
    pub(crate) fn dialled_peers(&self) -> Vec<Arc<Peer>> {
        let mut peers: Vec<_> = self.0.peers.iter().map(|peer| Arc::clone(&peer)).collect();
        peers.retain(|peer| peer.has_casts_without_session());
        ordered::sort_by(&mut peers, |one, other| one.instance().cmp(other.instance()));
        peers
    }

    /// Drops the extensions, the actions of timers and the transport, which refer back to the node.
    pub(crate) fn drop_extensions_and_carrier(&self) {
        let mut extensions = Vec::new();
        self.0.extensions.retain(|_, extension| {
            extensions.push(Arc::clone(extension));
            false
        });
        // Drop them outside of the table's locks, because a drop may look up another extension.
        drop(extensions);
        self.drop_thread_extensions();

        self.state_waiters().wake();
        self.timers().cancel_acts();
        let carrier = self.0.carrier.write().take();
        // Drop it outside of the lock, because the drop may read `carrier`.
        drop(carrier);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use super::*;
    use crate::identity::Incarnation;
    use crate::links::monitor::DownListener;
    use crate::node::parts::NodeParts;
    use crate::pid::AnyPid;

    /// An actor that monitors many incarnations of a node that never connects must not make the node retain them all.
    #[tokio::test(start_paused = true)]
    async fn incarnations_that_never_connect_are_forgotten_even_if_monitored() {
        let life = |node: &str, life| NodeInstance {
            node: node.parse().unwrap(),
            incarnation: Incarnation(life),
        };
        let node = NodeParts::new(life("a@h", 1)).start();
        let heard = Arc::<AtomicU64>::default();
        let hears = Arc::clone(&heard);
        let listener = DownListener::new(&node, move |_| _ = hears.fetch_add(1, Ordering::Relaxed));
        (1..=10_000).for_each(|number| listener.monitor(&AnyPid::unbound(life("b@h", number), 1)));
        assert_eq!(heard.load(Ordering::Relaxed), 10_000);
        node.prune_peers();
        assert!(node.0.peers.len() < 100, "{} peers are retained", node.0.peers.len());
    }
}
