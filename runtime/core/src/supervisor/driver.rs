//! The driver of `proto::supervision`: it passes inputs to the state machine, and performs the outputs.
//!
//! It works with these fields of [`Supervisor`]:
//! - `state`, the main state machine, decides which children start and stop.
//! - `stops` enforces the shutdown times of stopping children.
//! - `election` decides when a *standby*, a singleton that waits for its cluster name, may start.
//! - `reports` queues news of starts, stops and names. Unlike the mailbox, it is also read in `init` and `terminate`.
//! - `branch` is the data that the supervisor shares with the actors above and below it.
//!
//! Two submodules keep other records in step with `state`. `claims` updates what the supervisor holds for each child, such
//! as its addresses. `unit` shares what a drain needs to know about the children.

mod claims;
mod unit;

use std::fmt;

use tokio::time::Instant;

use super::child::ChildSpec;
use super::child_record::ChildRecord;
use super::reports::Report;
use super::{PendingReply, Supervisor, report_interrupted, send_event};
use crate::actor::context::Cx;
use crate::diagnostics::journal::Topic;
use crate::node::timers::saturating_add;
use crate::pid::AnyPid;
use crate::proto::supervision::{
    ChildKey, ChildRules, ExitCause, Input, Output, Request, RequestId, StopInput,
};
use crate::reason::ExitReason;

const LOG_TARGET: &str = "starlings_runtime::supervisor::performing";

/// The event that the supervisor's alarm has fired.
#[derive(Debug)]
pub(super) struct Elapsed;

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

impl Supervisor {
    /// Returns the rules by which the state machine treats a child.
    pub(super) fn rules_for(&self, spec: &ChildSpec, cx: &Cx<Self>) -> ChildRules {
        // Such a child is accepted even if its first start fails. A pid that no actor has identifies it until it runs.
        let pending_pid = if spec.may_start_pending { Some(cx.node().unused_pid()) } else { None };
        ChildRules { pending_pid, ..spec.rules(self.rules.strategy) }
    }

    /// Stores the spec of a new child, and returns its key.
    pub(super) fn add_record(&mut self, spec: ChildSpec, cx: &Cx<Self>) -> ChildKey {
        let key = self.state.next_key();
        self.share_with_unit(key, &spec, cx);
        self.records.insert(key, ChildRecord::new(spec, cx.node()));
        key
    }

    /// The child's id, for logs.
    pub(super) fn id_of(&self, key: ChildKey) -> Option<&str> {
        self.records.get(&key).map(|record| record.spec.id.as_str())
    }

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

    /// Passes one input to the state machine, and performs the outputs.
    pub(super) fn handle_input(&mut self, input: Input, cx: &Cx<Self>) {
        // These need the state from before the input.
        let child = self.state.child_of(&input);
        self.update_claims_before_input(child, &input);

        let mut outbox = Vec::new();
        self.state.handle(self.clock_origin.elapsed(), input, &mut outbox);
        self.prepare_for_outputs(child, &outbox, cx);
        for output in outbox {
            self.perform(output, cx);
        }

        self.publish_backoff_end();
        self.set_alarm(cx);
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
            // `update_claims_after_input` has announced this already.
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

    /// Updates the driver's records to match the new state. `child` is the one that the input referred to.
    fn prepare_for_outputs(&mut self, child: Option<ChildKey>, outbox: &[Output], cx: &Cx<Self>) {
        if self.state.is_shutting_down() {
            self.branch.note_stopping();
        }

        self.update_claims_after_input(child, outbox, cx);
        self.reports.wake_on_start_report(self.is_start_report_urgent());
    }

    /// Whether a successful start must wake the supervisor, to continue its work or to update its claims.
    fn is_start_report_urgent(&self) -> bool {
        let Some(key) = self.state.deferrable_start() else { return true };
        self.is_start_relevant_to_claims(key)
    }

    /// Handles all queued reports.
    pub(super) fn handle_reports(&mut self, cx: &Cx<Self>) {
        for report in self.reports.take() {
            match report {
                Report::Exited(pid) => self.handle_stop_input(StopInput::Exited(pid), cx),
                Report::OwnerChanged(key) => {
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

    /// Handles reports and deadlines until all initial children have started, or the supervisor has shut down.
    pub(super) async fn wait_until_started(&mut self, cx: &Cx<Self>) {
        while !self.state.is_running() && !self.state.has_stopped() {
            self.wait(cx).await;
        }
    }

    /// Handles reports and deadlines until all children have stopped.
    pub(super) async fn wait_until_stopped(&mut self, cx: &Cx<Self>) {
        while !self.state.has_stopped() {
            self.wait(cx).await;
        }
    }

    /// Waits for a report or the next deadline, and handles whatever is ready.
    async fn wait(&mut self, cx: &Cx<Self>) {
        match self.deadline() {
            // There is nothing to wait for, but the caller's loop must let other tasks run between batches of work.
            Some(_) if self.is_due() => tokio::task::yield_now().await,
            Some(at) => drop(tokio::time::timeout_at(at, self.reports.wait()).await),
            None => self.reports.wait().await,
        }

        self.handle_reports(cx);
        self.run_due_work(cx);
    }

    /// Handles the alarm. If more work is due than fits in one batch, the supervisor sends itself another `Elapsed`, so
    /// that the messages that have arrived in the meantime are handled first.
    pub(super) fn on_alarm(&mut self, cx: &Cx<Self>) {
        self.alarm_at = None;
        self.run_due_work(cx);
        self.set_alarm(cx);
        if self.is_due() {
            let _ = send_event(self.reports.supervisor(), Elapsed);
        }
    }

    /// Performs one batch of the work that is due.
    fn run_due_work(&mut self, cx: &Cx<Self>) {
        let now = self.clock_origin.elapsed();
        if self.state.deadline().is_some_and(|at| at <= now) {
            self.handle_input(Input::Elapsed, cx);
        }
        if self.stops.deadline().is_some_and(|at| at <= now) {
            self.handle_stop_input(StopInput::Elapsed, cx);
        }
        for key in self.election.due(now) {
            self.start_standby_if_due(key, cx);
        }
    }

    fn is_due(&self) -> bool {
        self.deadline().is_some_and(|at| at <= Instant::now())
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

    pub(super) fn is_active(&self, key: ChildKey) -> bool {
        self.state.children().get(key).is_some_and(|child| child.status.is_active())
    }

    /// The earliest deadline of `state`, `stops` and `election`.
    fn deadline(&self) -> Option<Instant> {
        let all = [self.state.deadline(), self.stops.deadline(), self.election.deadline()];
        all.into_iter().flatten().min().map(|at| saturating_add(self.clock_origin, at))
    }

    /// Sets the alarm to the next deadline. If the deadline has moved later, the alarm is left to fire early and is set
    /// again then. This avoids resetting it at every exit while many children are stopping.
    pub(super) fn set_alarm(&mut self, cx: &Cx<Self>) {
        let at = self.deadline();
        let has_moved_later = matches!((at, self.alarm_at), (Some(new), Some(set)) if new > set);
        if at == self.alarm_at || has_moved_later {
            return;
        }

        let me = cx.pid();
        self.alarm_at = at;
        self.alarm.set(cx.node(), at, move || {
            let _ = send_event(me.any(), Elapsed);
        });
    }
}
