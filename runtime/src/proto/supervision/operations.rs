//! Operations: series of stops and starts, one after another, on the track of one child or of all.

use std::collections::VecDeque;
use std::time::Duration;

use super::children::{ChildKey, Life};
use super::departures::{lacks_node, lost_with};
use super::ending::{EndCause, Phase};
use super::rules::{ChildRules, Strategy};
use super::tracks::{Operation, Purpose, Request, TrackKey, Whom, Work};
use super::{Answer, Outbox, Output, State};
use crate::error::SpawnError;
use crate::pid::AnyPid;
use crate::reason::ExitReason;

impl State {
    pub(super) fn on_begin(
        &mut self,
        now: Duration,
        children: Vec<(ChildKey, ChildRules)>,
        outbox: &mut Outbox,
    ) {
        let rules: Vec<_> = children.iter().map(|(_, rules)| rules).collect();
        if let Err(error) = self.rules.check_all(&rules) {
            return self.end(ExitReason::error(error), EndCause::BadSpec, outbox);
        }
        let starts: VecDeque<_> = children.iter().map(|(key, _)| *key).collect();
        children.into_iter().for_each(|(key, rules)| self.children.add(key, rules));
        self.operate(now, None, Purpose::Begin, Vec::new(), starts, outbox);
    }

    /// Begins an operation on a track that is free.
    pub(super) fn operate(
        &mut self,
        now: Duration,
        track: TrackKey,
        purpose: Purpose,
        stops: Vec<ChildKey>,
        starts: VecDeque<ChildKey>,
        outbox: &mut Outbox,
    ) {
        self.tracks.occupy(track, Operation { purpose, stops, starts });
        self.advance(now, track, outbox);
    }

    /// Continues the operation on a track, up to the next stop or start that it has to wait for.
    fn advance(&mut self, now: Duration, track: TrackKey, outbox: &mut Outbox) {
        while let Some(operation) = self.tracks.operation_mut(track) {
            if let Some(key) = operation.stops.pop() {
                if self.begin_stop(key, outbox) {
                    return;
                }
                self.settle(key, outbox);
            } else if let Some(key) = operation.starts.pop_front() {
                // A temporary child of a group is forgotten once it was stopped.
                let began = self.tracks.arrival();
                if let Some(child) = self.children.get_mut(key) {
                    child.began = began;
                    self.children.set_life(key, Life::Starting);
                    return outbox.push(Output::Start { key });
                }
            } else {
                return self.finish(now, track, outbox);
            }
        }
    }

    /// Begins the stop of a running child; `false` if the child does not run.
    pub(super) fn begin_stop(&mut self, key: ChildKey, outbox: &mut Outbox) -> bool {
        let Some(child) = self.children.get(key) else { return false };
        let Life::Running { pid, .. } = child.life.clone() else { return false };
        let shutdown = child.rules.shutdown;
        self.children.set_life(key, Life::Stopping { pid: pid.clone() });
        outbox.push(Output::Stop { key, pid, shutdown });
        true
    }

    /// Handles a child that has ended or was stopped, and is not to be started. Its spec is kept, unless
    /// the child is temporary or dynamic.
    pub(super) fn settle(&mut self, key: ChildKey, outbox: &mut Outbox) {
        let Some(child) = self.children.get(key) else { return };
        if let Life::Waiting { at } = child.life {
            self.alarms.remove(&(at, key));
        }
        if child.is_temporary() || self.rules.strategy == Strategy::Dynamic {
            return self.forget(key, outbox);
        }
        self.children.set_life(key, Life::Stopped);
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
        self.children.set_life(key, Life::Running { pid: pid.clone(), since: now });
        if let Some(child) = self.children.get_mut(key) {
            (child.standby, child.pauses) = (None, 0);
            (child.lacks_node, child.is_drained) = (false, false);
        }
        if self.phase.is_over() {
            return self.end_next(Some(key), outbox);
        }
        let track = self.track_of(key);
        self.answer(track, Answer::Started(pid), outbox);
        self.advance(now, track, outbox);
    }

    pub(super) fn on_ignored(&mut self, now: Duration, key: ChildKey, outbox: &mut Outbox) {
        if !self.is_starting(key) {
            return;
        }
        let track = self.track_of(key);
        self.settle(key, outbox);
        if self.phase.is_over() {
            return self.end_next(Some(key), outbox);
        }
        self.answer(track, Answer::Ignored, outbox);
        self.advance(now, track, outbox);
    }

    pub(super) fn on_start_failed(
        &mut self,
        now: Duration,
        key: ChildKey,
        error: SpawnError,
        outbox: &mut Outbox,
    ) {
        if !self.is_starting(key) {
            return;
        }
        self.children.set_life(key, Life::Stopped);
        if self.phase.is_over() {
            return self.end_next(Some(key), outbox);
        }
        let (track, is_grouped) = (self.track_of(key), self.rules.strategy.is_grouped());
        let Some(operation) = self.tracks.operation_mut(track) else { return };
        let Some(child) = self.children.get_mut(key) else { return };
        if operation.purpose.request().is_none() {
            child.note_failure(&error);
        }
        match operation.purpose {
            Purpose::Begin if !child.is_standby() => {
                return self.end(ExitReason::error(error), EndCause::StartFailed, outbox);
            }
            Purpose::Add(_) => {
                self.answer(track, Answer::Failed(error), outbox);
                self.forget(key, outbox);
            }
            Purpose::StartAgain(_) => self.answer(track, Answer::Failed(error), outbox),
            Purpose::Begin | Purpose::Restart | Purpose::Delay(..) | Purpose::Terminate(_) => {
                // The other children that a supervisor begins with only wait for one that they are restarted with.
                if is_grouped || !matches!(operation.purpose, Purpose::Begin) {
                    operation.starts.clear();
                }
                child.lacks_node = lacks_node(&error);
                child.lost_with = lost_with(error).filter(|node| *node != self.own);
                self.children.set_life(key, Life::Retrying);
                let arrived = self.tracks.arrival();
                self.tracks.wait(track, arrived, Work::TryAgain(key));
            }
        }
        self.advance(now, track, outbox);
    }

    pub(super) fn on_stopped(
        &mut self,
        now: Duration,
        key: ChildKey,
        pid: &AnyPid,
        outbox: &mut Outbox,
    ) {
        // The exit of the child may have come first, and the child may be in its next life.
        let stopping = Life::Stopping { pid: pid.clone() };
        if self.children.get(key).is_none_or(|child| child.life != stopping) {
            return;
        }
        let track = self.track_of(key);
        self.settle(key, outbox);
        if self.phase.is_over() {
            return self.end_next(None, outbox);
        }
        self.advance(now, track, outbox);
    }

    /// Ends an operation, and does the work that waited for it.
    fn finish(&mut self, now: Duration, track: TrackKey, outbox: &mut Outbox) {
        let Some(done) = self.tracks.clear(track) else { return };
        match done.operation.purpose {
            Purpose::Begin => self.phase = Phase::Running,
            Purpose::Delay(key, at) => {
                let group: Vec<_> = self.group(key).collect();
                for key in group {
                    self.children.set_life(key, Life::Waiting { at });
                    self.alarms.insert((at, key));
                }
            }
            Purpose::Terminate(request) => {
                outbox.push(Output::Answer { request, answer: Answer::Done });
            }
            Purpose::Restart | Purpose::Add(_) | Purpose::StartAgain(_) => {}
        }
        for (arrived, work) in done.into_waiting() {
            self.take(now, arrived, work, outbox);
        }
    }

    fn answer(&mut self, track: TrackKey, answer: Answer, outbox: &mut Outbox) {
        let purpose = self.tracks.operation(track).map(|operation| operation.purpose);
        if let Some(request) = purpose.and_then(Purpose::request) {
            outbox.push(Output::Answer { request, answer });
        }
    }

    pub(super) fn is_starting(&self, key: ChildKey) -> bool {
        self.children.get(key).is_some_and(|child| child.life == Life::Starting)
    }

    pub(super) fn track_of(&self, key: ChildKey) -> TrackKey {
        let shared = self.rules.strategy.is_grouped() || self.is_beginning();
        if shared { None } else { Some(key) }
    }

    pub(super) fn track_for(&self, work: &Work) -> TrackKey {
        let key = match work {
            Work::Ended(key, _) | Work::TryAgain(key) | Work::Due(key, _) => Some(*key),
            Work::Asked(_, Request::Add(key, rules)) => {
                let same_id = rules.id.as_deref().and_then(|id| self.children.by_id(id));
                Some(same_id.unwrap_or(*key))
            }
            Work::Asked(_, Request::Terminate(whom)) => self.find(whom),
            Work::Asked(_, Request::StartAgain(id) | Request::Delete(id)) => {
                self.children.by_id(id)
            }
        };
        key.and_then(|key| self.track_of(key))
    }

    pub(super) fn find(&self, whom: &Whom) -> Option<ChildKey> {
        match whom {
            Whom::Id(id) => self.children.by_id(id),
            Whom::Pid(pid) => self.children.by_pid(pid),
        }
    }
}
