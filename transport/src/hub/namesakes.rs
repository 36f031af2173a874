//! Two processes with one node name: the one that was started later counts, and both log it.

use std::sync::atomic::Ordering;

use starlings_runtime::{NodeId, NodeInstance};

use super::Hub;
use crate::receiver::Receiver;

impl<R: Receiver> Hub<R> {
    /// The address of another incarnation of the peer, if that is connected.
    pub(super) fn other_life(&self, peer: &NodeInstance) -> Option<String> {
        let board = self.board.lock();
        let is_other = board.peers.is_connected(&peer.node) && !board.peers.is_connected_with(peer);
        let live = board.live.get(&peer.node).filter(|_| is_other);
        live.map(|live| live.remote.clone())
    }

    /// A node was admitted. `before` is the address of an earlier incarnation of it, if that is connected.
    pub(super) fn note_later_life(&self, peer: &NodeId, before: Option<&str>, remote: &str) {
        if let Some(before) = before {
            let node = &self.settings.party.me.node;
            tracing::warn!(%node, %peer, before, remote,
                "a new process has replaced a connected peer with the same node name: if both are running, give each a unique node name");
        }
    }

    /// A peer has ended its session with this process, for a later one with this node's name.
    pub(crate) fn note_replaced(&self, peer: &NodeId) {
        let address = self.board.lock().live.get(peer).map(|live| live.remote.clone());
        self.note_namesake(peer, &address.unwrap_or_default());
    }

    /// A peer at `address` knows a later incarnation of this node.
    pub(crate) fn note_namesake(&self, peer: &NodeId, address: &str) {
        if !self.has_namesake.swap(true, Ordering::Relaxed) {
            let (node, here) = (&self.settings.party.me.node, self.listener());
            let here = here.map(|listener| listener.local_address());
            tracing::warn!(%node, here, %peer, address,
                "a newer process with the same node name has replaced this node in the cluster: give each process a unique node name");
        }
    }
}
