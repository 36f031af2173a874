//! Passes the exits of children to the state machine, and explains those that recur.

use tokio::time::Instant;

use super::driver::record_in_journal;
use super::{Supervisor, owner};
use crate::actor::context::Cx;
use crate::diagnostics::problems::Problem;
use crate::pid::AnyPid;
use crate::proto::supervision::{Child, ChildStatus, Input, Restart};
use crate::reason::ExitReason;

/// The normal exit of a permanent child, which is restarted although it may have finished.
#[derive(Debug)]
pub(super) struct NormalExit {
    child: String,
    at: Instant,
}

impl Supervisor {
    /// Handles the exit of a linked actor.
    pub(super) fn on_exit(&mut self, pid: AnyPid, reason: ExitReason, cx: &Cx<Self>) {
        let children = self.state.children();
        let is_running = |child: &Child| matches!(child.status, ChildStatus::Running { .. });
        let key = children.by_pid(&pid).filter(|key| children.get(*key).is_some_and(is_running));
        let Some((key, record)) = key.and_then(|key| Some((key, self.records.get(&key)?))) else {
            return self.handle_input(Input::Exited { pid, reason }, cx);
        };

        let spec = &record.spec;
        let is_normal =
            reason == ExitReason::Normal || (reason == ExitReason::Shutdown && !spec.is_supervisor);
        let period = self.rules.intensity.period;
        self.normal_exit.take_if(|exit| exit.at.elapsed() > period);
        if is_normal && spec.restart == Restart::Permanent {
            self.normal_exit = Some(NormalExit { child: spec.id.clone(), at: Instant::now() });
        }

        let significant_id = (self.rules.is_owned && spec.significant).then(|| spec.id.clone());
        self.handle_input(Input::Exited { pid, reason: reason.clone() }, cx);

        if self.state.wants(key) {
            if self.state.children().get(key).is_some_and(Child::keeps_failing)
                && let Some(child) = self.id_of(key)
            {
                let what = "a supervised child keeps failing, and its supervisor restarts it with a backoff";
                let problem = Problem::error("ChildKeepsFailing", child, &reason).described(what);
                cx.node().report_problem(problem.of(self.reports.supervisor()));
            }
            self.fail_over_if_due(key, cx);
        } else if let Some(child) = significant_id
            && !self.state.is_shutting_down()
        {
            owner::stop_with_child(&child, reason, cx);
        }
    }

    /// Returns the remedy if normal exits have contributed to the recent restarts.
    pub(super) fn advice_on_normal_exits(&self) -> Option<String> {
        let child = &self.normal_exit.as_ref()?.child;
        Some(format!(
            "the child {child:?} is restarted even after a normal exit, so make it `transient` if it may finish"
        ))
    }

    pub(super) fn log_giving_up(&self) {
        let supervisor = self.reports.supervisor();
        let advice = self.advice_on_normal_exits();
        let advice = advice.as_deref();
        tracing::warn!(node = %supervisor.node(), %supervisor, advice, "supervisor gives up: its children needed more restarts than allowed by `intensity`");

        let why = advice.unwrap_or("the children needed more restarts than allowed by `intensity`");
        record_in_journal(supervisor, "GaveUp", "", &why);
    }
}
