//! The attempts of one worker, from their start until the dispatcher has acknowledged their outcomes.
//!
//! Invariant: an outcome exists only once the attempt's task has ended.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use starlings_runtime::{Actor, Cx, TaskDone, TaskRef};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Settings;
use crate::job::{Job, Progress};
use crate::proto::roster::MESSAGE_BYTES;
use crate::proto::wire::{Assignment, AttemptId, Failure, Outcome, truncated};

/// The most outcomes in one report.
pub(crate) const REPORTED_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Attempts {
    running: BTreeMap<AttemptId, Running>,
    by_task: BTreeMap<TaskRef, AttemptId>,
    /// The oldest first.
    outcomes: VecDeque<(AttemptId, Outcome)>,
}

#[derive(Debug)]
struct Running {
    /// Dropping it stops the attempt.
    keep_running: Option<oneshot::Sender<()>>,
    progress: Progress,
}

impl Attempts {
    pub(super) fn start<A: Actor>(
        &mut self,
        assignment: Assignment,
        settings: &Settings,
        cx: &Cx<A>,
    ) {
        let job = Job::new(settings.source.name(), &assignment);
        let Assignment { attempt, function, args, timeout_ms, .. } = assignment;
        let Some(handler) = settings.handlers.get(function.as_str()) else {
            return self.refuse(attempt);
        };
        let (keep_running, stopped) = oneshot::channel();
        let running = Running { keep_running: Some(keep_running), progress: job.progress.clone() };
        let work = handler(cx.node().clone(), job, args);
        let task = cx.task(async move {
            tokio::select! {
                biased;
                _ = stopped => Outcome::Interrupted,
                outcome = timeout(Duration::from_millis(timeout_ms), work) => {
                    outcome.unwrap_or(Outcome::Failed(Failure::Timeout))
                }
            }
        });
        self.running.insert(attempt, running);
        self.by_task.insert(task, attempt);
    }

    /// Gives an attempt back without starting it.
    pub(super) fn refuse(&mut self, attempt: AttemptId) {
        self.outcomes.push_back((attempt, Outcome::NotStarted));
    }

    pub(super) fn stop(&mut self, attempt: AttemptId) {
        if let Some(running) = self.running.get_mut(&attempt) {
            running.keep_running = None;
        }
    }

    pub(super) fn stop_all(&mut self) {
        for running in self.running.values_mut() {
            running.keep_running = None;
        }
    }

    pub(super) fn on_ended(&mut self, TaskDone { task, result }: TaskDone<Outcome>) {
        let Some(attempt) = self.by_task.remove(&task) else { return };
        self.running.remove(&attempt);
        let outcome = result.unwrap_or_else(|panic| {
            Outcome::Failed(Failure::Panic(truncated(&panic.message().unwrap_or_default())))
        });
        self.outcomes.push_back((attempt, outcome));
    }

    pub(super) fn ids(&self) -> Vec<AttemptId> {
        let ended = self.outcomes.iter().map(|(attempt, _)| *attempt);
        self.running.keys().copied().chain(ended).collect()
    }

    pub(super) fn running_len(&self) -> usize {
        self.running.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.outcomes.is_empty()
    }

    /// The oldest outcomes that fit into one report. They stay until [`Attempts::acknowledge`].
    pub(super) fn next_outcomes(&self) -> Vec<(AttemptId, Outcome)> {
        let mut bytes = 0;
        let fits = |(_, outcome): &&(AttemptId, Outcome)| {
            let before = bytes;
            bytes += outcome.size();
            before < MESSAGE_BYTES
        };
        self.outcomes.iter().take(REPORTED_MAX).take_while(fits).cloned().collect()
    }

    pub(super) fn acknowledge(&mut self, count: usize) {
        self.outcomes.drain(..count.min(self.outcomes.len()));
    }

    pub(super) fn take_progress(&self) -> Vec<(AttemptId, f32)> {
        let take =
            |(id, running): (&AttemptId, &Running)| Some((*id, running.progress.lock().take()?));
        self.running.iter().filter_map(take).collect()
    }
}
