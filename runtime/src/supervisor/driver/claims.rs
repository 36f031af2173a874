//! Releases what a supervisor holds on behalf of a child.
//!
//! A supervisor has up to three kinds of *claim* for each child:
//! - A *reservation* holds an address of a child that is running or is going to start. The reservations of an exited
//!   supervisor below are *inherited*: this supervisor holds them until its child has restarted.
//! - An *assignment* counts a child towards the node on which it was placed.
//! - A *candidacy* enters this supervisor in the election of who runs a singleton.
//!
//! A singleton has *finished* if it has exited by itself and is not to be restarted, so no standby may take over.

use crate::actor::context::Cx;
use crate::proto::supervision::ChildKey;
use crate::supervisor::Supervisor;

impl Supervisor {
    /// Whether a successful start of this child releases inherited reservations, or ends a search for room.
    pub(in crate::supervisor) fn start_ends_claims(&self, key: ChildKey) -> bool {
        let record = self.records.get(&key);
        record.is_some_and(|record| record.has_inherited_reservations() || record.search.is_some())
    }

    /// Releases everything that the supervisor holds for a child that has been removed.
    ///
    /// The exception is the candidacy of a finished singleton, which announces the finish to the standbys. For an initial
    /// child, it stays. For a child that was added later, it stays only until all candidates know of the finish.
    pub(super) fn forget_child(&mut self, key: ChildKey, cx: &Cx<Self>) {
        if !self.has_finished(key) {
            self.withdraw_candidacy(key);
        }
        self.placements.release(key, &mut self.records);

        if let Some(mut record) = self.records.remove(&key) {
            self.remove_from_unit(key, &record.spec, cx);
            self.publish_restart_group();
            self.cancel_reservations(key, &mut record);
            record.discard(cx.pid().any());
            if self.records.is_empty() {
                self.branch.set_has_children(false);
            }
        }

        // This comes last, because it applies only to a child whose record is gone.
        self.withdraw_candidacy_if_finish_is_known(key, cx.node());
    }
}
