//! Keeps the nodes that drain at the same time in step, so that none stops an actor that the work of another still needs.
//!
//! A node announces each *checkpoint* that it reaches, and waits there for the other draining nodes. The first checkpoint is the
//! end of its accepted work. Another precedes the stop of each singleton and keyed actor type that has no node to move to. So
//! nodes with the same supervision tree stop those actors in the order in which a single node would.
//!
//! The waits cannot form a cycle, because the node with the lowest checkpoint waits for nobody. The `Schedule` limits them.

use std::sync::Arc;

use tokio::time::Instant;

use super::late_casts::has_backlog;
use crate::actor::activity::Activity;
use crate::actor::cell::AnyCell;
use crate::node::Node;
use crate::node::progress::schedule::Limit;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::Checkpoint;
use crate::scheduling::first::first;

// The numbers of the checkpoints. Those of singletons and keyed actor types follow `WORK_DONE`.
const WORK_DONE: u64 = 1;
const ACTORS_STOPPED: u64 = u64::MAX;

impl Node {
    /// Called when the accepted work is done. Waits for that of the other draining nodes, and returns whether there are any.
    pub(super) async fn wait_for_work_of_peers(&self, limit: Limit) -> bool {
        self.announce_checkpoint(WORK_DONE);
        let has_peers = self.has_draining_peers();
        self.until_peers_reach(WORK_DONE, limit).await;
        has_peers
    }

    /// Called at the end of the drain. If that has cut off only requests, the actors have still finished their work.
    pub(super) fn announce_if_actors_are_idle(&self) {
        if !self.is_own_work_done() && !self.program_actors().iter().any(is_working) {
            self.announce_checkpoint(WORK_DONE);
        }
    }

    /// Called before a singleton or a keyed actor type stops. Waits until the other draining nodes have come as far.
    pub(super) async fn wait_for_stops_of_peers(&self) {
        let number = WORK_DONE + 1 + self.0.progress.passed_receivers();
        self.finish_work_for_peers().await;
        self.announce_checkpoint(number);
        self.until_peers_reach(number, self.limit_of_late_casts()).await;
    }

    /// Called when the program's actors have stopped. This node then needs no other.
    pub(super) async fn pass_last_checkpoint(&self) {
        self.finish_work_for_peers().await;
        self.announce_checkpoint(ACTORS_STOPPED);
    }

    /// Waits for what the stopped actors have sent, because its receivers may stop after the next checkpoint.
    async fn finish_work_for_peers(&self) {
        let finish = async {
            self.state_waiters().until(|| !self.has_queued_cluster_casts()).await;
            if self.has_remote_work() {
                self.finish_remote_work().await;
            }
        };
        first(self.until_peers_reach(ACTORS_STOPPED, self.limit_of_late_casts()), finish).await;
    }

    async fn until_peers_reach(&self, number: u64, limit: Limit) {
        let due = || {
            if self.peers_before(number).next().is_none() {
                return Some(Instant::now());
            }
            self.instant_of(limit)
        };
        self.state_waiters().until_due(due).await;
    }

    fn announce_checkpoint(&self, number: u64) {
        debug_assert!(number >= WORK_DONE);
        if self.own_peer().lifecycle.note_checkpoint(number) {
            for peer in self.routing_peers() {
                self.send_checkpoint(&peer);
            }
        }
    }

    /// Tells a peer the latest checkpoint, if this node has reached any.
    pub(super) fn send_checkpoint(&self, peer: &Arc<Peer>) {
        let number = self.own_peer().lifecycle.checkpoint();
        if number >= WORK_DONE && peer.has_session() {
            peer.send_notice(LaneKey::RETURNS, &Checkpoint::Reached(number).header());
        }
    }

    pub(crate) fn on_checkpoint(&self, peer: &Arc<Peer>, checkpoint: Checkpoint) {
        if let Checkpoint::Reached(number) = checkpoint {
            peer.lifecycle.note_checkpoint(number);
        }
        self.state_waiters().wake();

        if checkpoint == Checkpoint::AboutToRefuse && peer.lifecycle.note_refusing() {
            let node = self.clone();
            let peer = Arc::clone(peer);
            self.run(async move { node.withdraw_children_of(&peer) });
        }
    }

    pub(super) fn has_draining_peers(&self) -> bool {
        self.draining_peers().next().is_some()
    }

    /// Whether the drain has finished the accepted work of this node.
    pub(super) fn is_own_work_done(&self) -> bool {
        self.own_peer().lifecycle.checkpoint() >= WORK_DONE
    }

    /// Lists the draining peers that have not finished their accepted work.
    pub(super) fn working_peers(&self) -> Vec<Arc<Peer>> {
        self.peers_before(WORK_DONE).collect()
    }

    fn peers_before(&self, number: u64) -> impl Iterator<Item = Arc<Peer>> {
        self.draining_peers().filter(move |peer| peer.lifecycle.checkpoint() < number)
    }

    fn draining_peers(&self) -> impl Iterator<Item = Arc<Peer>> {
        let peers = self.routing_peers().into_iter();
        peers.filter(|peer| peer.lifecycle.is_draining() && peer.has_session())
    }
}

/// Whether an actor of the program has queued messages, or is handling anything but a periodic timer.
fn is_working(cell: &Arc<dyn AnyCell>) -> bool {
    let is_handling = |activity: &Activity| {
        activity.handler_id().is_some() && !activity.is_built_in() && !activity.is_handling_tick()
    };
    has_backlog(cell) || cell.activity().is_some_and(is_handling)
}
