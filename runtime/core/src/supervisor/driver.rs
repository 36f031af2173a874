//! Connects a supervisor to its state machine, `proto::supervision`, which decides when children start and stop.
//!
//! Requests from callers and reports about children become inputs of the state machine (`self.state`). Its outputs are commands,
//! such as starting a child, which this module performs. The result of a command comes back later as another report.
//!
//! Around each input, the supervisor updates its *claims*: what it holds on behalf of a child, such as the child's names.

mod claims;
mod deadlines;
mod unit;

use std::fmt;

use super::child::ChildSpec;
use super::child_record::ChildRecord;
use super::reports::Report;
use super::{PendingReply, Supervisor, report_interrupted};
use crate::actor::context::Cx;
use crate::diagnostics::journal::Topic;
use crate::pid::AnyPid;
use crate::proto::supervision::{
    ChildKey, ChildRules, ExitCause, Input, Output, Request, RequestId, StopInput,
};
use crate::reason::ExitReason;
pub(super) use deadlines::Elapsed;

const LOG_TARGET: &str = "starlings_runtime::supervisor::performing";

impl Supervisor {
    /// Passes a request to the state machine, and keeps `pending_reply` until the answer is output.
    pub(super) fn submit_request(
        &mut self,
        request: Request,
        pending_reply: PendingReply,
        cx: &Cx<Self>,
    ) {
        self.last_request_id += 1;
        let request_id = RequestId(self.last_request_id);
        self.pending_replies.insert(request_id, pending_reply);
        self.handle_input(Input::Requested(request_id, request), cx);
    }

    /// Handles the queued reports of starts, stops and changes of cluster names. They bypass the mailbox, because the supervisor
    /// also needs them in `init` and `terminate`.
    pub(super) fn handle_reports(&mut self, cx: &Cx<Self>) {
        for report in self.reports.take() {
            match report {
                Report::Exited(pid) => self.handle_stop_input(StopInput::Exited(pid), cx),
                Report::OwnerChanged(key) => {
                    // This child is a singleton, and may be able to start now that its cluster name has changed hands.
                    self.election.note_changed(key);
                    self.start_standby_if_due(key, cx);
                }
                Report::FinishedElsewhere(key) => {
                    self.handle_input(Input::FinishedElsewhere { key }, cx);
                }
                Report::Start(input) => {
                    if let Some(key) = self.state.child_of(&input) {
                        self.on_start_report(key, input, cx);
                    }
                }
            }
        }
    }

    /// Passes one input to the state machine, and performs the outputs.
    pub(super) fn handle_input(&mut self, input: Input, cx: &Cx<Self>) {
        // Look the child up first, because the input may remove it from the state machine.
        let child = self.state.child_of(&input);
        self.update_claims_before_input(child, &input);

        let mut outbox = Vec::new();
        self.state.handle(self.clock_origin.elapsed(), input, &mut outbox);
        self.prepare_for_outputs(child, &outbox, cx);
        for output in outbox {
            self.perform(output, cx);
        }

        // The input may have begun or ended a restart delay. A drain needs to know when that delay ends, and so does the alarm.
        self.publish_backoff_end();
        self.set_alarm(cx);
    }

    /// Updates the driver's records to match the new state. `child` is the one that the input referred to.
    fn prepare_for_outputs(&mut self, child: Option<ChildKey>, outbox: &[Output], cx: &Cx<Self>) {
        if self.state.is_shutting_down() {
            // The actors above and below this supervisor see its status through `branch`.
            self.branch.note_stopping();
        }

        self.update_claims_after_input(child, outbox, cx);
        self.reports.wake_on_start_report(self.is_start_report_urgent());
    }

    /// Whether a successful start must wake the supervisor. If nothing depends on the start, its report can wait, which saves a
    /// wake-up for each restart.
    fn is_start_report_urgent(&self) -> bool {
        let Some(key) = self.state.deferrable_start() else { return true };
        self.is_start_relevant_to_claims(key)
    }

    fn perform(&mut self, output: Output, cx: &Cx<Self>) {
        match output {
            Output::Start { key } => {
                self.update_claims_before_start(key, cx);
                self.start_child_task(key, cx);
            }
            Output::Cancel { key, shutdown } => {
                if let Some(cancel) = self.starts_in_progress.remove(&key) {
                    let _ = cancel.send(shutdown);
                }
            }
            Output::Stop { key, pid, shutdown } => self.stop_child(key, pid, shutdown, cx),
            // A singleton has exited for good. `prepare_for_outputs` has already told the other nodes.
            Output::Finished { .. } => {}
            Output::Forget { key } => self.forget_child(key, cx),
            Output::Answer { request_id, answer } => {
                if let Some(pending_reply) = self.pending_replies.remove(&request_id) {
                    pending_reply.answer(answer);
                }
            }
            Output::Exit { reason, cause } => self.exit(reason, cause, cx),
        }
    }

    /// Stops the supervisor, whose children have all stopped.
    fn exit(&mut self, reason: ExitReason, cause: ExitCause, cx: &Cx<Self>) {
        let node = cx.node().name();
        let supervisor = cx.pid();
        if cause == ExitCause::Intensity {
            self.branch.note_given_up();
            // The supervisor has exceeded its restart limit. Its parent must not mistake the `Shutdown` for a finish.
            if let Some(cell) = cx.node().cell_of(supervisor.any()) {
                report_interrupted(cell.core());
            }
            self.log_giving_up();
        }

        if matches!(cause, ExitCause::Asked | ExitCause::AutoShutdown) {
            tracing::debug!(target: LOG_TARGET, %node, %supervisor, %reason, ?cause, "supervisor exiting");
        } else {
            tracing::info!(target: LOG_TARGET, %node, %supervisor, %reason, ?cause, "supervisor exiting");
        }
        self.exit_reason = Some(reason.clone());
        cx.stop(reason);
    }

    /// Stores the spec of a new child, and returns its key.
    pub(super) fn add_record(&mut self, spec: ChildSpec, cx: &Cx<Self>) -> ChildKey {
        let key = self.state.next_key();
        // If an actor owns this supervisor, its drain covers the children too: together they form a unit.
        self.share_with_unit(key, &spec, cx);
        self.records.insert(key, ChildRecord::new(spec, cx.node()));
        key
    }

    /// Returns the rules by which the state machine treats a child.
    pub(super) fn rules_for(&self, spec: &ChildSpec, cx: &Cx<Self>) -> ChildRules {
        // A child that may start pending is accepted even if its first start fails. An unused pid identifies it until it runs.
        let pending_pid = if spec.may_start_pending { Some(cx.node().unused_pid()) } else { None };
        ChildRules { pending_pid, ..spec.rules(self.rules.strategy) }
    }

    /// The child's id, for logs.
    pub(super) fn id_of(&self, key: ChildKey) -> Option<&str> {
        self.records.get(&key).map(|record| record.spec.id.as_str())
    }

    pub(super) fn is_active(&self, key: ChildKey) -> bool {
        self.state.children().get(key).is_some_and(|child| child.status.is_active())
    }
}

/// Adds an entry about a child to the journal of its supervisor's node.
pub(super) fn record_in_journal(
    supervisor: &AnyPid,
    kind: &'static str,
    child: &str,
    why: &dyn fmt::Display,
) {
    if let Some(node) = supervisor.home().owner() {
        node.journal().note((Topic::Children, kind), &child, Some(supervisor), why);
    }
}
