//! Tells an actor that waits for another's exit when that exit waits for it in turn, so that it can give up its own wait.
//!
//! Only children and calls on this node are followed, so a cycle through another node or a channel is not found.

use std::future::pending;

use crate::diagnostics::deadlocks::local_callee;
use crate::node::Node;
use crate::node::timers::SWEEP;
use crate::ordered::OrdSet;
use crate::pid::AnyPid;
use crate::scheduling::running::current_actor;

impl Node {
    /// Completes once the exit of a local actor depends on the calling actor. Outside of an actor, this never completes.
    ///
    /// An exit depends on the exiting actor itself, on its descendants, and on every actor whose answer one of them awaits,
    /// directly or through other actors.
    #[doc(hidden)]
    pub async fn until_exit_needs_caller(&self, exiting: &AnyPid) {
        let Some(caller) = current_actor() else { return pending().await };

        loop {
            let family = reachable(OrdSet::from([exiting.serial()]), |it| self.children_of(it));
            if reachable(family, |it| self.callees_of(it)).contains(&caller) {
                return;
            }
            // Each sweep adds the calls that have begun since the last one to the records of their actors.
            tokio::time::sleep(SWEEP).await;
        }
    }

    fn children_of(&self, actor: u64) -> Option<Vec<u64>> {
        let cell = self.cell(actor)?;
        let links: Vec<_> = cell.core().read_bonds(|bonds| bonds.links().cloned().collect())?;

        let linked = links.iter().filter_map(|pid| self.cell_of(pid));
        let children = linked.filter(|it| it.core().parent() == Some(cell.core().pid()));
        Some(children.map(|child| child.core().pid().serial()).collect())
    }

    fn callees_of(&self, actor: u64) -> Option<Vec<u64>> {
        let waits = self.cell(actor)?.activity()?.waits(usize::MAX);
        Some(waits.iter().filter_map(|wait| local_callee(self, wait)).collect())
    }
}

/// Returns the serials of the `first` actors, and of all those to which `next` leads from them.
fn reachable(first: OrdSet<u64>, next: impl Fn(u64) -> Option<Vec<u64>>) -> OrdSet<u64> {
    let mut unvisited: Vec<_> = first.iter().copied().collect();
    let mut reached = first;
    while let Some(actor) = unvisited.pop() {
        unvisited.extend(next(actor).into_iter().flatten().filter(|it| reached.insert(*it)));
    }
    reached
}
