//! Other nodes: connecting to them, and the peers that this node keeps.

use std::any::{Any, TypeId};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::task::coop::consume_budget;

use super::Node;
use crate::identity::{NodeId, NodeInstance};
use crate::reason::ExitReason;
use crate::remote::carrier::{Carrier, ConnectError};
use crate::remote::ingress::Ingress;
use crate::remote::peer::Peer;

/// Number of peers at which unreferenced ones are forgotten. Count. The next time is when there are twice as
/// many as remained.
pub(super) const PEERS_PRUNE: usize = 1024;

/// Other nodes.
impl Node {
    /// The port that a transport hands its sessions to.
    #[doc(hidden)]
    #[must_use]
    pub fn ingress(&self) -> Ingress {
        Ingress::new(self.clone())
    }

    /// Gives the node its transport, once; `false` if it has one. The node drops it when it has shut down.
    #[doc(hidden)]
    pub fn set_carrier(&self, carrier: Arc<dyn Carrier>) -> bool {
        let mut place = self.0.carrier.write();
        let is_free = place.is_none();
        if is_free {
            *place = Some(carrier);
        }
        is_free
    }

    pub(super) fn carrier(&self) -> Option<Arc<dyn Carrier>> {
        self.0.carrier.read().clone()
    }

    /// Connects to another node, or succeeds immediately if it is already connected. `connect_to` does the same with a
    /// name given as text.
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
        self.followers_know(node).await;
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
        let lives = self.0.peers.iter().filter(|peer| peer.instance().node == *node);
        // Collected first: pending requests are notified of this, and the code that waits for them may look
        // up peers. Not left to the task of the dial: messages sent from now on would be kept for that
        // dial, and lost with it.
        let mut peers: Vec<_> = lives.map(|peer| Arc::clone(&peer)).collect();
        peers.sort_unstable_by_key(|peer| peer.instance().incarnation);
        for peer in peers {
            peer.given_up(self);
        }
        had_session
    }

    /// A value that a service keeps with the node, by its type. `make` creates it if it does not exist, and may ask
    /// for others. If several tasks create it at once, all get the first, and the others are dropped.
    #[doc(hidden)]
    pub fn extension<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> Arc<T> {
        let (extensions, key) = (&self.0.extensions, TypeId::of::<T>());
        let found = extensions.get(&key).map(|found| Arc::clone(&found));
        // Not by `or_insert_with`, nor dropped there: the program's code runs under no lock of ours.
        let any = found.unwrap_or_else(|| {
            let made: Arc<dyn Any + Send + Sync> = Arc::new(make());
            Arc::clone(&*extensions.entry(key).or_insert_with(|| Arc::clone(&made)))
        });
        match any.downcast::<T>() {
            Ok(value) => value,
            Err(_) => unreachable!("the key is its type"),
        }
    }

    /// The value of a type that [`Node::extension`] has made, if it has.
    #[doc(hidden)]
    #[must_use]
    pub fn find_extension<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        let found = Arc::clone(&*self.0.extensions.get(&TypeId::of::<T>())?);
        found.downcast().ok()
    }

    /// The peer of the session with a node; connects first if necessary.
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

    /// Starts to connect for the envelopes that `peer` keeps. Returns the number of the dial, or `None` if
    /// this node cannot dial.
    pub(crate) fn dial(&self, peer: &Arc<Peer>) -> Option<u64> {
        let target = peer.instance().node.clone();
        let carrier = self.carrier().filter(|carrier| carrier.may_connect(&target))?;
        let (dialled, dial) = (carrier.reach(target), self.next_ref());
        let (node, peer) = (self.clone(), Arc::clone(peer));
        self.run(async move {
            let superseded = dialled.await.is_ok() && node.is_superseded(peer.instance());
            let reason = if superseded { ExitReason::NoProc } else { ExitReason::NoConnection };
            peer.dialled(&node, dial, &reason);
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
            let peer = Peer::new(instance.clone(), false, Arc::downgrade(&self.0), timers);
            Arc::new(peer.limited(self.0.peer_limits))
        };
        Arc::clone(&*self.0.peers.entry(instance.clone()).or_insert_with(make))
    }

    /// Forgets peers that nothing refers to. A message may refer to as many as fit into it: if each of them
    /// caused this, the reader of the message would walk the table for ever.
    pub(crate) fn prune_peers(&self) {
        self.0.peers.retain(|_, peer| Arc::strong_count(peer) > 1);
        let again_at = PEERS_PRUNE.max(2 * self.0.peers.len());
        self.0.prune_at.store(again_at, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use super::*;
    use crate::bond::monitor::DownListener;
    use crate::identity::Incarnation;
    use crate::node::parts::NodeParts;
    use crate::pid::AnyPid;

    /// Goal: an actor that monitors one life after the other of a node that never connects keeps few of
    /// them.
    #[tokio::test]
    async fn lives_that_are_never_met_are_forgotten_though_somebody_watched_them() {
        let life = |node: &str, life| NodeInstance {
            node: node.parse().unwrap(),
            incarnation: Incarnation(life),
        };
        let (node, heard) = (NodeParts::new(life("a@h", 1)).start(), Arc::<AtomicU64>::default());
        let hears = Arc::clone(&heard);
        let listener = DownListener::new(&node, move |_| _ = hears.fetch_add(1, Ordering::Relaxed));
        (1..=10_000).for_each(|number| listener.monitor(&AnyPid::unbound(life("b@h", number), 1)));
        assert_eq!(heard.load(Ordering::Relaxed), 10_000);
        node.prune_peers();
        assert!(node.0.peers.len() < 100, "{} are kept", node.0.peers.len());
    }
}
