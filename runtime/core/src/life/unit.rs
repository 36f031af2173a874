//! An owner and the children that it owns form a *unit*, which is busy while any member is, and drains as a whole.
//!
//! The members are the local descendants of the owner's supervisor of children, so a nested owner belongs to the outer unit.

use std::sync::Arc;
use std::time::Duration;

use crate::life::activity::Activity;
use crate::life::cell::AnyCell;
use crate::life::core::Core;
use crate::life::handoff::Handoff;
use crate::life::quiet::{Members, Scope, busy_types};
use crate::node::Node;
use crate::proto::supervision::Shutdown;
use crate::supervisor::has_casts_for_children;

/// How the drain of its unit has ended for a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Drained {
    Quiet,
    /// The unit has run out of time, but not because of this member's mailbox.
    OutOfTime,
    /// The unit has run out of time while this member still had messages.
    CutOff,
}

impl Node {
    /// Returns the supervisor of the children that an actor owns.
    pub(super) fn supervisor_of_unit(&self, owner: &Core) -> Option<Arc<dyn AnyCell>> {
        self.cell(owner.read_bonds(|bonds| bonds.family.own_supervisor)??.get())
    }

    /// Whether a child that the actor owns has work, other than that of a periodic timer.
    pub(super) fn has_busy_children(&self, owner: &Core) -> bool {
        let Some(supervisor) = self.supervisor_of_unit(owner) else { return false };
        let is_busy = |cell: &Arc<dyn AnyCell>| {
            let fill = cell.fill();
            let is_free =
                fill.is_waiting || cell.activity().is_some_and(Activity::is_handling_tick);
            !is_free || fill.len + fill.postponed > 0 || has_casts_for_children(self, cell.core())
        };
        has_casts_for_children(self, supervisor.core())
            || self.descendants(supervisor.core()).iter().any(is_busy)
    }

    /// Returns the handoff of the nearest ancestor that has one.
    pub(super) fn handoff_above(&self, member: &Core) -> Option<Arc<Handoff>> {
        let parent_of = |core: &Core| self.cell_of(core.parent()?);
        let mut ancestors = std::iter::successors(parent_of(member), |cell| parent_of(cell.core()));
        ancestors.find_map(|cell| cell.core().handoff())
    }

    /// Waits until an owner and its children have no more work for each other.
    pub(super) async fn drain_with_owner(&self, owner: Arc<dyn AnyCell>, supervisor: &Core) {
        let list = || {
            let mut members = self.workers_below(supervisor);
            members.push(Arc::clone(&owner));
            (!owner.core().is_exiting()).then_some(members)
        };
        let quiet = self.until_quiet(Scope::Owner, &list);
        // An owner with a backlog may have more work for its children, so their time begins again when it stops.
        if self.timeout(self.time_of_unit(supervisor), quiet).await.is_none()
            && owner.fill().len == 0
        {
            self.record_drain(supervisor, Drained::CutOff);
        }
    }

    /// Lets the children of an owner that has stopped finish their work together, and records the outcome for each.
    pub(crate) async fn drain_unit(&self, supervisor: &Core) {
        if supervisor.drained().is_some_and(|outer| outer != Drained::Quiet) {
            return;
        }

        let time = self.time_of_unit(supervisor);
        let list = || Some(self.workers_below(supervisor));
        // Without any time, the children's mailboxes may hold only what the owner's `terminate` has just sent.
        let outcome = if time.is_zero() {
            Drained::OutOfTime
        } else if self.timeout(time, self.until_quiet(Scope::Children, &list)).await.is_some() {
            Drained::Quiet
        } else {
            Drained::CutOff
        };
        self.record_drain(supervisor, outcome);
    }

    fn record_drain(&self, supervisor: &Core, outcome: Drained) {
        if outcome == Drained::CutOff {
            let busy = busy_types(&self.workers_below(supervisor));
            let owner = supervisor.parent().map(tracing::field::display);
            tracing::warn!(node = %self.name(), owner, busy, "stopping owned children that have not finished their messages, replies or streams: raise their `shutdown` time");
        }

        supervisor.note_drained(outcome);
        for cell in self.descendants(supervisor) {
            let has_caught_up = outcome == Drained::CutOff && cell.fill().len == 0;
            cell.core().note_drained(if has_caught_up { Drained::OutOfTime } else { outcome });
        }
    }

    /// The longest `shutdown` time among the members, as far as the node's shutdown allows it.
    fn time_of_unit(&self, supervisor: &Core) -> Duration {
        let members = self.workers_below(supervisor);
        let times = members.iter().map(|cell| match cell.core().shutdown() {
            Some(Shutdown::After(time)) => time,
            Some(Shutdown::Infinity) => Duration::MAX,
            Some(Shutdown::Brutal) | None => Duration::ZERO,
        });
        times.max().unwrap_or_default().min(self.work_time_left())
    }

    /// The members whose work is awaited. Supervisors and other built-in actors have their own ways to stop.
    fn workers_below(&self, supervisor: &Core) -> Members {
        let mut members = self.descendants(supervisor);
        members.retain(|cell| {
            !cell.activity().is_none_or(Activity::is_built_in)
                && cell.core().shutdown() != Some(Shutdown::Brutal)
        });
        members
    }

    fn descendants(&self, ancestor: &Core) -> Members {
        let children_of = |core: &Core| {
            core.read_bonds(|bonds| Vec::from_iter(bonds.family.children.local.iter().copied()))
                .unwrap_or_default()
        };

        let mut found = Members::new();
        let mut serials = children_of(ancestor);
        while let Some(serial) = serials.pop() {
            if let Some(cell) = self.cell(serial) {
                serials.extend(children_of(cell.core()));
                found.push(cell);
            }
        }
        found
    }
}
