//! Records the outcomes of starts, and shows the failed ones in the log and in the node's reports.

use super::child_record::RemoteInstance;
use super::journal::record_in_journal;
use super::placement::has_labels;
use super::{Supervisor, failures};
use crate::actor::context::Cx;
use crate::diagnostics::problems::Problem;
use crate::error::SpawnError;
use crate::proto::supervision::{ChildKey, ChildStatus, Input};

/// A failed start that an operator should know of.
pub(super) struct Failure {
    child: String,
    why: String,
    /// Whether the previous attempt had another cause.
    is_new: bool,
    is_restart: bool,
}

impl Supervisor {
    /// Records the outcome of a start before the state machine receives it. Returns the failure to log afterwards, if any.
    pub(super) fn note_outcome(
        &mut self,
        key: ChildKey,
        report: &Input,
        cx: &Cx<Self>,
    ) -> Option<Failure> {
        let record = self.records.get_mut(&key)?;
        let node = cx.node().name();
        let supervisor = self.reports.supervisor();
        let child = record.spec.id.as_str();

        let Input::StartFailed { error, explanation, .. } = report else {
            record.setbacks = None;
            record.search = None;
            if let Input::Started { pid, .. } = report {
                record.has_started = true;
                record.previous = if pid.is_local() {
                    None
                } else {
                    Some(RemoteInstance { pid: pid.clone(), epoch: pid.home().epoch() })
                };
                if record.spec.is_placed() {
                    failures::note_started(cx.node(), &record.spec.type_name, pid.node());
                }
            } else if self.driver.state.is_restarting(key) {
                tracing::info!(%node, %supervisor, child, "child declined to restart: its `init` exited with `Normal`");
            }
            return None;
        };

        if let Some(search) = &mut record.search {
            search.note_failed_start();
        }
        let setbacks = record.setbacks.get_or_insert_default();
        let panic = setbacks.panic.take();
        let is_taken = record.spec.is_cluster_name_taken(error);
        // A child that registers its cluster name itself fails in `init` while it is a standby.
        let is_standby = record.spec.name_in_cluster().is_none()
            && self.driver.state.children().get(key).is_some_and(|child| child.is_standby());
        let tells_caller = self.driver.state.is_requested(key) && !record.spec.may_start_pending;
        if is_taken || is_standby || (tells_caller && panic.is_none()) {
            tracing::debug!(%node, %supervisor, child, %error, "child did not start");
            return None;
        }

        let why = match panic {
            Some(panic) => format!("the placement function panicked: {panic}"),
            None => explanation.as_deref().map_or_else(|| error.to_string(), str::to_owned),
        };
        let is_new = setbacks.logged != why;
        setbacks.logged.clone_from(&why);
        Some(Failure {
            child: child.to_owned(),
            why,
            is_new,
            is_restart: self.driver.state.is_restarting(key),
        })
    }

    /// Logs a failed start after the state machine has decided on it. A pending child is logged once for each cause.
    pub(super) fn log_failure(&self, key: ChildKey, failure: &Failure, cx: &Cx<Self>) {
        let Failure { child, why: error, is_new, is_restart } = failure;
        let node = cx.node().name();
        let supervisor = self.reports.supervisor();

        let status = self.driver.state.children().status(key);
        if !status.is_some_and(ChildStatus::is_delayed) {
            let verb = if *is_restart { "restart" } else { "start" };
            tracing::warn!(%node, %supervisor, child, %error, "child failed to {verb}");
            return record_in_journal(supervisor, "NotStarted", child, error);
        }

        let what = "a supervised child is pending: it cannot start at present, and its supervisor will try again";
        if *is_new {
            tracing::warn!(%node, %supervisor, child, %error, "{what}");
            record_in_journal(supervisor, "NotStarted", child, error);
        }
        cx.node().report_problem(
            Problem::error("ChildPending", child, error).of(supervisor).described(what),
        );
    }

    /// Returns a better text than the error's own, if no node was found for a child that needs labels.
    pub(super) fn explain(
        &self,
        key: ChildKey,
        error: &SpawnError,
        cx: &Cx<Self>,
    ) -> Option<Box<str>> {
        let SpawnError::NoPlace { .. } = error else { return None };
        let spec = &self.records.get(&key)?.spec;
        let labels = spec.placement.as_ref()?.labels()?.as_ref().ok()?;

        let node = cx.node();
        let peers = node.nodes();
        if peers.iter().chain([node.name()]).any(|target| has_labels(node, target, labels)) {
            return Some(
                format!("the child needs a node with the labels {labels}, but {error}").into(),
            );
        }

        let mut text = format!("no connected node has the labels {labels}: start a node with them");
        if self.driver.state.is_initializing() && !spec.may_start_pending {
            text += ", or call `may_start_pending` on the child's spec, so that its supervisor starts without it";
        }
        Some(text.into())
    }
}
