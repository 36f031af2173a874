//! Counts the children of this node's supervisors that join each process group. While a group has any, the casts that this
//! node holds for it do not expire, and a drain waits for them.
//!
//! Another node asks for the count only when its casts are about to expire, or when it shuts down. Announcing each
//! reservation instead would cost every supervised member a message to every node.

use std::sync::Arc;

use parking_lot::Mutex;

use super::address::Routing;
use super::router::Router;
use crate::locator::GroupId;
use crate::node::Node;
use crate::ordered::OrdMap;
use crate::remote::peer::Peer;
use crate::remote::wire::{CallRef, Header};

#[derive(Default)]
struct ReservedGroups(Mutex<OrdMap<GroupId, usize>>);

impl GroupId {
    pub(super) fn reserve(&self, node: &Node) {
        let groups = node.extension(ReservedGroups::default);
        *groups.0.lock().entry(self.clone()).or_default() += 1;
    }

    pub(super) fn release(&self, node: &Node) {
        let Some(groups) = node.find_extension::<ReservedGroups>() else { return };
        let mut counts = groups.0.lock();
        match counts.get_mut(self) {
            Some(count @ 2..) => *count -= 1,
            Some(_) | None => drop(counts.remove(self)),
        }
    }

    fn is_reserved(&self, node: &Node) -> bool {
        let Some(groups) = node.find_extension::<ReservedGroups>() else { return false };
        groups.0.lock().contains_key(self)
    }

    /// Asks all connected nodes whether they supervise a member.
    pub(super) async fn is_reserved_by_peer(&self, node: &Node) -> bool {
        let mut answers = Vec::new();
        for name in node.nodes() {
            if let Some(peer) = node.connected_peer(&name) {
                answers.push(peer.ask_whether(node, &|call| Header::IsGroupSupervised {
                    call,
                    group: Box::new(self.clone()),
                }));
            }
        }

        for answer in answers {
            if answer.await {
                return true;
            }
        }
        false
    }

    /// Returns the group's routers that have something queued.
    pub(super) fn driven_routers(&self, node: &Node) -> Vec<Arc<Router>> {
        let Some(routing) = node.find_extension::<Routing>() else { return Vec::new() };
        let mut routers = routing.driven_local_routers();
        routers.retain(|router| router.context.locator.group(&router.key).as_ref() == Some(self));
        routers
    }
}

impl Router {
    /// Whether a supervisor runs an instance, or is going to start one. For a process group, only this node's supervisors count.
    pub(super) fn is_supervised(&self) -> bool {
        let locator = &self.context.locator;
        match locator.group(&self.key) {
            Some(group) => group.is_reserved(&self.context.node),
            None => locator.is_supervised(&self.key),
        }
    }
}

impl Peer {
    /// Handles [`Header::IsGroupSupervised`].
    pub(crate) fn on_is_group_supervised(
        self: &Arc<Self>,
        node: &Node,
        group: &GroupId,
        call: CallRef,
    ) {
        if group.is_reserved(node) {
            self.acknowledge(call);
        } else {
            self.deny(call);
        }
    }
}
