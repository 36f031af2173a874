//! Keeps the election of who runs each singleton in step with the supervisor's state machine.
//!
//! Each supervisor that could run a singleton publishes a *candidacy* for its cluster name. One is elected, and the children of
//! the others are *standbys*. If the singleton *finishes*, by exiting for good, no standby may take over.

use crate::actor::context::Cx;
use crate::actor::exit_notices::report_unfinished;
use crate::proto::supervision::ChildKey;
use crate::supervisor::Supervisor;

impl Supervisor {
    /// Tells other nodes which singletons have finished, and which this supervisor will not start again.
    pub(super) fn update_singletons(&mut self, child: Option<ChildKey>, finished: &[ChildKey]) {
        // Announce first, or else the candidacy that carries the announcement would be gone.
        for key in finished {
            self.announce_finished(*key);
        }
        self.withdraw_candidacy_if_unwanted(child);
    }

    /// Starts a standby if its cluster name has become free, and this supervisor is elected.
    pub(in crate::supervisor) fn on_singleton_owner_changed(
        &mut self,
        key: ChildKey,
        cx: &Cx<Self>,
    ) {
        self.election.note_changed(key);
        self.start_standby_if_due(key, cx);
    }
}

/// Lets a standby take over from a supervisor that gives up, and is itself a singleton. Its parent would otherwise take the
/// exit reason `Shutdown` to mean that it has finished.
pub(super) fn tell_parent_work_is_unfinished(cx: &Cx<Supervisor>) {
    if let Some(cell) = cx.node().cell_of(cx.pid().any()) {
        report_unfinished(cell.core());
    }
}
