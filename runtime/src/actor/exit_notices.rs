//! The events that tell a supervisor, just before a child exits, how to treat that exit.

use crate::actor::events::Info;
use crate::actor::lifecycle::Core;
use crate::hosting::crash_history::Recovery;
use crate::pid::AnyPid;

/// The event that a linked actor is being drained.
#[derive(Debug)]
pub(crate) struct Drained(pub(crate) AnyPid);

/// The event that a linked actor is about to exit with `Shutdown`, but not of its own accord.
#[derive(Debug)]
pub(crate) struct Interrupted(pub(crate) AnyPid);

/// The event that a linked actor is exiting while it handles casts inherited from its previous instance.
#[derive(Debug)]
pub(crate) struct InheritedCrash {
    pub(crate) child: AnyPid,
    pub(crate) recovery: Recovery,
}

/// Tells a supervisor of this node not to count the next restart of its child.
pub(crate) fn report_inherited_crash(parent: &AnyPid, child: AnyPid, recovery: Recovery) {
    tell_before_exit(parent, &child.clone(), Info::new(InheritedCrash { child, recovery }));
}

/// Tells the parent, if it is a supervisor on this node, not to restart its drained child.
pub(crate) fn report_drained(parent: &AnyPid, child: AnyPid) {
    tell_before_exit(parent, &child.clone(), Info::new(Drained(child)));
}

/// Tells the parent, if it is a supervisor on this node, that its child's exit does not mean that the child has finished.
pub(crate) fn report_unfinished(child: &Core) {
    if let Some(parent) = child.parent() {
        tell_before_exit(parent, child.pid(), Info::new(Interrupted(child.pid().clone())));
    }
}

/// Sends an event to a local supervisor, which keeps it until the child's exit. So the two must be linked.
fn tell_before_exit(parent: &AnyPid, child: &AnyPid, event: Info) {
    let Some(cell) = parent.home().local_cell(parent.serial()) else { return };
    if !cell.core().is_supervisor() {
        return;
    }

    if cell.core().with_bonds(|bonds| bonds.is_linked(child)) == Ok(true) {
        cell.push_info(event);
    }
}
