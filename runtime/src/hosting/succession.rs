//! Delays the exit of an actor whose successor may start on another node, until its cache writes have arrived there.
//!
//! The exit is what lets a successor start: it frees a name or a key, or tells a supervisor. Caches replicate in batches, so
//! without the delay, the successor's `init` could read entries that are older than those which its predecessor has written.
//!
//! The delay is the last part of the exit: the actor and its tasks are gone, and its reason is decided. An actor waits only
//! for its own writes, or else a busy cache would add a round trip to each exit on the node. An actor that is moving waits for
//! those of the whole node, because it may have left its writes to another actor, and moves do not wait for each other.

use tokio::time::Instant;

use crate::actor::context::Common;
use crate::actor::lifecycle::Core;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::proto::stop::Schedule;
use crate::reason::ExitReason;
use crate::scheduling::BoxFuture;
use crate::scheduling::running::PRINCIPAL;

/// The writes that an exit waits for.
#[derive(Debug, Clone, Copy)]
pub enum Writes {
    /// Those of the actor with this serial, and of its tasks.
    OfActor(u64),
    /// Those of the whole node.
    OfNode,
}

/// Returns a bounded wait for the replication of these writes, or `None` if the peers have them all.
pub type Flush = fn(&Node, Writes) -> Option<BoxFuture<'static, ()>>;

/// The extension of a node whose program has opened a cache.
struct Installed(Flush);

/// Returns the serial of the actor whose code or task this thread is running, or 0 if there is none.
#[inline]
#[must_use]
pub fn current_writer() -> u64 {
    PRINCIPAL.get()
}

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

impl Writes {
    /// Returns `None` unless the actor is a singleton or a keyed actor, has claimed a cluster name, or has its parent on
    /// another node.
    pub(crate) fn awaited_by(core: &Core, common: &Common, reason: &ExitReason) -> Option<Self> {
        let own = Self::OfActor(core.pid().serial());
        if let Some(handoff) = common.handoff() {
            let is_moving = handoff.is_asked_to_exit() && !core.is_passivated(reason);
            return Some(if is_moving { Self::OfNode } else { own });
        }

        let has_remote_parent = core.parent().is_some_and(|parent| !parent.is_local());
        (core.has_claimed_name() || has_remote_parent).then_some(own)
    }

    /// Returns what the exit must wait for.
    ///
    /// A supervisor stops its children in turn, so their waits add up. They end when a shutdown runs short of time, because the
    /// remaining children would otherwise be killed before their `terminate`.
    #[cold]
    pub(crate) fn flush(self, node: &Node) -> Option<BoxFuture<'static, ()>> {
        let installed = node.find_extension::<Installed>()?;
        if node.instant_of(Schedule::end_of_handlers).is_some_and(|end| end <= Instant::now()) {
            return None;
        }
        installed.0(node, self)
    }
}
