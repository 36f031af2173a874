//! Passes the exits of children to the state machine, and explains those that recur.

use tokio::time::Instant;

use super::child::ChildSpec;
use super::journal::record_in_journal;
use super::{Supervisor, owner};
use crate::actor::context::Cx;
use crate::diagnostics::log_limit::LogRate;
use crate::diagnostics::problems::Problem;
use crate::pid::AnyPid;
use crate::proto::supervision::{Child, ChildKey, Input, Restart};
use crate::reason::{ExitClass, ExitReason};

/// The normal exit of a permanent child, which is restarted although it may have finished.
#[derive(Debug)]
pub(super) struct NormalExit {
    child: String,
    at: Instant,
}

/// Whether a remote child's `Killed` only means that its node is shutting down, and that the child must run elsewhere.
pub(super) fn has_stopped_with_node(pid: &AnyPid, reason: &ExitReason) -> bool {
    // If the session has ended since, the kill may have been part of that node's shutdown.
    let is_unclear = *reason == ExitReason::Killed && !pid.is_local() && !pid.home().has_session();
    is_unclear || pid.has_exited_with_node(reason)
}

/// Whether the node of a remote child has shut down gracefully, and has closed the session before the child's exit arrived.
pub(super) fn has_left_in_order(pid: &AnyPid) -> bool {
    !pid.is_local()
        && pid.is_on_stopping_node()
        && !pid.is_on_dead_node()
        && !pid.home().has_session()
}

impl Supervisor {
    /// Logs the exit of a linked actor, and adds it to the journal if it is the failure of a child.
    pub(super) fn record_child_exit(
        &self,
        key: Option<ChildKey>,
        pid: &AnyPid,
        reason: &ExitReason,
        has_moved: bool,
        cx: &Cx<Self>,
    ) {
        let (node, supervisor) = (cx.node().name(), self.reports.supervisor());
        let child = key.and_then(|key| self.id_of(key));
        let record = key.and_then(|key| self.records.get(&key));
        let is_permanent = record.is_some_and(|record| record.spec.restart == Restart::Permanent);
        let is_replaced = reason.class() == ExitClass::NewerClaim && !is_permanent;
        if has_moved || is_replaced || matches!(reason, ExitReason::Normal | ExitReason::Shutdown) {
            let reason = if has_moved { const { &ExitReason::Shutdown } } else { reason };
            tracing::debug!(%node, %supervisor, child, %pid, %reason, "child exited");
            return;
        }

        // Each type has its own limit, so that one which keeps failing does not hide the failure of another.
        let subject = record.map_or("", |record| &record.spec.type_name);
        if let Some(line) = cx.node().admit_log_line(LogRate::BURST, "child exited", subject) {
            let is_temporary =
                record.is_none_or(|record| record.spec.restart == Restart::Temporary);
            let advice = if is_temporary { None } else { reason.advice_on_restart() };
            tracing::info!(%node, %supervisor, child, %pid, %reason, advice, omitted = line.omitted, "child exited");
        }
        if reason.class() == ExitClass::Replaced {
            return;
        }

        let Some(child) = child else { return };
        if pid.is_local() {
            record_in_journal(supervisor, "Failed", child, reason);
        } else {
            let why = format_args!("on {}: {reason}", pid.node());
            record_in_journal(supervisor, "Failed", child, &why);
        }
    }

    /// Returns the reason by which a restart is decided. For a remote child, it may differ from the reported one.
    pub(super) fn effective_reason(
        &self,
        pid: &AnyPid,
        reason: ExitReason,
        has_moved: bool,
        cx: &Cx<Self>,
    ) -> ExitReason {
        if self.has_finished_remotely(pid, cx) {
            ExitReason::Normal
        } else if has_moved {
            ExitReason::NoConnection
        } else {
            reason
        }
    }

    /// Handles the exit of a child's current instance.
    pub(super) fn on_child_exit(
        &mut self,
        key: ChildKey,
        pid: AnyPid,
        reason: ExitReason,
        cx: &Cx<Self>,
    ) {
        let was_running = self.driver.state.children().get(key).is_some_and(Child::is_running);
        let spec = match self.records.get(&key) {
            Some(record) if was_running => &record.spec,
            Some(_) | None => return self.handle_input(Input::Exited { pid, reason }, cx),
        };

        let is_normal =
            reason == ExitReason::Normal || (reason == ExitReason::Shutdown && !spec.is_supervisor);
        let period = self.rules.intensity.period;
        if self.normal_exit.as_ref().is_some_and(|exit| exit.at.elapsed() > period) {
            self.normal_exit = None;
        }
        if is_normal && spec.restart == Restart::Permanent {
            self.normal_exit = Some(NormalExit { child: spec.id.clone(), at: Instant::now() });
        }

        // Copy the id first, because the exit may remove the child's record.
        let significant_id = self.id_if_owner_stops_with(spec);
        self.note_end_of_attempt(key, &reason, cx.node());
        self.handle_input(Input::Exited { pid, reason: reason.clone() }, cx);

        if self.driver.state.wants(key) {
            if self.driver.state.children().get(key).is_some_and(Child::keeps_failing)
                && let Some(child) = self.id_of(key)
            {
                let what = "a supervised child keeps failing, and its supervisor restarts it with a backoff";
                let problem = Problem::error("ChildKeepsFailing", child, &reason).described(what);
                cx.node().report_problem(problem.of(self.reports.supervisor()));
            }
            self.fail_over_if_due(key, cx);
        } else if let Some(child) = significant_id
            && !self.driver.state.is_shutting_down()
        {
            owner::stop_with_child(&child, reason, cx);
        }
    }

    /// Returns the child's id, if an actor owns it and stops when it has finished.
    pub(super) fn id_if_owner_stops_with(&self, spec: &ChildSpec) -> Option<String> {
        if self.rules.is_owned && spec.significant { Some(spec.id.clone()) } else { None }
    }

    /// Returns the remedy if normal exits have contributed to the recent restarts.
    pub(super) fn advice_on_normal_exits(&self) -> Option<String> {
        let child = &self.normal_exit.as_ref()?.child;
        Some(format!(
            "the child {child:?} is restarted even after a normal exit, so make it `transient` if it may finish"
        ))
    }
}
