//! Tells an actor that waits for another's exit when that exit waits for it in turn, so that it can give up its own wait.
//!
//! Only calls and links on this node are followed, so a cycle through another node or a channel is not found.

use std::future::pending;
use std::iter::successors;

use crate::diagnostics::deadlocks::local_callee;
use crate::node::Node;
use crate::node::timers::SWEEP;
use crate::ordered::OrdSet;
use crate::pid::AnyPid;
use crate::scheduling::running::current_actor;

impl Node {
    /// Completes once an exiting local actor depends on the actor that awaits this: it is that actor or an ancestor of it,
    /// or awaits a call that leads to it. Outside of an actor, this never completes.
    #[doc(hidden)]
    pub async fn until_exit_needs_caller(&self, exiting: &AnyPid) {
        let Some(caller) = current_actor() else { return pending().await };
        if self.is_same_or_ancestor(exiting, caller) {
            return;
        }

        // Each sweep adds the calls that have begun since the last one to the records of their actors.
        while !self.awaits_transitively(exiting.serial(), caller) {
            tokio::time::sleep(SWEEP).await;
        }
    }

    fn is_same_or_ancestor(&self, ancestor: &AnyPid, actor: u64) -> bool {
        let mut line = successors(self.cell(actor), |cell| self.cell_of(cell.core().parent()?));
        line.any(|cell| cell.core().pid() == ancestor)
    }

    fn awaits_transitively(&self, waiter: u64, awaited: u64) -> bool {
        let mut reached = OrdSet::from([waiter]);
        let mut unvisited = vec![waiter];
        while let Some(serial) = unvisited.pop() {
            let Some(cell) = self.cell(serial) else { continue };
            let Some(activity) = cell.activity() else { continue };

            let waits = activity.waits(usize::MAX);
            let callees = waits.iter().filter_map(|wait| local_callee(self, wait));
            unvisited.extend(callees.filter(|callee| reached.insert(*callee)));
        }
        reached.contains(&awaited)
    }
}
