//! The supervisors' answers to the kernel, which come from their [`Branch`]es.

use std::time::Duration;

use tokio::time::Instant;

use crate::actor::lifecycle::Core;
use crate::node::Node;
use crate::node::ports::SupervisorPort;
use crate::pid::AnyPid;
use crate::supervisor::branch::Branch;

pub(crate) struct Supervisors;

impl SupervisorPort for Supervisors {
    fn has_casts_for_children(&self, node: &Node, actor: &Core, end: Option<Instant>) -> bool {
        if !actor.is_supervisor() {
            return false;
        }
        let Some(branch) = Branch::of(node, actor.pid()) else { return false };

        let next_restart = *branch.backoff_end.lock();
        let is_too_late = matches!((next_restart, end), (Some(due), Some(end)) if due >= end);
        !is_too_late && branch.addresses.have_queued_casts(node)
    }

    fn longest_shutdown_time(&self, node: &Node, supervisor: &Core) -> Duration {
        let Some(branch) = Branch::of(node, supervisor.pid()) else { return Duration::ZERO };
        branch.shutdown_times.lock().values().copied().max().unwrap_or_default()
    }

    fn is_running(&self, node: &Node, supervisor: &AnyPid) -> bool {
        Branch::of(node, supervisor).is_some_and(|branch| !branch.is_stopping())
    }
}
