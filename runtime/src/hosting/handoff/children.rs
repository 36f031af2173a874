//! Tells the host of a keyed actor whether that actor has children, which a move would end.
//!
//! A first child is reported at once, if the host has asked for that. The host finds out by itself that the last has gone.

use super::Handoff;
use crate::actor::lifecycle::Core;
use crate::hosting::keyed_start::Notice;
use crate::node::Node;
use crate::pid::AnyPid;

/// Methods that the service calls.
impl Handoff {
    /// Makes the instance send [`Notice::HasChildren`] once, when it next gets a child.
    pub fn report_next_child(&self) {
        self.state.lock().reports_next_child = true;
    }
}

impl Node {
    /// Records that a local actor has got an owned or a linked child.
    pub(crate) fn note_new_child(&self, parent: &Core) {
        let Some(handoff) = parent.handoff() else { return };
        let is_reported = std::mem::take(&mut handoff.state.lock().reports_next_child);
        if is_reported {
            handoff.notify_host(self, Notice::HasChildren);
        }
    }

    /// Whether a local actor owns children, or is linked to actors that it may have spawned, on any node.
    #[must_use]
    pub(crate) fn has_children(&self, pid: &AnyPid) -> bool {
        let Some(cell) = self.cell_of(pid) else { return false };
        let supervisor = self.supervisor_owned_by(pid);
        if supervisor.as_ref().is_some_and(|own| self.ports().supervisors.has_children(self, own)) {
            return true;
        }

        let has_linked = cell.core().read_bonds(|bonds| {
            let children = &bonds.family.children;
            // Only their own nodes know which remote actors are children.
            children.local.len() > usize::from(supervisor.is_some())
                || bonds.links().any(|other| children.nodes.contains(other.instance()))
        });
        has_linked == Some(true)
    }
}
