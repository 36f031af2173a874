//! Lets an actor's *helpers*, its linked children without a supervisor, finish when that actor moves or its node has drained.
//!
//! Any other exit kills them through the link. That includes a passivation, which a helper's cast to its parent's key would undo.

use std::pin::pin;
use std::time::Duration;

use tokio::time::Instant;

use crate::actor::activity::Activity;
use crate::actor::lifecycle::Core;
use crate::call::CALL_TIMEOUT_DEFAULT;
use crate::drain::quiescence::{Members, busy_types};
use crate::drain::time_before_terminate;
use crate::node::Node;
use crate::node::actors::all_exited;
use crate::proto::links::{Bonds, Children, Effect};
use crate::reason::ExitReason;

impl Node {
    /// Called when an actor has exited with `Shutdown`, before its children are told.
    pub(super) async fn let_helpers_finish(&self, parent: &Core, children: &Children) {
        let mut helpers: Members =
            children.local.iter().filter_map(|child| self.cell(*child)).collect();
        // The supervisor of owned children drains them itself.
        helpers.retain(|child| self.is_helper(child) && !child.core().supervision.may_be_in_unit);
        if helpers.is_empty() {
            return;
        }

        if self.is_closing() {
            // `on_link_shut_down` stops the helpers afterwards.
            for helper in &helpers {
                if let Some(finished) = self.ports().shutdown.finish_late_casts(self, helper) {
                    self.release_callers(parent);
                    finished.await;
                }
            }
        } else if let Some(time) = self.time_of_move(parent) {
            self.release_callers(parent);
            self.stop_helpers(helpers, self.grace_period(time)).await;
        }
    }

    /// If an actor or an ancestor is moving, returns how much longer the successor may have to wait.
    fn time_of_move(&self, core: &Core) -> Option<Duration> {
        let time_of = |core: &Core| core.handoff()?.time_for_helpers();
        time_of(core).or_else(|| self.ancestors_of(core).find_map(|cell| time_of(cell.core())))
    }

    /// Lets the helpers finish their messages and run `terminate`, and kills those that do not within `time`.
    async fn stop_helpers(&self, mut helpers: Members, time: Duration) {
        let began = Instant::now();
        let quiet = self.until_quiet_or_stalled(&helpers);
        let is_quiet = self.timeout(time_before_terminate(time), quiet).await == Some(true);
        if !is_quiet {
            self.log_busy_helpers(&helpers);
        }

        // A helper that traps exits stops gracefully when it is told of its parent's exit.
        helpers.retain(|helper| helper.core().read_bonds(Bonds::traps_exits) == Some(false));
        let mut finished = helpers.clone();
        finished.retain(|helper| {
            is_quiet || helper.activity().and_then(Activity::handler_id).is_none()
        });

        let time_left = time.saturating_sub(began.elapsed());
        let exited = all_exited(&finished);
        for helper in &finished {
            helper.core().limit_stop(time_left);
            helper.stop(ExitReason::Shutdown);
        }
        if self.timeout(time_left, exited).await.is_none() {
            self.log_busy_helpers(&finished);
        }

        for helper in helpers.iter().filter(|helper| !helper.core().has_exited()) {
            helper.act(self, Effect::Ends(ExitReason::Shutdown));
        }
    }

    fn log_busy_helpers(&self, helpers: &Members) {
        let busy = busy_types(&self.with_descendants(helpers.clone()));
        tracing::warn!(node = %self.name(), busy, "killing linked children that are still busy although their parent has moved: start them with `cx.child`, and set their `shutdown` time");
    }

    /// Waits for as long as the helpers' backlog shrinks, and returns whether they are quiet. A helper may run an endless handler
    /// while callers wait for the successor of its parent, so a stall may take only half of their time.
    async fn until_quiet_or_stalled(&self, helpers: &Members) -> bool {
        let members = || self.with_descendants(helpers.clone());
        let backlog = || members().iter().map(|cell| cell.fill().len).sum::<u64>();
        let list = || Some(members());
        let mut quiet = pin!(self.until_members_are_quiet(&list));

        loop {
            let before = backlog();
            if self.timeout(CALL_TIMEOUT_DEFAULT / 2, &mut quiet).await.is_some() {
                return true;
            }
            if backlog() >= before {
                return false;
            }
        }
    }
}
