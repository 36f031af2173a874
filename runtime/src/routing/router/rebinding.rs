//! Keeps a router bound to the current instance of its actor, without reordering casts.
//!
//! A *locator*, such as the registry of names, says where the current instance is. The router remembers that as its *binding*.
//! A cast to another node comes back if its instance has exited, so the binding changes only when no cast can still come back.

use std::sync::Arc;

use parking_lot::MutexGuard;

use super::{Binding, Instance, Queued, Router};
use crate::pid::AnyPid;
use crate::proto::routing::Route;
use crate::remote::returns::Receipt;
use crate::routing::caller::Caller;

/// The binding and the queue of a router. `Route` is generic only so that its tests can use simpler types.
pub(in crate::routing) type ActiveRoute = Route<
    // The current instance, and where it was found.
    Arc<Binding>,
    // Tells whether the last cast to another node has reached its mailbox.
    Receipt,
    // A cast in the queue.
    Queued,
    // A call in the queue.
    Caller,
>;

impl Router {
    /// Locks the route, and updates it if the actor has restarted or moved. This never waits, so the route may end up unbound.
    pub(in crate::routing) fn lock_and_rebind(&self) -> MutexGuard<'_, ActiveRoute> {
        let mut route = self.route.lock();
        let locator = &self.context.locator;

        if let Some(binding) = route.binding() {
            if locator.is_current(&self.key, &binding.location) {
                return route;
            }
            route.unbind();
        }

        // A cast to the previous instance may still come back. If so, it must reach the next instance first.
        let have_all_casts_arrived = route.try_settle(Receipt::is_confirmed);
        if have_all_casts_arrived && let Some(location) = locator.locate_now(&self.key) {
            route.bind(self.new_binding(location));
        }
        route
    }

    /// Frees the record of a local instance that has exited, for a router that a `Ref` keeps and may never use again.
    pub(in crate::routing) fn forget_exited_instance(&self) {
        let mut route = self.route.lock();
        if let Some(Instance::Local(cell)) = route.binding().map(|binding| &binding.instance)
            && cell.core().has_exited()
        {
            route.unbind();
        }
    }

    /// Forgets the current instance if it is this one.
    pub(super) fn unbind(&self, pid: &AnyPid) {
        let mut route = self.route.lock();
        if route.binding().is_some_and(|binding| binding.instance.pid() == pid) {
            route.unbind();
        }
    }
}
