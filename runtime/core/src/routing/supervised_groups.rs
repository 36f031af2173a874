//! Counts the children of this node's supervisors that join each process group. While a group has any, the casts that this
//! node holds for it do not expire, and a drain waits for them.

use std::sync::Arc;

use parking_lot::Mutex;

use super::address::Routing;
use super::router::Router;
use crate::node::Node;
use crate::ordered::OrdMap;

/// Identifies a process group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupId {
    /// The name of its scope.
    pub scope: String,
    /// Its name in that scope.
    pub name: String,
}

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

    /// Returns the group's routers that have something queued.
    pub(super) fn driven_routers(&self, node: &Node) -> Vec<Arc<Router>> {
        let Some(routing) = node.find_extension::<Routing>() else { return Vec::new() };
        let mut routers = routing.driven_local_routers();
        routers.retain(|router| router.context.locator.group(&router.key).as_ref() == Some(self));
        routers
    }
}

impl Router {
    /// Whether a supervisor runs an instance or a member, or is going to start one.
    pub(super) fn is_supervised(&self) -> bool {
        let locator = &self.context.locator;
        let Some(group) = locator.group(&self.key) else { return locator.is_supervised(&self.key) };
        let groups = self.context.node.find_extension::<ReservedGroups>();
        groups.is_some_and(|groups| groups.0.lock().get(&group).is_some())
    }
}
