//! Tells an owner how its children have ended.

use super::Supervisor;
use crate::actor::context::Cx;
use crate::actor::events::Down;
use crate::pid::AnyPid;
use crate::proto::supervision::{ChildEnd, ChildStatus, Input};
use crate::reason::ExitReason;

/// The event that tells an actor how one of its [owned children](Cx::child) has ended. Take it in an `#[info]` method; an
/// actor without such a method is sent nothing.
///
/// It is sent for each instance, however soon that exits, and for each start in which `init` has failed. It follows the messages
/// that the instance has sent to the owner's pid. Exactly one event about a child is final, unless the owner exits first, or
/// the call that starts the child returns an error.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("../examples/child_on.md"))]
#[doc(alias("watchWith", "Terminated"))]
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChildExited {
    /// The child's [`id`](crate::ChildSpec::id).
    pub id: String,
    /// The instance that has exited. It is `None` if a start has failed, or if the child was stopped while it was pending.
    pub pid: Option<AnyPid>,
    /// The instance's exit reason, or the error of its `init`. It is `Shutdown` if the child's node has shut down or was
    /// evacuated, and `NoConnection` if that node was lost, in which case the child may have done its work.
    pub reason: ExitReason,
    /// Whether the child has finished. If not, it will be started again.
    pub is_final: bool,
}

impl Supervisor {
    /// Sends the owner the ends that the last step has caused. The children's records must still exist.
    pub(super) fn report_ends(&mut self, cx: &Cx<Self>) {
        let Some(owner) = cx.cell().core().parent().cloned() else { return };
        for ChildEnd { key, pid, reason, is_final } in self.driver.state.take_ends() {
            let id = self.id_of(key).unwrap_or_default().to_owned();
            cx.node().notify(&owner, ChildExited { id, pid, reason, is_final });
        }
    }

    /// Passes on the reason of a child that was asked to stop, because its monitor may fire before its link.
    pub(super) fn note_stop_reason(&mut self, down: &Down, cx: &Cx<Self>) {
        let state = &self.driver.state;
        if !state.records_ends() || state.is_shutting_down() || down.reason == ExitReason::NoProc {
            return;
        }

        let status =
            state.children().by_pid(&down.pid).and_then(|key| state.children().status(key));
        if let Some(ChildStatus::Stopping { .. }) = status {
            self.handle_input(
                Input::Exited { pid: down.pid.clone(), reason: down.reason.clone() },
                cx,
            );
        }
    }
}
