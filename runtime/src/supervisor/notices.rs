//! Applies the [notices](crate::actor::exit_notices) that precede the exit of a child.

use super::Supervisor;
use crate::actor::context::Cx;
use crate::hosting::crash_history::Recovery;
use crate::pid::AnyPid;
use crate::proto::supervision::Input;
use crate::reason::ExitReason;

impl Supervisor {
    /// Acts on the notices that have preceded an exit. Call this before the state machine learns of that exit.
    pub(super) fn apply_notices(&mut self, pid: &AnyPid, reason: &ExitReason, cx: &Cx<Self>) {
        if let Some(recovery) = self.inherited_crashes.remove(pid) {
            if recovery == Recovery::FailOver {
                self.give_way_to_standbys(pid, cx);
            }
            self.handle_input(Input::InheritedCrash { pid: pid.clone() }, cx);
        }

        if self.drained.remove(pid) {
            self.handle_input(Input::Drained { pid: pid.clone() }, cx);
        }
        self.note_singleton_exit(pid, reason);
    }
}
