//! Actors that can end for good, as a resident does, and the broadcasts that meet such an end.
//!
//! A keyed actor leaves its unhandled casts to its next instance, and they become dead letters if it has none. But a broadcast is
//! owed only to the members of a group, so one that a finished actor misses is no loss. The mailbox of such an actor marks the
//! broadcasts that it accepts, and other actors pay nothing for that.

use crate::actor::cell::AnyCell;
use crate::node::Node;
use crate::pid::AnyPid;

/// Whether an actor's exit is followed by another instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FinalExit {
    /// The default: no exit is treated as a final one.
    Never,
    /// An exit with the reason `Normal` is final.
    IfNormal,
    /// The next exit is final, whatever its reason.
    Next,
}

impl Node {
    /// Tells the runtime which exit of a local actor is its last.
    pub(crate) fn set_final_exit(&self, pid: &AnyPid, final_exit: FinalExit) {
        if let Some(record) = self.cell_of(pid).and_then(AnyCell::into_record) {
            record.mailbox().set_final_exit(final_exit);
        }
    }

    /// Whether a local actor is exiting, and no instance will follow it.
    #[must_use]
    pub(crate) fn ends_for_good(&self, pid: &AnyPid) -> bool {
        let record = self.cell_of(pid).and_then(AnyCell::into_record);
        record.is_some_and(|record| record.mailbox().ends_for_good())
    }
}
