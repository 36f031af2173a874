//! The nodes that were lost and have not returned. What they publish in the meantime reaches nobody on this node, and a later
//! incarnation does not know of it, so their return is a gap.

use std::collections::VecDeque;

use starlings_runtime::{NodeId, NodeInstance};

/// The maximum number of lost nodes that are remembered. It is far more than a cluster has, and matters only if names are
/// never reused. The oldest is forgotten first.
const LOST_NODES_MAX: usize = 4096;

/// The lost nodes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct LostNodes(VecDeque<NodeInstance>);

impl LostNodes {
    /// Remembers a loss. Returns `false` if it was already known.
    pub(crate) fn insert(&mut self, peer: &NodeInstance) -> bool {
        if self.0.contains(peer) {
            return false;
        }
        if self.0.len() == LOST_NODES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(peer.clone());
        true
    }

    /// Forgets all incarnations of a node. Returns whether any was lost.
    pub(crate) fn remove(&mut self, node: &NodeId) -> bool {
        let before = self.0.len();
        self.0.retain(|peer| peer.node != *node);
        self.0.len() < before
    }
}

#[cfg(test)]
mod tests {
    use starlings_runtime::Incarnation;

    use super::*;

    #[test]
    fn the_oldest_loss_is_forgotten_at_the_limit() {
        let peer = |number| NodeInstance {
            node: format!("n{number}@h").parse().unwrap(),
            incarnation: Incarnation(1),
        };
        let mut lost = LostNodes::default();
        assert!((0..=LOST_NODES_MAX).all(|number| lost.insert(&peer(number))));
        assert!(!lost.remove(&peer(0).node) && lost.remove(&peer(1).node));
    }
}
