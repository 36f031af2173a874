//! Empties a node of the children that placements have put there.
//!
//! The node only announces that it is evacuated. Each supervisor decides for its own children, because only it knows their
//! placements. A permanent child keeps running until another node has room for it, however long that takes.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::Supervisor;
use super::branch::Branch;
use super::placement::count_own_placed;
use super::places::{Places, Wish};
use super::reports::Report;
use super::searching::Destination;
use crate::actor::context::Cx;
use crate::call::CALL_TIMEOUT_DEFAULT;
use crate::identity::NodeId;
use crate::node::Node;
use crate::proto::places::Occasion;
use crate::proto::retry::{RECHECK_INTERVAL, RetryPolicy};
use crate::proto::supervision::{ChildKey, ChildStatus, Input, Restart};
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::{CallRef, Evacuation, Header};

/// How long an evacuation waits for a child that needs a place on a limited node. A free place is offered within this time.
const PLACE_WAIT: Duration = Duration::from_secs(1);

/// How long an evacuation waits for the moves. A child without a shutdown time could otherwise hold it for ever.
const MOVES_WAIT_MAX: Duration = Duration::from_secs(2 * 60);

/// How far a supervisor has come with its children on an evacuated node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Moves {
    /// Those that are left stay.
    Done,
    /// A permanent child waits for a place or a node.
    Queued,
    /// A child is starting or stopping there, or is on its way to another node.
    InProgress,
}

/// # Evacuating supervised children
impl Node {
    /// Takes this node out of service for children that have a [`Placement`](crate::Placement), for example before maintenance.
    ///
    /// The supervisors of all nodes start no new children here, and move the permanent ones that another node has room for.
    /// A child that moves first handles its queued messages, within its shutdown time, and is then started afresh. Transient
    /// and temporary children finish where they are. A child that no other node can run may still restart here, whereas a new
    /// child without another node is pending.
    ///
    /// This returns when those moves are done, or after two minutes. [`Node::placed_children`] then says what is left. A
    /// permanent child that has found no room moves as soon as there is some. The evacuation lasts until
    /// [`Node::resume_children`] is called or the node restarts. It does not affect plain spawns or `Placement::Here`.
    ///
    /// # Cancel safety
    /// Once polled, the evacuation continues even if the future is dropped.
    #[doc(alias("cordon", "decommission"))]
    pub async fn evacuate_children(&self) {
        let state = self.set_evacuated(true);
        let ask = |peer: &Arc<Peer>| {
            peer.ask(self, LaneKey::RETURNS, |call| Header::Evacuation { state, call: Some(call) })
        };
        let answers: Vec<_> = self.connected_peers().iter().map(ask).collect();

        // The moves must begin even if this future is dropped.
        let own_moves = self.run(move_children_off(self.clone(), Arc::clone(self.own_peer())));
        let all = async {
            let _ = own_moves.await;
            for answer in answers {
                let _ = answer.await;
            }
        };
        let _ = timeout(MOVES_WAIT_MAX, all).await;
    }

    /// Undoes [`Node::evacuate_children`]. The children that have moved do not come back.
    pub fn resume_children(&self) {
        if self.own_peer().lifecycle.evacuation().is_evacuated() {
            let state = self.set_evacuated(false);
            for peer in self.connected_peers() {
                peer.send_notice(LaneKey::RETURNS, &Header::Evacuation { state, call: None });
            }
        }
    }

    /// Counts the children that placements have put on this node, by the name of their type.
    ///
    /// After [`Node::evacuate_children`], the node can be stopped without interrupting any of them once this is empty.
    #[must_use]
    #[expect(clippy::disallowed_types, reason = "the public API uses std's collections")]
    pub fn placed_children(&self) -> std::collections::BTreeMap<String, usize> {
        let mut counts = count_own_placed(self);
        for cell in self.actors() {
            let core = cell.core();
            if core.has_supervisor() && core.parent().is_some_and(|parent| !parent.is_local()) {
                *counts.entry(core.type_name().to_owned()).or_default() += 1;
            }
        }
        counts.into_iter().collect()
    }

    /// Handles [`Header::Evacuation`].
    pub(crate) fn on_evacuation(&self, peer: &Arc<Peer>, state: Evacuation, call: Option<CallRef>) {
        // The greeting may have told of this state already, but only after the waiting children have looked.
        peer.lifecycle.note_evacuation(state);
        Places::of(self).on_nodes_changed(&|_| true);
        if !state.is_evacuated() {
            return;
        }

        let moves = move_children_off(self.clone(), Arc::clone(peer));
        let peer = Arc::clone(peer);
        self.run(async move {
            moves.await;
            if let Some(call) = call {
                peer.acknowledge(call);
            }
        });
    }

    /// Tells a new peer of this node's evacuation, which may have begun or ended since the greeting was made.
    pub(super) fn repeat_evacuation(&self, peer: &Arc<Peer>) {
        let state = self.own_peer().lifecycle.evacuation();
        if state != Evacuation::default() {
            peer.send_notice(LaneKey::RETURNS, &Header::Evacuation { state, call: None });
        }
    }

    pub(super) fn own_or_connected_peer(&self, name: &NodeId) -> Option<Arc<Peer>> {
        if name == self.name() {
            Some(Arc::clone(self.own_peer()))
        } else {
            self.connected_peer(name)
        }
    }

    fn set_evacuated(&self, is_evacuated: bool) -> Evacuation {
        let places = Places::of(self);
        let lifecycle = &self.own_peer().lifecycle;
        let mut state = lifecycle.evacuation();
        if state.is_evacuated() != is_evacuated {
            state = Evacuation(state.0 + 1);
            lifecycle.note_evacuation(state);
            tracing::info!(node = %self.name(), is_evacuated, "the node has begun or ended an evacuation of supervised children");
        }

        // A repeated evacuation also lets the children look again whose moves have failed.
        places.on_nodes_changed(&|_| true);
        state
    }
}

/// Has the supervisors of `node` move their children off `host`, and waits until they have moved those that they can.
async fn move_children_off(node: Node, host: Arc<Peer>) {
    let began = Instant::now();
    let mut progressed_at = began;
    let mut branches = Branch::all_with_placements(&node);
    let mut pauses = RetryPolicy::new(RetryPolicy::TRANSIENT.first, RECHECK_INTERVAL).pauses();
    while host.lifecycle.evacuation().is_evacuated() && began.elapsed() < MOVES_WAIT_MAX {
        let mut asked = Vec::new();
        for branch in std::mem::take(&mut branches) {
            let (answer, answered) = oneshot::channel();
            if node.is_alive(branch.reports().supervisor()) {
                branch.reports().push(Report::Evacuated(host.instance().node.clone(), answer));
                asked.push((branch, answered));
            }
        }

        // A supervisor that has just exited never answers.
        let deadline = Instant::now() + CALL_TIMEOUT_DEFAULT;
        for (branch, answered) in asked {
            match tokio::time::timeout_at(deadline, answered).await {
                Ok(Ok(Moves::InProgress)) => progressed_at = Instant::now(),
                Ok(Ok(Moves::Queued)) => {}
                Ok(Ok(Moves::Done) | Err(_)) | Err(_) => continue,
            }
            branches.push(branch);
        }

        if branches.is_empty() || progressed_at.elapsed() >= PLACE_WAIT {
            return;
        }
        sleep(pauses.next_pause()).await;
    }
}

impl Supervisor {
    /// Begins to move the children that run on an evacuated node, and returns how far they have come.
    pub(super) fn move_off(&mut self, host: &NodeId, cx: &Cx<Self>) -> Moves {
        let is_concerned = |record: &super::ChildRecord| {
            record.search.as_ref().is_some_and(|search| search.is_moving)
                || record.assignment.as_ref().is_some_and(|assignment| assignment.node == *host)
        };
        let concerned = self.records.iter().filter(|(_, record)| is_concerned(record));
        let keys: Vec<ChildKey> = concerned.map(|(key, _)| *key).collect();

        let mut slowest = Moves::Done;
        for key in keys {
            if self.search_mut(key).is_none_or(|search| search.queued.is_none()) {
                self.move_if_evacuated(key, cx);
            }
            slowest = slowest.max(self.progress_of(key));
        }
        slowest
    }

    fn progress_of(&self, key: ChildKey) -> Moves {
        let search = self.records.get(&key).and_then(|record| record.search.as_deref());
        let status = self.driver.state.children().status(key);
        let is_in_transition =
            matches!(status, Some(ChildStatus::Starting | ChildStatus::Stopping { .. }));
        if is_in_transition || search.is_some_and(|search| search.is_moving) {
            Moves::InProgress
        } else if search.is_some_and(|search| search.queued.is_some()) {
            Moves::Queued
        } else {
            Moves::Done
        }
    }

    /// Moves a permanent child that runs on an evacuated node, or queues it until another node has room.
    pub(super) fn move_if_evacuated(&mut self, key: ChildKey, cx: &Cx<Self>) {
        let Some(places) = Places::find(cx.node()) else { return };
        let changes = places.changes();
        let Some(record) = self.records.get_mut(&key) else { return };
        if record.search.as_ref().is_some_and(|search| search.is_moving) {
            return;
        }

        let is_movable = record.spec.is_placed() && record.spec.restart == Restart::Permanent;
        let pid = match self.driver.state.children().status(key) {
            Some(ChildStatus::Running { pid, .. }) if is_movable => Some(pid.clone()),
            Some(_) | None => None,
        };
        let Some(pid) = pid.filter(|pid| pid.home().lifecycle.evacuation().is_evacuated()) else {
            record.search = None;
            return;
        };

        match self.look_for_room(key, &places, Occasion::Move, cx) {
            Ok(Some(Destination::Node(_))) => {
                if let Some(search) = self.search_mut(key) {
                    search.is_moving = true;
                }
                self.handle_input(Input::Displaced { key, pid }, cx);
            }
            Ok(Some(Destination::Queue(wish))) => self.enter_queue(key, wish, cx),
            Ok(Some(Destination::Unplaced) | None) | Err(_) => {
                self.enter_queue(key, Wish { hosts: Vec::new(), changes }, cx);
            }
        }
    }
}
