//! Connects a supervisor to its state machine, `proto::supervision`, which decides when children start and stop.
//!
//! An input of the state machine is a request from a caller, or an event such as the exit of a child. Its outputs are commands,
//! such as starting a child, which this module performs. Their results come back later, through [`reports`](super::reports).
//!
//! Three things follow the status of each child:
//! - *Singletons* ([`singletons`]): of the supervisors that have a child with the same cluster name, only one runs it.
//! - *Placement* ([`placement`](super::placement)): children are counted by node, so that new ones can be spread evenly.
//! - *Addresses* ([`reservations`](super::reservations)): a child's names stay reserved while it restarts, so casts wait for it.

mod claims;
mod deadlines;
mod singletons;
mod unit;

use std::time::Duration;

use tokio::time::Instant;

use super::{PendingReply, Supervisor};
use crate::actor::context::Cx;
use crate::ordered::OrdMap;
use crate::proto::supervision::{
    Answer, ChildKey, ExitCause, Input, Output, Request, RequestId, State,
};
use crate::reason::ExitReason;
pub(super) use deadlines::Elapsed;

const LOG_TARGET: &str = "starlings_runtime::supervisor::performing";

/// A supervisor's state machine, with its clock and the callers that wait for it.
#[derive(Debug)]
pub(super) struct Driver {
    /// Decides which children start and stop.
    pub(super) state: State,
    /// The instant from which the state machine counts its time.
    clock_origin: Instant,
    /// The callers that are waiting for an answer.
    pending_replies: OrdMap<RequestId, PendingReply>,
    last_request_id: u64,
}

impl Driver {
    pub(super) fn new(state: State) -> Self {
        Self {
            state,
            clock_origin: Instant::now(),
            pending_replies: OrdMap::new(),
            last_request_id: 0,
        }
    }

    pub(super) fn now(&self) -> Duration {
        self.clock_origin.elapsed()
    }

    /// Passes one input to the state machine, and returns its outputs.
    fn step(&mut self, input: Input) -> Vec<Output> {
        let mut outputs = Vec::new();
        self.state.handle(self.now(), input, &mut outputs);
        outputs
    }

    /// Keeps a caller's reply until `answer` is called with the returned id.
    fn add_request(&mut self, pending_reply: PendingReply) -> RequestId {
        self.last_request_id += 1;
        let request_id = RequestId(self.last_request_id);
        self.pending_replies.insert(request_id, pending_reply);
        request_id
    }

    fn answer(&mut self, request_id: RequestId, answer: Answer) {
        if let Some(pending_reply) = self.pending_replies.remove(&request_id) {
            pending_reply.answer(answer);
        }
    }
}

impl Supervisor {
    /// Passes a request to the state machine, and keeps `pending_reply` until the answer is output.
    pub(super) fn submit_request(
        &mut self,
        request: Request,
        pending_reply: PendingReply,
        cx: &Cx<Self>,
    ) {
        let request_id = self.driver.add_request(pending_reply);
        self.handle_input(Input::Requested(request_id, request), cx);
    }

    /// Passes one input to the state machine, and performs the outputs.
    pub(super) fn handle_input(&mut self, input: Input, cx: &Cx<Self>) {
        let child = self.driver.state.child_of(&input);

        // A child that is a supervisor leaves its children's names here when it exits. They are filed under its pid, so they
        // must be collected before the step forgets that pid.
        self.collect_names_of_grandchildren(child, &input);

        let outputs = self.driver.step(input);
        if self.driver.state.is_shutting_down() {
            // `branch` holds the flags that the other supervisors in the tree can read.
            self.branch.note_stopping();
        }
        self.follow_status(child, cx);

        // Unless a caller, a sibling or a name waits for a child's start, its success need not wake the supervisor.
        let is_deferrable = self.is_start_deferrable();
        self.reports.set_start_deferrable(is_deferrable);
        for output in outputs {
            self.perform(output, cx);
        }

        // The input may have begun or ended a restart delay. If an actor owns these children, its stop waits for a restart
        // that is due soon, so it needs that time too.
        self.publish_next_restart();
        self.set_alarm(cx);
    }

    /// Updates singletons, placement and addresses after a step. `child` is the child that the input was about, if any.
    fn follow_status(&mut self, child: Option<ChildKey>, cx: &Cx<Self>) {
        // A singleton that has finished its work must not be started by another node.
        let finished = self.driver.state.take_finished_singletons();
        self.update_singletons(child, &finished);

        if let Some(key) = child {
            self.placements.update(key, &self.driver.state, &mut self.records);
            self.update_addresses(key, cx.node());
        }
    }

    fn perform(&mut self, output: Output, cx: &Cx<Self>) {
        match output {
            Output::Start { key } => self.start_child_task(key, cx),
            Output::Cancel { key, shutdown } => {
                if let Some(cancel) = self.starts_in_progress.remove(&key) {
                    let _ = cancel.send(shutdown);
                }
            }
            Output::Stop { key, pid, shutdown } => self.stop_child(key, pid, shutdown, cx),
            Output::Forget { key } => self.forget_child(key, cx),
            Output::Answer { request_id, answer } => self.driver.answer(request_id, answer),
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

            // This supervisor may itself be a singleton child. Its parent would take the exit reason `Shutdown` for finished
            // work, and no other node would take over.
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
