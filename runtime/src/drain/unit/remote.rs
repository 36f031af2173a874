//! The members of a unit that run on other nodes. Each of those nodes waits for its own, when it is asked.
//!
//! The question and the answer each follow a flush, so that neither overtakes a cast between members.
//!
//! The answer counts the messages that the members had accepted when the question arrived. Members on two such nodes can give
//! each other work unseen, so a unit that stops asks again until the counts stay the same.

use std::sync::Arc;

use tokio::sync::oneshot;

use crate::actor::lifecycle::Core;
use crate::drain::quiescence::{Members, Scope};
use crate::node::Node;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::{CallRef, Header};

/// Waits for all answers, and adds up their counts.
pub(super) async fn sum_of(answers: Vec<oneshot::Receiver<u64>>) -> u64 {
    let mut sum = 0_u64;
    for answer in answers {
        sum = sum.wrapping_add(answer.await.unwrap_or_default());
    }
    sum
}

fn count_accepted(members: &Members) -> u64 {
    members.iter().map(|cell| cell.fill()).map(|fill| fill.handled + fill.len).sum()
}

impl Node {
    /// Asks the nodes on which these actors have children to answer when those have finished their work.
    pub(crate) fn ask_remote_members(
        &self,
        parents: &Members,
        is_stopping: bool,
    ) -> Vec<oneshot::Receiver<u64>> {
        let mut answers = Vec::new();
        for parent in parents {
            let from = parent.core().pid().serial();
            for peer in self.hosts_below(parent.core()) {
                answers.push(self.ask_about_children(peer, from, is_stopping));
            }
        }
        answers
    }

    /// The connected peers on which an actor has started children.
    pub(crate) fn hosts_below(&self, parent: &Core) -> Vec<Arc<Peer>> {
        let nodes = parent.read_bonds(|bonds| bonds.family.children.nodes.clone());
        let peers = nodes.iter().flatten().map(|node| self.peer(node));
        peers.filter(|peer| peer.has_session()).collect()
    }

    fn ask_about_children(
        &self,
        peer: Arc<Peer>,
        from: u64,
        is_stopping: bool,
    ) -> oneshot::Receiver<u64> {
        let (sender, answer) = oneshot::channel();
        let node = self.clone();
        self.run(async move {
            peer.flush_lanes(&node).await;
            if !peer.has_session() {
                return;
            }

            let call = node.next_call();
            let header = Header::AwaitChildren { call, from, is_stopping };
            peer.on_answer_to(call, move |_, answer| {
                // There is no count if the peer refuses the question or is lost.
                if let Ok(Ok(count)) = answer.map(<[u8; 8]>::try_from) {
                    let _ = sender.send(u64::from_le_bytes(count));
                }
            });
            if peer.send_in_order(LaneKey::RETURNS, &header).is_err() {
                drop(peer.take_slot(call));
            }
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
        let node = self.clone();
        let peer = Arc::clone(peer);
        self.run(async move {
            let list = || node.with_descendants(node.children_of_remote(&peer, parent));
            let scope = if is_stopping { Scope::Children } else { Scope::Idle };
            let accepted = count_accepted(&scope.workers_among(&list()));
            node.until_quiet(scope, &|| Some(list()), None).await;

            let answers = node.ask_remote_members(&list(), is_stopping);
            let count = accepted.wrapping_add(sum_of(answers).await);
            if is_stopping && peer.lifecycle.is_draining() {
                node.leave_groups(&list()).await;
            }
            peer.flush_lanes(&node).await;
            let _ = peer.answer(LaneKey::RETURNS, &Header::Reply { call }, &mut |out| {
                out.end().extend(count.to_le_bytes());
                Ok(())
            });
        });
    }
}
