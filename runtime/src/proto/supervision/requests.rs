//! Requests to a supervisor. Source: OTP's `supervisor:start_child/2` and related functions.

use std::collections::VecDeque;
use std::time::Duration;

use super::children::{ChildKey, ChildStatus};
use super::rules::{ChildError, ChildRules, Strategy};
use super::tracks::{ChildSelector, Operation, Purpose, Request, RequestId, Work};
use super::{Answer, ChildEnd, Outbox, Output, State};
use crate::reason::ExitReason;

impl State {
    pub(super) fn on_requested(
        &mut self,
        now: Duration,
        request_id: RequestId,
        mut request: Request,
        outbox: &mut Outbox,
    ) {
        if self.phase.is_shutting_down() {
            return refuse(request_id, &request, ChildError::Ending, outbox);
        }

        // Find the child now, because it may get a new pid while the request waits.
        if let Request::Terminate(ChildSelector::Pid(pid)) = &request
            && let Some(key) = self.children.by_last_pid(pid)
        {
            request = Request::Terminate(ChildSelector::Found { key, label: pid.to_string() });
        }

        let sequence = self.tracks.next_sequence();
        let work = Work::Request(request_id, request);
        let Work::Request(_, request) = &work else { return };
        if self.tracks.is_busy(self.track_for(&work)) && !self.tracks.has_room() {
            return refuse(request_id, request, ChildError::Busy, outbox);
        }

        self.cancel_start_for(request, outbox);
        self.dispatch(now, sequence, work, outbox);
    }

    /// If the request terminates a child that is starting, cancels that start, so that the request need not wait for it
    /// to succeed.
    fn cancel_start_for(&self, request: &Request, outbox: &mut Outbox) {
        let Request::Terminate(selector) = request else { return };
        if self.is_initializing() {
            return;
        }

        let Some(key) = self.find(selector) else { return };
        if let Some(child) = self.children.get(key)
            && child.status == ChildStatus::Starting
        {
            outbox.push(Output::Cancel { key, shutdown: child.rules.shutdown });
        }
    }

    /// Executes a request. Its track must be free.
    pub(super) fn execute_request(
        &mut self,
        now: Duration,
        request_id: RequestId,
        request: Request,
        outbox: &mut Outbox,
    ) {
        if let Err(error) = self.try_request(now, request_id, &request, outbox) {
            refuse(request_id, &request, error, outbox);
        }
    }

    /// Checks a request, and begins its operation. Nothing has changed if this fails.
    fn try_request(
        &mut self,
        now: Duration,
        request_id: RequestId,
        request: &Request,
        outbox: &mut Outbox,
    ) -> Result<(), ChildError> {
        match request {
            Request::Add(key, rules) => {
                self.add(*key, rules.clone())?;
                self.start_one(now, *key, Purpose::Add(request_id), outbox);
            }
            Request::StartAgain(id) => {
                let key = self.stopped_child(id)?;
                self.start_one(now, key, Purpose::StartAgain(request_id), outbox);
            }
            Request::Terminate(selector) => {
                let key =
                    self.find(selector).ok_or_else(|| ChildError::NotFound(selector.label()))?;
                if self.children.get(key).is_some_and(|child| !child.is_running()) {
                    let reason = ExitReason::Shutdown;
                    self.note_end(ChildEnd { key, pid: None, reason, is_final: true });
                }

                let track = self.track_of(key);
                let purpose = Purpose::Terminate(request_id);
                let operation = Operation { stops: vec![key], ..Operation::new(purpose) };
                self.start_operation(now, track, operation, outbox);
            }
            Request::Delete(id) => {
                let key = self.stopped_child(id)?;
                self.forget(key, outbox);
                outbox.push(Output::Answer { request_id, answer: Answer::Done });
            }
        }
        Ok(())
    }

    fn start_one(&mut self, now: Duration, key: ChildKey, purpose: Purpose, outbox: &mut Outbox) {
        let track = self.track_of(key);
        let operation = Operation { starts: VecDeque::from([key]), ..Operation::new(purpose) };
        self.start_operation(now, track, operation, outbox);
    }

    fn add(&mut self, key: ChildKey, rules: ChildRules) -> Result<(), ChildError> {
        self.rules.check_child(&rules)?;
        if let Some(limit) = self.rules.children_max
            && self.children.len() >= limit
        {
            return Err(ChildError::MaxChildren(limit));
        }
        if let Some(id) = rules.id.as_deref()
            && self.children.by_id(id).is_some()
        {
            return Err(ChildError::AlreadyPresent(id.to_owned()));
        }

        self.children.add(key, rules);
        Ok(())
    }

    fn stopped_child(&self, id: &str) -> Result<ChildKey, ChildError> {
        if self.rules.strategy == Strategy::Dynamic {
            return Err(ChildError::Dynamic);
        }

        let key = self.children.by_id(id).ok_or_else(|| ChildError::NotFound(id.to_owned()))?;
        let child = self.children.get(key).ok_or_else(|| ChildError::NotFound(id.to_owned()))?;
        match child.status {
            ChildStatus::Stopped => Ok(key),
            ChildStatus::StartFailed
            | ChildStatus::StoppingSiblings
            | ChildStatus::StoppedForRestart
            | ChildStatus::Waiting { .. } => Err(ChildError::Restarting(child.label())),
            ChildStatus::Starting
            | ChildStatus::Running { .. }
            | ChildStatus::Exited { .. }
            | ChildStatus::Stopping { .. } => Err(ChildError::Running(child.label())),
        }
    }
}

/// Refuses a request. If the request was to add a child, the driver is also told to drop that child's spec.
pub(super) fn refuse(
    request_id: RequestId,
    request: &Request,
    error: ChildError,
    outbox: &mut Outbox,
) {
    if let Request::Add(key, _) = request {
        outbox.push(Output::Forget { key: *key });
    }
    outbox.push(Output::Answer { request_id, answer: Answer::Refused(error) });
}
