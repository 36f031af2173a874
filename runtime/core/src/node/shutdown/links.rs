//! Links during a node's shutdown.
//!
//! The exit of an actor normally kills the actors that are linked to it. A shutdown lets every actor of the program run
//! `terminate`, so the exits that it causes do not kill them.
//!
//! A keyed actor or a singleton that moves during the drain still kills its linked children, as in any other move, but only
//! after they have finished their messages.

use std::pin::pin;
use std::sync::Arc;

use super::SHUTDOWN_GRACE;
use crate::actor::cell::AnyCell;
use crate::actor::lifecycle::Core;
use crate::call::CALL_TIMEOUT_DEFAULT;
use crate::drain::quiescence::{Members, busy_types};
use crate::node::Node;
use crate::pid::AnyPid;
use crate::proto::links::Effect;
use crate::proto::retry::RECHECK_INTERVAL;
use crate::proto::supervision::Shutdown;
use crate::reason::ExitReason;

impl Node {
    /// Called when an actor of a draining node has stopped. Waits until the helpers among its children have finished their messages.
    pub(crate) async fn let_helpers_finish(&self, parent: &Core, children: Vec<u64>) {
        let mut helpers: Members =
            children.into_iter().filter_map(|child| self.cell(child)).collect();
        // The supervisor of owned children drains them itself.
        helpers.retain(|child| self.is_helper(child) && !child.core().supervision.may_be_in_unit);

        if self.is_closing() {
            for finished in helpers.iter().filter_map(|helper| self.finish_late_casts(helper)) {
                self.release_callers(parent);
                finished.await;
            }
        } else if !helpers.is_empty() {
            self.release_callers(parent);
            self.within_drain_time(self.until_quiet_or_stalled(&helpers)).await;
        }
    }

    /// Waits for as long as the helpers' backlog shrinks. A helper may run an endless handler, while callers wait for the successor
    /// of its parent, so a stall may take only half of their time.
    async fn until_quiet_or_stalled(&self, helpers: &Members) {
        let members = || self.with_descendants(helpers.clone());
        let backlog = || members().iter().map(|cell| cell.fill().len).sum::<u64>();
        let list = || Some(members());
        let mut quiet = pin!(self.until_members_are_quiet(&list));

        loop {
            let before = backlog();
            if self.timeout(CALL_TIMEOUT_DEFAULT / 2, &mut quiet).await.is_some() {
                return;
            }
            if backlog() >= before {
                let busy = busy_types(&members());
                tracing::warn!(node = %self.name(), busy, "stopping linked children that are still busy after their parent's exit: start them with `cx.child`, and set their `shutdown` time");
                return;
            }
        }
    }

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
