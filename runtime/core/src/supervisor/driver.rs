//! Connects a supervisor to its state machine, `proto::supervision`, which decides when children start and stop.
//!
//! Requests from callers and reports about children become inputs of the state machine (`self.state`). Its outputs are commands,
//! such as starting a child, which this module performs. The result of a command comes back later as another report.
//!
//! The driver also keeps three things in step with the state machine:
//! - *Addresses* ([`reservations`](super::reservations)): a child's names stay reserved while it restarts, so casts wait for it.
//! - *Placement* ([`starting`](super::starting)): children are counted by node, so that new ones can be spread evenly.
//! - *Singletons* ([`singletons`]): of the supervisors that have a child with the same cluster name, only one runs it.

mod claims;
mod deadlines;
mod singletons;
mod unit;

use super::reports::Report;
use super::{PendingReply, Supervisor};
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
                Report::OwnerChanged(key) => self.on_singleton_owner_changed(key, cx),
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
        // Look at the child first, or else the input may have erased its pid and status.
        let child = self.state.child_of(&input);
        self.keep_addresses_of_descendants(child, &input);

        let mut outbox = Vec::new();
        self.state.handle(self.clock_origin.elapsed(), input, &mut outbox);

        // Publish first, or else a start would be placed by outdated counts.
        self.publish_state(child, &outbox, cx);
        for output in outbox {
            self.perform(output, cx);
        }

        // The input may have begun or ended a restart delay. A drain needs to know when that delay ends, and so does the alarm.
        self.publish_backoff_end();
        self.set_alarm(cx);
    }

    /// Updates everything that follows the state machine, after an input about `child`.
    fn publish_state(&mut self, child: Option<ChildKey>, outbox: &[Output], cx: &Cx<Self>) {
        if self.state.is_shutting_down() {
            // `branch` is what the actors above and below this supervisor see of it.
            self.branch.note_stopping();
        }

        // Singletons first, or else the steps below would still see an election that this supervisor has left.
        self.update_singletons(child, outbox);
        if let Some(key) = child {
            self.update_placement(key);
            self.update_addresses(key, cx.node());
        }

        // A start reads this when it succeeds, which may be as soon as its output is performed.
        self.reports.set_wakes_on_start(self.is_start_report_urgent());
    }

    /// Whether a successful start must wake the supervisor. If nothing depends on the start, its report can wait, which saves a
    /// wake-up for each restart.
    fn is_start_report_urgent(&self) -> bool {
        let Some(key) = self.state.deferrable_start() else { return true };
        self.start_affects_singletons(key) || self.start_releases_addresses(key)
    }

    fn perform(&mut self, output: Output, cx: &Cx<Self>) {
        match output {
            Output::Start { key } => {
                // This may be another child than the one that the input referred to.
                self.update_addresses(key, cx.node());
                self.start_child_task(key, cx);
            }
            Output::Cancel { key, shutdown } => {
                if let Some(cancel) = self.starts_in_progress.remove(&key) {
                    let _ = cancel.send(shutdown);
                }
            }
            Output::Stop { key, pid, shutdown } => self.stop_child(key, pid, shutdown, cx),
            // This is news for other nodes rather than a command. See `update_singletons`.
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
            // The supervisor has exceeded its restart limit.
            self.branch.note_given_up();
            singletons::tell_parent_work_is_unfinished(cx);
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
