//! Fetches the last operations of a lost node from the peers that have received them.
//!
//! The replica asks all peers for a report, and then makes an empty operation. A peer that acknowledges that operation has
//! reported by then. The missing operations arrive through a [relay](crate::proto::relays), as always.

use std::time::Duration;

use starlings_runtime::NodeInstance;

use super::State;
use crate::proto::entry::Dot;
use crate::proto::log::Extent;
use crate::proto::replicas::ReplicaId;

/// The operations that the connected peers have of the replicas of a lost node: each replica, with its last number.
pub(crate) type LostOperations = Vec<(ReplicaId, u64)>;

impl State {
    /// Whether a node runs the cache, and other peers may have received more of its writes than this replica has.
    #[must_use]
    pub(crate) fn may_lack_writes_of(&self, node: &NodeInstance) -> bool {
        self.peers.is_up(node) && self.replicas() > 1
    }

    /// Asks all peers what they have. Returns the number to pass to [`State::unanswered`].
    pub(crate) fn ask_peers(&mut self, now: Duration) -> u64 {
        self.peers.ask_all(now);
        self.writer().log_operation(0, Dot::NONE, Extent::Write).number
    }

    /// How many operations the peers have yet to acknowledge before all have answered [`State::ask_peers`]. A peer that is making
    /// its first copy has confirmed nothing.
    #[must_use]
    pub(crate) fn unanswered(&self, number: u64) -> u64 {
        let asked = self.peers.connected().filter(|(_, peer)| !peer.is_copying());
        asked.map(|(_, peer)| number.saturating_sub(peer.seen().get(self.store.me()))).sum()
    }

    #[must_use]
    pub(crate) fn operations_of(&self, lost: &NodeInstance) -> LostOperations {
        let replicas = self.store.replicas().iter();
        let of_lost = replicas.filter(|(_, replica)| replica.id.instance == *lost);
        let last = |local_index| {
            self.peers.connected().map(|(_, peer)| peer.seen().get(local_index)).max()
        };
        of_lost
            .map(|(local_index, replica)| (replica.id.clone(), last(local_index).unwrap_or(0)))
            .collect()
    }

    /// How many of these operations have yet to arrive.
    #[must_use]
    pub(crate) fn lacking(&self, operations: &LostOperations) -> u64 {
        let lacks =
            |(id, last): &(ReplicaId, u64)| last.saturating_sub(self.store.replicas().seen_of(id));
        operations.iter().map(lacks).sum()
    }
}
