//! Connects a supervisor to its state machine, `proto::supervision`, which decides when children start and stop.
//!
//! Requests from callers and reports about children become inputs of the state machine (`self.state`). Its outputs are commands,
//! such as starting a child, which this module performs. The result of a command comes back later as another report.

mod claims;
mod deadlines;
mod unit;

use super::reports::Report;
use super::{PendingReply, Supervisor, report_unfinished};
use crate::actor::context::Cx;
use crate::proto::supervision::{
    ChildKey, ExitCause, Input, Output, Request, RequestId, StopInput,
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
        // These steps read the child's pid and status, which the input may erase.
        let child = self.state.child_of(&input);
        self.inherit_reservations(&input);
        self.note_planned_stop(child, &input);

        let mut outbox = Vec::new();
        self.state.handle(self.clock_origin.elapsed(), input, &mut outbox);

        self.publish_decisions(child, &outbox, cx);
        self.reports.set_wakes_on_start(self.is_start_report_urgent());
        for output in outbox {
            self.perform(output, cx);
        }

        // The input may have begun or ended a restart delay. A drain needs to know when that delay ends, and so does the alarm.
        self.publish_backoff_end();
        self.set_alarm(cx);
    }

    /// Tells other supervisors and senders what the state machine has decided about `child` and its siblings.
    ///
    /// This precedes the outputs, so that a start is not placed by an outdated load, and a standby on another node does not wait
    /// for a supervisor that is giving up.
    fn publish_decisions(&mut self, child: Option<ChildKey>, outbox: &[Output], cx: &Cx<Self>) {
        if self.state.is_shutting_down() {
            // The actors above and below this supervisor see its status through `branch`.
            self.branch.note_stopping();
        }

        // A child that is no longer active does not count towards the load of its node.
        if let Some(key) = child
            && !self.is_active(key)
        {
            self.release_assignment(key);
        }

        // Other nodes learn that a singleton has exited for good through this supervisor's candidacy to run it, so the
        // announcement precedes the withdrawal.
        for output in outbox {
            if let Output::Finished { key } = output {
                self.announce_finished(*key);
            }
        }
        self.withdraw_candidacy_if_unwanted(child);

        // A child's addresses stay reserved while it is running or is going to start.
        if let Some(key) = child {
            self.update_reservations(key, cx.node());
        }
    }

    /// Whether a successful start must wake the supervisor. If nothing depends on the start, its report can wait, which saves a
    /// wake-up for each restart.
    fn is_start_report_urgent(&self) -> bool {
        let Some(key) = self.state.deferrable_start() else { return true };
        self.affects_election(key) || self.start_releases_reservations(key)
    }

    fn perform(&mut self, output: Output, cx: &Cx<Self>) {
        match output {
            Output::Start { key } => {
                // This may be another child than the one that the input referred to.
                self.update_reservations(key, cx.node());
                self.start_child_task(key, cx);
            }
            Output::Cancel { key, shutdown } => {
                if let Some(cancel) = self.starts_in_progress.remove(&key) {
                    let _ = cancel.send(shutdown);
                }
            }
            Output::Stop { key, pid, shutdown } => self.stop_child(key, pid, shutdown, cx),
            // `publish_decisions` has announced it.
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
            // The supervisor has exceeded its restart limit. If it is a singleton, its parent would take the reason
            // `Shutdown` to mean that its work is done, and no standby would take over.
            if let Some(cell) = cx.node().cell_of(supervisor.any()) {
                report_unfinished(cell.core());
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
}
