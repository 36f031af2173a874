//! Keeps the rest of a supervisor consistent with its state machine.
//!
//! The state machine decides only when children start and stop. These features depend on its decisions:
//! - *Addresses* ([`reservations`](crate::supervisor::reservations)): a child's names stay reserved while it restarts, so that
//!   casts to those names wait for the new instance.
//! - *Singletons* ([`singletons`]): of the supervisors that have a child with the same cluster name, only one runs it. Another
//!   takes over if that supervisor fails, but not if the child has finished its work.
//! - *Placement* ([`placement`](crate::supervisor::placement)): children are counted by node, to spread new ones evenly.
//! - The *branch* ([`branch`](crate::supervisor::branch)) is the part of a supervisor that the others in its tree can read.
//!
//! In this file, `child` is the child that the step's input is about, if any.

use super::singletons;
use crate::actor::context::Cx;
use crate::proto::supervision::{ChildKey, Input};
use crate::supervisor::Supervisor;

impl Supervisor {
    /// Does the bookkeeping that needs the state from before the step.
    ///
    /// If a child is itself a supervisor, the names of its children must stay reserved while it restarts. When it exits, it
    /// leaves those reservations to this supervisor, filed under its pid. The step that handles the exit forgets that pid.
    pub(super) fn before_step(&mut self, child: Option<ChildKey>, input: &Input) {
        self.collect_names_of_grandchildren(child, input);
    }

    /// Brings each feature up to date with the new state, before the step's outputs are performed.
    pub(super) fn sync_after_step(&mut self, child: Option<ChildKey>, cx: &Cx<Self>) {
        // Let the supervisors below this one see that their tree is stopping, and let the node see how far it has come.
        if self.driver.state.is_shutting_down() {
            self.branch.note_stopping();
            let passed = self.driver.state.take_passed_singletons();
            cx.node().note_passed_receivers(cx.pid().any(), passed);
        }

        if self.driver.state.records_ends() {
            self.report_ends(cx);
        }
        if let Some(refused) = self.driver.state.take_refused_restart() {
            self.note_refused_restart(&refused, cx.node());
        }
        if let Some(slowed) = self.driver.state.take_slowed_restart() {
            self.report_backing_off(&slowed, cx.node());
        }

        // A singleton that has finished its work must not be started by another node.
        let finished = self.driver.state.take_finished_singletons();
        self.update_singletons(child, &finished);

        if let Some(key) = child {
            self.placements.update(key, &self.driver.state, &mut self.records);
            self.update_addresses(key, cx.node());
        }

        // A child reports its successful start, which normally wakes the supervisor. If no caller, sibling or name is waiting
        // for that start, the wake-up is saved, and the supervisor reads the report when something else wakes it.
        let is_deferrable = self.is_wake_up_deferrable();
        self.reports.set_wake_up_deferrable(is_deferrable);
    }

    /// Tells the tree, the parent and the log that the supervisor exits because it has exceeded its restart limit.
    pub(super) fn report_giving_up(&self, cx: &Cx<Self>) {
        self.branch.note_given_up();

        // If this supervisor is itself a singleton, another node must take over. Its exit reason is `Shutdown`, which its
        // parent would otherwise take to mean that the work is finished.
        singletons::tell_parent_work_is_unfinished(cx);
        self.log_giving_up(cx.node());
    }
}
