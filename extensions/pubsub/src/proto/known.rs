//! The incarnations whose events are accounted for: those that are connected, and those whose session has ended cleanly.
//!
//! The arrival of any other is a gap, because it or an earlier incarnation may have published while it was cut off. Knowing
//! less, after a late first use of topics or at the limit, therefore causes more gaps and never fewer.

use std::collections::VecDeque;

use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::{Incarnation, NodeId, NodeInstance};

/// The maximum number of departed nodes that are remembered. It is far more than a cluster has, and matters only if names
/// are never reused. The oldest is forgotten first.
const DEPARTED_NODES_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct KnownNodes {
    connected: OrdMap<NodeId, Incarnation>,
    /// Oldest first.
    departed: VecDeque<NodeInstance>,
}

impl KnownNodes {
    /// Records a session or a link. Returns whether the node's earlier events are accounted for.
    pub(crate) fn connect(&mut self, peer: &NodeInstance) -> bool {
        let before = self.connected.insert(peer.node.clone(), peer.incarnation);
        let departed = self.take_departed(|departed| departed.node == peer.node);
        departed.map(|it| it.incarnation).or(before) == Some(peer.incarnation)
    }

    /// Records the clean end of a session, unless the node has already been lost.
    pub(crate) fn depart(&mut self, peer: &NodeInstance) {
        if self.disconnect(peer) {
            if self.departed.len() == DEPARTED_NODES_MAX {
                self.departed.pop_front();
            }
            self.departed.push_back(peer.clone());
        }
    }

    /// Forgets a node whose session or link was lost. Returns `false` if it was not known.
    pub(crate) fn forget(&mut self, peer: &NodeInstance) -> bool {
        self.disconnect(peer) || self.take_departed(|departed| departed == peer).is_some()
    }

    fn disconnect(&mut self, peer: &NodeInstance) -> bool {
        self.connected.get(&peer.node) == Some(&peer.incarnation)
            && self.connected.remove(&peer.node).is_some()
    }

    fn take_departed(&mut self, matches: impl Fn(&NodeInstance) -> bool) -> Option<NodeInstance> {
        let index = self.departed.iter().position(matches)?;
        self.departed.remove(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(number: usize, incarnation: u64) -> NodeInstance {
        let node = format!("n{number}@h").parse().unwrap();
        NodeInstance { node, incarnation: Incarnation(incarnation) }
    }

    #[test]
    fn the_oldest_departure_is_forgotten_at_the_limit() {
        let mut known = KnownNodes::default();
        for number in 0..=DEPARTED_NODES_MAX {
            assert!(!known.connect(&peer(number, 1)));
            known.depart(&peer(number, 1));
        }
        assert!(!known.connect(&peer(0, 1)) && known.connect(&peer(1, 1)));
    }

    #[test]
    fn a_departed_node_is_accounted_for_only_in_the_same_incarnation() {
        let mut known = KnownNodes::default();
        known.connect(&peer(0, 1));
        for incarnation in [1, 2] {
            known.depart(&peer(0, 1));
            assert_eq!(known.connect(&peer(0, incarnation)), incarnation == 1);
        }
    }

    #[test]
    fn a_lost_link_outweighs_a_clean_end_of_the_session_in_either_order() {
        for is_link_first in [false, true] {
            let (mut known, first) = (KnownNodes::default(), peer(0, 1));
            known.connect(&first);
            assert!(!is_link_first || known.forget(&first));
            known.depart(&first);
            assert_eq!(known.forget(&first), !is_link_first);
            assert!(!known.connect(&first));
        }
    }
}
