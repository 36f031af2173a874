//! Whether a session with another node is needed, or may be closed because it is idle.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use crate::identity::{NodeId, NodeInstance};
use crate::node::Node;
use crate::ordered::OrdMap;
use crate::remote::peer::Peer;

/// The reasons to keep a session open, apart from the calls, links and monitors of actors.
#[derive(Default)]
pub(crate) struct Needs {
    /// The number of [`Hold`]s for each node.
    holds: Mutex<OrdMap<NodeId, usize>>,
    services: Mutex<Vec<Arc<Service>>>,
}

type Service = dyn Fn(&NodeInstance) -> bool + Send + Sync;

/// A guard that keeps the session with a node open while it is idle, until the guard is dropped: see [`Node::hold`].
#[must_use = "the session is kept open only until this is dropped"]
pub struct Hold {
    node: Node,
    peer: NodeId,
}

/// # Keeping idle sessions open
impl Node {
    /// Keeps the session with `peer`, and any later one, from being closed when it is idle, until the returned [`Hold`]
    /// is dropped. This does not connect to the peer, and a session may still end for any other reason.
    pub fn hold(&self, peer: &NodeId) -> Hold {
        *self.needs().holds.lock().entry(peer.clone()).or_default() += 1;
        Hold { node: self.clone(), peer: peer.clone() }
    }

    /// Keeps an idle session open for as long as `needs` returns `true` for its peer. This is for services that share
    /// state with other nodes.
    ///
    /// `needs` is called periodically. It must not block, but may send messages. It is retained for as long as the node
    /// runs.
    pub(crate) fn hold_while(&self, needs: impl Fn(&NodeInstance) -> bool + Send + Sync + 'static) {
        self.needs().services.lock().push(Arc::new(needs));
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut holds = self.node.needs().holds.lock();
        if let Some(count) = holds.get_mut(&self.peer) {
            *count -= 1;
            if *count == 0 {
                holds.remove(&self.peer);
            }
        }
    }
}

impl fmt::Debug for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Hold").field(&self.peer).finish()
    }
}

impl Needs {
    fn need(&self, peer: &NodeInstance) -> bool {
        if self.holds.lock().contains_key(&peer.node) {
            return true;
        }
        // Call the services outside of the lock, because each one reads its own shared state.
        let services = self.services.lock().clone();
        services.iter().any(|needs| needs(peer))
    }
}

impl Peer {
    /// Records that something other than background traffic was sent.
    #[inline]
    pub(super) fn note_used(&self) {
        // The flag is usually set already, and a store for each message would slow down all senders to this peer.
        if !self.used.load(Ordering::Relaxed) {
            self.used.store(true, Ordering::Relaxed);
        }
    }

    /// Whether this node needs the session, or has used it since the last call of this method.
    ///
    /// A sender sets `used` before it sends. A caller that first blocks new envelopes and then calls this therefore
    /// misses none.
    pub(crate) fn is_needed(&self, node: &Node) -> bool {
        self.used.swap(false, Ordering::Relaxed)
            || self.awaited() > 0
            || self.pauses.has_any()
            || !self.reply_streams.is_empty()
            || self.has_bonds(node)
            || node.needs().need(self.instance())
    }

    /// Whether there are links or monitors between local actors and actors of this peer.
    fn has_bonds(&self, node: &Node) -> bool {
        let bonded = self.bonded_serials();
        let mut cells = bonded.into_iter().filter_map(|serial| node.cell(serial));
        cells.any(|cell| {
            let reaches = cell.core().with_bonds(|bonds| bonds.reach(self.instance()));
            reaches == Ok(true)
        })
    }
}
