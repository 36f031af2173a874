//! Shares with a supervisor's unit what a drain needs to know about the children. The driver calls this module.
//!
//! A *unit* is an actor with the children that it has started with `Cx::child`, and their descendants. It drains as a whole.

use crate::actor::context::Cx;
use crate::node::timers::saturating_add;
use crate::proto::supervision::{ChildKey, Shutdown};
use crate::supervisor::Supervisor;
use crate::supervisor::child::ChildSpec;

impl Supervisor {
    /// Shares a new child's addresses and shutdown time, if the supervisor may be in a unit.
    pub(in crate::supervisor) fn share_with_unit(
        &self,
        key: ChildKey,
        spec: &ChildSpec,
        cx: &Cx<Self>,
    ) {
        if self.may_be_in_unit {
            self.branch.addresses.add(key, spec, cx.node());
            if let Shutdown::After(time) = spec.shutdown {
                self.branch.shutdown_times.lock().insert(key, time);
            }
        }
    }

    /// Removes what `share_with_unit` has shared, if anything.
    pub(super) fn remove_from_unit(&self, key: ChildKey, spec: &ChildSpec, cx: &Cx<Self>) {
        self.branch.shutdown_times.lock().remove(&key);
        self.branch.addresses.remove(key, spec, cx.node());
    }

    /// Records for the supervisor's unit when the current backoff ends, unless a child is starting.
    /// A drain uses this to tell whether the restart comes soon enough to wait for.
    pub(super) fn publish_next_restart(&self) {
        if !self.may_be_in_unit {
            return;
        }

        let is_starting_child = !self.starts_in_progress.is_empty();
        let due = if is_starting_child { None } else { self.driver.state.deadline() };
        *self.branch.backoff_end.lock() =
            due.map(|due| saturating_add(self.driver.clock_origin, due));
    }
}
