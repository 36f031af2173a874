//! Runs operations. An operation is a sequence of stops and starts, which runs on a child's own track or on the shared
//! track (see `tracks`).

use std::collections::VecDeque;
use std::time::Duration;

use super::children::{ChildKey, ChildStatus};
use super::rules::{ChildRules, Strategy};
use super::shutdown::{ExitCause, Phase};
use super::tracks::{ChildSelector, Operation, Purpose, Queued, Request, TrackKey, Work};
use super::{Answer, ChildEnd, Outbox, Output, State};
use crate::error::SpawnError;
use crate::pid::AnyPid;
use crate::reason::ExitReason;

impl State {
    pub(super) fn on_init(
        &mut self,
        now: Duration,
        children: Vec<(ChildKey, ChildRules)>,
        outbox: &mut Outbox,
    ) {
        let rules: Vec<_> = children.iter().map(|(_, rules)| rules).collect();
        if let Err(error) = self.rules.check_all(&rules) {
            return self.shut_down(ExitReason::error(error), ExitCause::BadSpec, outbox);
        }

        let starts: VecDeque<_> = children.iter().map(|(key, _)| *key).collect();
        for (key, rules) in children {
            self.children.add(key, rules);
        }
        let operation = Operation { starts, ..Operation::new(Purpose::Init) };
        self.start_operation(now, None, operation, outbox);
    }

    /// Starts an operation on a track, which must be free.
    pub(super) fn start_operation(
        &mut self,
        now: Duration,
        track: TrackKey,
        operation: Operation,
        outbox: &mut Outbox,
    ) {
        self.tracks.occupy(track, operation);
        self.advance(now, track, outbox);
    }

    /// Continues the operation on a track, up to the next stop or start that it has to wait for.
    pub(super) fn advance(&mut self, now: Duration, track: TrackKey, outbox: &mut Outbox) {
        while let Some(operation) = self.tracks.operation_mut(track) {
            if let Some(key) = operation.stops.pop() {
                if self.begin_stop(key, outbox) {
                    return;
                }
                self.end_stop(track, key, outbox);
            } else if let Some(key) = operation.starts.pop_front() {
                operation.starting = Some(key);
                let is_requested = matches!(operation.purpose, Purpose::StartAgain(_));
                // The child may be gone, because a temporary child is removed when its group is stopped.
                if let Some(child) = self.children.get_mut(key)
                    && (is_requested || !child.starts_only_on_request())
                {
                    if is_requested {
                        child.attempts_used = 0;
                    }
                    child.is_replaced = false;
                    self.waiting_since = None;
                    self.children.set_status(key, ChildStatus::Starting);
                    return outbox.push(Output::Start { key });
                }
            } else {
                return self.finish(now, track, outbox);
            }
        }
    }

    /// Begins to stop a child. Returns `false` if the child is not running.
    pub(super) fn begin_stop(&mut self, key: ChildKey, outbox: &mut Outbox) -> bool {
        let Some(child) = self.children.get(key) else { return false };
        let ChildStatus::Running { pid, .. } = child.status.clone() else { return false };

        let shutdown = child.rules.shutdown;
        self.children.set_status(key, ChildStatus::Stopping { pid: pid.clone() });
        outbox.push(Output::Stop { key, pid, shutdown });
        true
    }

    /// Records that a child which had to stop is not running. One that was replaced meanwhile finishes instead of restarting.
    fn end_stop(&mut self, track: TrackKey, key: ChildKey, outbox: &mut Outbox) {
        let is_for_restart =
            self.tracks.operation(track).is_some_and(|operation| operation.restarts(key));
        if is_for_restart && self.is_replaced(key) {
            return self.finish_child(key, outbox);
        }

        // A dynamic supervisor removes a child that it marks as stopped.
        let has_moved =
            self.children.get_mut(key).is_some_and(|child| std::mem::take(&mut child.is_moving));
        if !(has_moved && is_for_restart) {
            self.mark_stopped(key, outbox);
        }
        if is_for_restart {
            self.children.set_status(key, ChildStatus::StoppedForRestart);
        }
    }

    /// Marks a child that has exited or was stopped as `Stopped`, and cancels its delayed restart. A temporary child,
    /// or a child of a dynamic supervisor, is removed instead.
    pub(super) fn mark_stopped(&mut self, key: ChildKey, outbox: &mut Outbox) {
        let Some(child) = self.children.get(key) else { return };
        if let ChildStatus::Waiting { at } = child.status {
            self.delayed_restarts.remove(&(at, key));
        }

        if child.is_temporary() || self.rules.strategy == Strategy::Dynamic {
            return self.forget(key, outbox);
        }
        self.children.set_status(key, ChildStatus::Stopped);
    }

    /// Records that a stopped singleton has finished. A temporary child has been removed by then.
    pub(super) fn note_finished_singleton(&mut self, key: ChildKey) {
        self.finished.push(key);
        if let Some(kept) = self.children.get_mut(key) {
            kept.is_finished = true;
        }
    }

    pub(super) fn forget(&mut self, key: ChildKey, outbox: &mut Outbox) {
        self.children.remove(key);
        outbox.push(Output::Forget { key });
    }

    pub(super) fn on_started(
        &mut self,
        now: Duration,
        key: ChildKey,
        pid: AnyPid,
        outbox: &mut Outbox,
    ) {
        if !self.is_starting(key) {
            return;
        }

        self.children.set_last_pid(key, &pid);
        self.children.set_status(key, ChildStatus::Running { pid: pid.clone(), since: now });
        if let Some(child) = self.children.get_mut(key) {
            child.standby_attempts = None;
            child.is_waiting_out_outage = false;
            child.is_drain_requested = false;
            child.is_excused = false;
        }

        if self.phase.is_shutting_down() {
            return self.continue_shutdown(Some(key), outbox);
        }
        let track = self.track_of(key);
        self.answer(track, Answer::Started(pid), outbox);
        self.advance(now, track, outbox);
    }

    pub(super) fn on_ignored(&mut self, now: Duration, key: ChildKey, outbox: &mut Outbox) {
        if !self.is_starting(key) {
            return;
        }

        if self.is_restarting(key) {
            self.note_end(ChildEnd { key, pid: None, reason: ExitReason::Normal, is_final: true });
        }

        let track = self.track_of(key);
        self.mark_stopped(key, outbox);
        if self.phase.is_shutting_down() {
            return self.continue_shutdown(Some(key), outbox);
        }
        self.answer(track, Answer::Ignored, outbox);
        self.advance(now, track, outbox);
    }

    pub(super) fn on_start_failed(
        &mut self,
        now: Duration,
        key: ChildKey,
        error: SpawnError,
        explanation: Option<&str>,
        outbox: &mut Outbox,
    ) {
        self.children.set_status(key, ChildStatus::Stopped);
        if self.phase.is_shutting_down() {
            return self.continue_shutdown(Some(key), outbox);
        }

        let track = self.track_of(key);
        let is_grouped = self.rules.strategy.is_grouped();
        let Some(operation) = self.tracks.operation_mut(track) else { return };
        let Some(child) = self.children.get_mut(key) else { return };

        // A child that is replaced during `init` may fail there, and is killed if `init` takes too long.
        if let (Purpose::Restart, SpawnError::InitFailed(reason)) = (operation.purpose, &error)
            && child.is_replaced_by(reason)
        {
            child.is_replaced = true;
            self.finish_child(key, outbox);
            return self.advance(now, track, outbox);
        }

        // Decide whether the child is now pending or a standby.
        let is_first = matches!(operation.purpose, Purpose::Init | Purpose::Add(_));
        let pending_pid = if is_first { child.pid_if_starts_pending(&error) } else { None };
        if pending_pid.is_some() {
            child.note_start_failure(&error);
            child.is_waiting_out_outage = true;
        } else if operation.purpose.request_id().is_none() {
            child.note_start_failure(&error);
            if self.rules.is_restart || !matches!(operation.purpose, Purpose::Init) {
                child.note_failed_restart(&error, self.rules.has_explicit_intensity);
            }
        }

        match operation.purpose {
            Purpose::Init if !child.is_standby() && !child.is_waiting_out_outage => {
                let cause = explanation.map_or_else(|| error.to_string(), str::to_owned);
                let why = format_args!("the child {:?} did not start: {cause}", child.label());
                let reason = ExitReason::error(why);
                let lacks_node =
                    matches!(error, SpawnError::NoPlace { .. } | SpawnError::NoConnection(_));
                if lacks_node && self.wait_for_first_node(now, key) {
                    return;
                }
                return self.shut_down(reason, ExitCause::StartFailed, outbox);
            }
            Purpose::Add(_) if pending_pid.is_none() => {
                self.answer(track, Answer::Failed(error), outbox);
                self.forget(key, outbox);
            }
            Purpose::StartAgain(_) => self.answer(track, Answer::Failed(error), outbox),
            Purpose::Init
            | Purpose::Add(_)
            | Purpose::Restart
            | Purpose::Delay(..)
            | Purpose::Terminate(_) => {
                // During initialization, later children wait for this one only if they are in its restart group.
                if is_grouped || !matches!(operation.purpose, Purpose::Init) {
                    for later in operation.starts.drain(..) {
                        self.children.set_status(later, ChildStatus::Stopped);
                    }
                }

                self.children.set_status(key, ChildStatus::StartFailed);
                let sequence = self.tracks.next_sequence();
                self.tracks.wait(track, sequence, Work::Retry(key));
                if let Some(pid) = pending_pid {
                    self.children.set_last_pid(key, &pid);
                    self.answer(track, Answer::Started(pid), outbox);
                }
            }
        }
        self.advance(now, track, outbox);
    }

    pub(super) fn on_stopped(
        &mut self,
        now: Duration,
        key: ChildKey,
        pid: &AnyPid,
        reason: Option<ExitReason>,
        outbox: &mut Outbox,
    ) {
        // If the child's exit arrived first, the stop is already complete, and a new instance may be running.
        let stopping = ChildStatus::Stopping { pid: pid.clone() };
        if self.children.get(key).is_none_or(|child| child.status != stopping) {
            return;
        }

        if self.records_ends() {
            self.note_stop(key, pid, reason);
        }

        let track = self.track_of(key);
        self.end_stop(track, key, outbox);
        if self.phase.is_shutting_down() {
            return self.continue_shutdown(None, outbox);
        }
        self.advance(now, track, outbox);
    }

    /// Completes an operation, and dispatches the work that was queued behind it.
    fn finish(&mut self, now: Duration, track: TrackKey, outbox: &mut Outbox) {
        let Some(done) = self.tracks.clear(track) else { return };
        match done.operation.purpose {
            Purpose::Init => self.phase = Phase::Running,
            Purpose::Delay(key, at) => {
                let group: Vec<_> = self.group(key).collect();
                for key in group {
                    self.children.set_status(key, ChildStatus::Waiting { at });
                    self.delayed_restarts.insert((at, key));
                }
            }
            Purpose::Terminate(request_id) => {
                outbox.push(Output::Answer { request_id, answer: Answer::Done });
                if let Some(key) = self.first_awaiting_place_in_group() {
                    self.submit(now, Work::Place(key), outbox);
                }
            }
            Purpose::Restart | Purpose::Add(_) | Purpose::StartAgain(_) => {}
        }

        for Queued { sequence, work } in done.waiting {
            self.dispatch(now, sequence, work, outbox);
        }
    }

    /// Answers the caller that has requested the operation on a track, if there is one.
    pub(super) fn answer(&mut self, track: TrackKey, answer: Answer, outbox: &mut Outbox) {
        if let Some(operation) = self.tracks.operation(track)
            && let Some(request_id) = operation.purpose.request_id()
        {
            outbox.push(Output::Answer { request_id, answer });
        }
    }

    pub(super) fn is_starting(&self, key: ChildKey) -> bool {
        self.children.get(key).is_some_and(|child| child.status == ChildStatus::Starting)
    }

    pub(super) fn track_of(&self, key: ChildKey) -> TrackKey {
        let is_shared = self.rules.strategy.is_grouped() || self.is_initializing();
        if is_shared { None } else { Some(key) }
    }

    pub(super) fn track_for(&self, work: &Work) -> TrackKey {
        let key = match work {
            Work::Exited(key, _)
            | Work::Retry(key)
            | Work::Place(key)
            | Work::Move(key, _)
            | Work::Due(key, _)
            | Work::Finish(key)
            | Work::Resume(key) => Some(*key),
            Work::Request(_, Request::Add(key, rules)) => {
                let same_id = rules.id.as_deref().and_then(|id| self.children.by_id(id));
                Some(same_id.unwrap_or(*key))
            }
            Work::Request(_, Request::Terminate(selector)) => self.find(selector),
            Work::Request(_, Request::StartAgain(id) | Request::Delete(id)) => {
                self.children.by_id(id)
            }
        };
        key.and_then(|key| self.track_of(key))
    }

    pub(super) fn find(&self, selector: &ChildSelector) -> Option<ChildKey> {
        match selector {
            ChildSelector::Id(id) => self.children.by_id(id),
            ChildSelector::Pid(pid) => self.children.by_pid(pid),
            ChildSelector::Found { key, .. } => {
                let is_stopped = self.children.status(*key)?.is_stopped();
                if is_stopped { None } else { Some(*key) }
            }
        }
    }
}
