//! When the actors of a draining node, and its children on other nodes, leave their process groups.
//!
//! While the node finishes its work, they stay members, because that work and the broadcasts of other nodes may need them.
//! Picks only rank them last. They leave shortly before they stop taking calls, so that a program which chooses among the
//! members itself does not call them in vain. Members whose traffic is all that keeps the node busy leave earlier, since that
//! work would never end otherwise.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use crate::actor::cell::AnyCell;
use crate::drain::quiescence::Members;
use crate::drain::work_tracking::Watch;
use crate::node::Node;
use crate::node::progress::Phase;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::Checkpoint;

/// How long the node waits for its peers to learn which names and groups it has given up. 1 s is enough, because peers
/// acknowledge within 200 ms.
const KNOWN_WAIT_MAX: Duration = Duration::from_secs(1);

/// How long the node waits for calls from callers that have just looked up a pid. 100 ms covers a few time slices on a
/// busy machine.
pub(crate) const LINGER: Duration = Duration::from_millis(100);

impl Node {
    /// Takes local actors out of the groups in which other members stay. Returns whether any has left a group.
    pub(crate) fn withdraw_from_groups(&self, actors: &Members) -> bool {
        let members = actors.iter().filter(|cell| cell.core().has_joined_group());
        let pids: Vec<_> = members.map(|cell| cell.core().pid().clone()).collect();
        !pids.is_empty() && self.registry().is_some_and(|registry| registry.retire(self, &pids))
    }

    /// Runs beside a wait for the node's work, and never returns. Whenever only the traffic to members is left, it takes those
    /// that cause work out of their groups. Idle members stay.
    pub(super) async fn keep_withdrawing_busy_members(&self, watch: &Watch) {
        loop {
            self.timeout(LINGER, pending::<()>()).await;
            if self.0.progress.has_reached(Phase::Tasks) {
                self.withdraw_from_groups(&watch.causes_of_work());
            }
        }
    }

    /// Takes actors that are about to stop out of their groups, and waits until the other nodes have noticed.
    pub(crate) async fn leave_groups(&self, actors: &Members) {
        if self.withdraw_from_groups(actors) {
            self.wait_for_peer_acks().await;
        }
    }

    /// Like [`Node::leave_groups`], for all actors of this node, and for their children on other nodes.
    pub(crate) async fn leave_all_groups(&self) {
        let mut actors = self.actors();
        actors.retain(|cell| !self.is_service(cell));
        let has_withdrawn = self.withdraw_from_groups(&actors);

        for peer in self.routing_peers() {
            peer.announce_refusal();
        }
        let has_remote_children =
            |cell: &Arc<dyn AnyCell>| !self.hosts_below(cell.core()).is_empty();
        if has_withdrawn || actors.iter().any(has_remote_children) {
            self.wait_for_peer_acks().await;
        }
    }

    /// Waits until no more calls come for the names and groups that this node has given up.
    pub(crate) async fn wait_for_peer_acks(&self) {
        let Some(registry) = self.registry() else { return };
        if self.nodes().is_empty() {
            return;
        }

        // A peer that the shutdown has given up acknowledges nothing, and the others have had the time that it took.
        if self.responsive_peers().len() == self.routing_peers().len() {
            self.state_waiters().within(KNOWN_WAIT_MAX, || registry.is_known(self)).await;
        }
        self.timeout(LINGER, pending::<()>()).await;
    }

    /// Called when a peer begins to drain. Its children on this node will exit with it.
    pub(crate) fn rank_children_last(&self, peer: &Peer) {
        let Some(registry) = self.registry() else { return };
        let children = self.bonded_children_of(peer);
        if children.is_empty() {
            return;
        }

        // Supervisors among them must not be elected to run a singleton. The children are sorted by their serials.
        let serials: Vec<_> = children.iter().map(|cell| cell.core().pid().serial()).collect();
        registry
            .withdraw(self, &|pid| pid.is_local() && serials.binary_search(&pid.serial()).is_ok());

        for child in children.iter().filter(|cell| cell.core().has_joined_group()) {
            registry.on_parent_leaving(self, child.core().pid());
        }
    }

    /// Called when a peer has reached [`Checkpoint::AboutToRefuse`].
    pub(crate) fn withdraw_children_of(&self, peer: &Peer) {
        self.withdraw_from_groups(&self.bonded_children_of(peer));
    }

    /// The local actors that have a parent on this peer, and a link or monitor to the peer.
    fn bonded_children_of(&self, peer: &Peer) -> Members {
        let bonded = peer.bonded_serials().into_iter().filter_map(|serial| self.cell(serial));
        let is_child = |cell: &Arc<dyn AnyCell>| {
            cell.core().parent().is_some_and(|parent| parent.instance() == peer.instance())
        };
        bonded.filter(is_child).collect()
    }
}

impl Peer {
    /// Tells the peer that this node's children there must leave their groups.
    pub(crate) fn announce_refusal(self: &Arc<Self>) {
        self.send_notice(LaneKey::RETURNS, &Checkpoint::AboutToRefuse.header());
    }
}
