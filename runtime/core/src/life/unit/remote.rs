//! The members of a unit that run on other nodes. Each of those nodes waits for its own, when it is asked.
//!
//! The question and the answer each follow a flush, so that neither overtakes a cast between members.

use std::future::pending;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::workers_among;
use crate::life::draining::RECHECK_INTERVAL;
use crate::life::quiet::{Members, Scope};
use crate::life::rest::Trail;
use crate::node::Node;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::{CallRef, Header};

impl Node {
    /// Asks the nodes on which these actors have children to answer when those have finished their work.
    pub(crate) fn ask_remote_members(
        &self,
        parents: &Members,
        is_stopping: bool,
    ) -> Vec<oneshot::Receiver<()>> {
        let mut answers = Vec::new();
        for parent in parents {
            let from = parent.core().pid().serial();
            let nodes = parent.core().read_bonds(|bonds| bonds.family.children.nodes.clone());
            for peer in nodes.iter().flatten().map(|node| self.peer(node)) {
                if peer.reports_starts() {
                    answers.push(self.ask_about_children(peer, from, is_stopping));
                }
            }
        }
        answers
    }

    fn ask_about_children(
        &self,
        peer: Arc<Peer>,
        from: u64,
        is_stopping: bool,
    ) -> oneshot::Receiver<()> {
        let (sender, answer) = oneshot::channel();
        let node = self.clone();
        self.run(async move {
            peer.flush_lanes(&node).await;
            let header = |call| Header::AwaitChildren { call, from, is_stopping };
            if peer.reports_starts() {
                let _ = peer.ask(&node, LaneKey::RETURNS, header).await;
            }
            let _ = sender.send(());
        });
        answer
    }

    /// Handles [`Header::AwaitChildren`].
    pub(crate) fn on_await_children(
        &self,
        peer: &Arc<Peer>,
        parent: u64,
        is_stopping: bool,
        call: CallRef,
    ) {
        let (node, peer) = (self.clone(), Arc::clone(peer));
        self.run(async move {
            let list = || node.with_descendants(node.children_of_remote(&peer, parent));
            if is_stopping {
                node.until_quiet(Scope::Children, &|| Some(workers_among(list()))).await;
            } else {
                let trail = Trail::of_remote_unit();
                while trail.finds_work(&node, &list()) {
                    node.timeout(RECHECK_INTERVAL, pending::<()>()).await;
                }
            }

            for answer in node.ask_remote_members(&list(), is_stopping) {
                let _ = answer.await;
            }
            peer.flush_lanes(&node).await;
            peer.acknowledge(call);
        });
    }
}
