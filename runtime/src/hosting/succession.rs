//! Delays the exit of an actor whose successor may start on another node, until its node's cache writes have arrived there.
//!
//! The exit is what lets a successor start: it frees a name or a key, or tells a supervisor. Caches replicate in batches, so
//! without the delay, the successor's `init` could read entries that are older than those which its predecessor has written.

use crate::actor::context::Common;
use crate::actor::lifecycle::Core;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::scheduling::BoxFuture;

/// Returns a bounded wait for the replication of the node's writes, or `None` if the peers have them all.
pub type Flush = fn(&Node) -> Option<BoxFuture<'static, ()>>;

/// The extension of a node whose program has opened a cache.
struct Installed(Flush);

impl Node {
    /// Sets what actors wait for before they make way for a successor. Only the first call has an effect.
    pub(crate) fn flush_before_successors(&self, flush: Flush) {
        self.extension(|| Installed(flush));
    }

    /// Records that a local actor claims a cluster name, which an actor on any node can take after it.
    pub(crate) fn note_name_claim(&self, pid: &AnyPid) {
        if let Some(cell) = self.cell_of(pid) {
            cell.core().note_name_claim();
        }
    }
}

/// Whether the actor is a singleton or a keyed actor, has claimed a cluster name, or has its parent on another node.
#[inline]
pub(crate) fn may_have_remote_successor(core: &Core, common: &Common) -> bool {
    common.handoff().is_some()
        || core.has_claimed_name()
        || core.parent().is_some_and(|parent| !parent.is_local())
}

/// Returns what the exit of such an actor must wait for.
#[cold]
pub(crate) fn flush(node: &Node) -> Option<BoxFuture<'static, ()>> {
    node.find_extension::<Installed>().and_then(|installed| installed.0(node))
}
