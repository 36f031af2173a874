//! Links during a node's shutdown.
//!
//! The exit of an actor normally kills the actors that are linked to it. A shutdown lets every actor of the program run
//! `terminate`, so the exits that it causes do not kill them.

use std::sync::Arc;

use crate::actor::cell::AnyCell;
use crate::actor::lifecycle::Core;
use crate::node::Node;
use crate::node::progress::schedule::SHUTDOWN_GRACE;
use crate::pid::AnyPid;
use crate::proto::links::Effect;
use crate::proto::retry::RECHECK_INTERVAL;
use crate::proto::supervision::Shutdown;
use crate::reason::ExitReason;

impl Node {
    /// Called instead of a kill, when the shutdown has stopped `from`, a local actor to which `linked` has a link.
    #[cold]
    pub(crate) fn on_link_shut_down(&self, linked: &Core, from: &AnyPid) {
        let Some(cell) = self.cell_of(linked.pid()) else {
            return linked.kill(ExitReason::Shutdown);
        };

        let is_child = linked.parent() == Some(from);
        let has_lost_supervisor = is_child && linked.is_supervised();
        if has_lost_supervisor || self.is_service(&cell) {
            return cell.act(self, Effect::Ends(ExitReason::Shutdown));
        }

        // A child stops after its parent. Any other actor is stopped by the node or by its supervisor.
        if is_child {
            linked.limit_stop(SHUTDOWN_GRACE);
            cell.stop(ExitReason::Shutdown);
        }

        if is_child || linked.shutdown_time() == Some(Shutdown::Infinity) {
            let node = self.clone();
            self.run(async move { node.kill_if_stuck(cell).await });
        }
    }

    /// Ends a handler that never returns, as the link would have. No supervisor is going to kill this actor.
    async fn kill_if_stuck(&self, cell: Arc<dyn AnyCell>) {
        let running_handler = || cell.activity()?.handler_id();
        let mut exited = cell.core().when_exited();
        let time = self.grace_period(SHUTDOWN_GRACE).max(RECHECK_INTERVAL);
        loop {
            let before = running_handler();
            if self.timeout(time, &mut exited).await.is_some() {
                return;
            }
            if before.is_some() && running_handler() == before {
                return cell.act(self, Effect::Ends(ExitReason::Shutdown));
            }
        }
    }
}
