//! Tells the registry when a member of a process group takes no more messages, which may be long before its exit.

use crate::actor::lifecycle::{Core, Milestone, Stage};
use crate::node::Node;
use crate::pid::AnyPid;

impl Core {
    /// Records that the actor will not handle any message that is sent from now on. Call this outside of its locks.
    pub(crate) fn note_closing(&self) {
        self.note(Milestone::Closing, Milestone::JoinedGroup);
    }

    #[cfg(feature = "ractor")]
    pub(crate) fn note_stopped_by_owning_ref(&self) {
        self.milestones.record(Milestone::StoppedByOwningRef);
        self.note_closing();
    }

    #[cfg(feature = "ractor")]
    pub(crate) fn is_stopped_by_owning_ref(&self) -> bool {
        self.milestones.has(Milestone::StoppedByOwningRef)
    }

    /// Whether the actor is on its way to an exit, however long that takes.
    pub(crate) fn is_exiting(&self) -> bool {
        self.milestones.has(Milestone::Closing) || self.stage() >= Stage::Decided
    }

    /// Whether the actor has ever joined a process group.
    pub(crate) fn has_joined_group(&self) -> bool {
        self.milestones.has(Milestone::JoinedGroup)
    }

    /// An actor may join a group and close in either order. Whichever comes second tells the registry.
    fn note(&self, this: Milestone, other: Milestone) {
        // An exit is noted several times, and a load is cheaper than a write that changes nothing.
        if self.milestones.has(this) {
            return;
        }

        let before = self.milestones.record(this);
        if before.has(other)
            && !before.has(this)
            && let Some(node) = self.pid().home().owner()
            && let Some(registry) = node.registry()
        {
            registry.on_closing(&node, self.pid());
        }
    }
}

impl Node {
    /// Records that a local actor joins a process group, so that the registry is told when it takes no more messages.
    pub(crate) fn note_group_member(&self, pid: &AnyPid) {
        let Some(cell) = self.cell_of(pid) else { return };
        let core = cell.core();
        let is_first_join = !core.has_joined_group();
        core.note(Milestone::JoinedGroup, Milestone::Closing);

        // The drain of a supervisor's node may have begun before this child has started.
        if is_first_join
            && core.is_supervised()
            && core.parent().is_some_and(|parent| !parent.is_local() && parent.is_on_leaving_node())
            && let Some(registry) = self.registry()
        {
            registry.on_parent_leaving(self, pid);
        }
    }
}
