//! Tells the registry when a member of a process group takes no more messages, which may be long before its exit.

use std::sync::atomic::{AtomicU8, Ordering};

use crate::actor::lifecycle::Core;
use crate::node::Node;
use crate::pid::AnyPid;

/// Two things that may happen to an actor, in either order, and are never undone. Whichever comes second is reported.
#[derive(Debug, Default)]
pub(crate) struct GroupNotice(AtomicU8);

const HAS_JOINED: u8 = 1;
const IS_CLOSING: u8 = 2;

impl Core {
    /// Records that the actor will not handle any message that is sent from now on. Call this outside of its locks.
    pub(crate) fn note_closing(&self) {
        self.note(IS_CLOSING, HAS_JOINED);
    }

    /// Whether the actor is on its way to an exit, however long that takes.
    pub(crate) fn is_exiting(&self) -> bool {
        self.group_notice.0.load(Ordering::Acquire) & IS_CLOSING != 0 || self.is_exit_decided()
    }

    fn note(&self, this: u8, other: u8) {
        // An exit is noted several times, and a load is cheaper than a write that changes nothing.
        if self.group_notice.0.load(Ordering::Acquire) & this == 0
            && self.group_notice.0.fetch_or(this, Ordering::AcqRel) == other
            && let Some(node) = self.pid().home().owner()
            && let Some(registry) = node.registry()
        {
            registry.on_closing(&node, self.pid());
        }
    }
}

impl Node {
    /// Records that a local actor joins a process group, so that the registry is told when it takes no more messages.
    #[doc(hidden)]
    pub fn note_group_member(&self, pid: &AnyPid) {
        if let Some(cell) = self.cell_of(pid) {
            cell.core().note(HAS_JOINED, IS_CLOSING);
        }
    }
}
