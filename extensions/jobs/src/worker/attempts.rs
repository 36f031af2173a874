//! The attempts of one worker, from their arrival until the dispatcher has acknowledged their outcomes.
//!
//! Invariant: an outcome exists only once the attempt's task has ended.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::{CapturedTrace, NodeForServices, outlasts};
use starlings_runtime::{Actor, Cx, Node, TaskDone, TaskRef};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use tracing::field::display;
use tracing::{Instrument as _, Span};

use super::Settings;
use crate::draining::hold_drain;
use crate::endpoint::Source;
use crate::job::{Job, Shared, Threads};
use crate::problems;
use crate::proto::roster::{LEASE, MESSAGE_BYTES, SLOTS_MAX};
use crate::proto::wire::{Assignment, AttemptId, Failure, Outcome, truncated};
use crate::proto::wish::Wish;

/// The most outcomes in one report.
pub(crate) const REPORTED_MAX: usize = 1024;

/// How long a prefetched attempt may wait for a slot. The dispatcher counts this time towards the attempt's timeout, so it must
/// be much shorter than the lease by which the dispatcher extends that timeout.
const PREFETCH_TIME: Duration = Duration::from_secs(1);
const _: () = assert!(outlasts(LEASE, PREFETCH_TIME));

/// A worker prefetches only as many attempts as it expects to start within this time, so that it rarely has to give one back.
const PREFETCH_HORIZON: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Attempts {
    /// The attempts that wait for a slot, the oldest first.
    prefetched: VecDeque<Prefetched>,
    running: OrdMap<AttemptId, Running>,
    /// The running attempts that have exceeded the `slot_time`.
    without_slot: OrdSet<AttemptId>,
    by_task: OrdMap<TaskRef, AttemptId>,
    /// The oldest first.
    outcomes: VecDeque<(AttemptId, Outcome)>,
    last_run: Option<LastRun>,
    threads: Option<Arc<Threads>>,
}

/// The attempt that has ended last.
#[derive(Debug, Clone, Copy)]
struct LastRun {
    duration: Duration,
    ended_at: Instant,
}

#[derive(Debug)]
struct Prefetched {
    assignment: Assignment,
    arrived_at: Instant,
}

#[derive(Debug)]
struct Running {
    /// Dropping it stops the attempt.
    keep_running: Option<oneshot::Sender<()>>,
    shared: Arc<Shared>,
    span: Span,
    began_at: Instant,
}

impl Attempts {
    /// Starts attempts, or keeps them until a slot is free.
    pub(super) fn accept<A: Actor>(
        &mut self,
        assignments: Vec<Assignment>,
        settings: &Settings,
        cx: &Cx<A>,
    ) {
        let arrived_at = Instant::now();
        let prefetched = |assignment| Prefetched { assignment, arrived_at };
        self.prefetched.extend(assignments.into_iter().map(prefetched));
        self.fill_slots(arrived_at, settings, cx);
    }

    /// Gives back the prefetched attempts that have waited too long, and starts others in the free slots.
    pub(super) fn fill_slots<A: Actor>(&mut self, now: Instant, settings: &Settings, cx: &Cx<A>) {
        let is_expired = |it: &mut Prefetched| it.arrived_at + PREFETCH_TIME <= now;
        while let Some(expired) = self.prefetched.pop_front_if(is_expired) {
            self.refuse(expired.assignment.attempt);
        }
        while self.running.len() < self.running_max(settings)
            && let Some(next) = self.prefetched.pop_front()
        {
            self.start(now, next.assignment, settings, cx);
        }
    }

    /// Frees the slots of the attempts that have exceeded the `slot_time`.
    pub(super) fn release_slots(&mut self, now: Instant, settings: &Settings) {
        let overdue = self.running.iter().filter(|(_, it)| now - it.began_at >= settings.slot_time);
        self.without_slot.extend(overdue.map(|(attempt, _)| *attempt));
    }

    /// How many attempts may run, with or without a slot.
    pub(super) fn running_max(&self, settings: &Settings) -> usize {
        (settings.slots + self.without_slot.len()).min(SLOTS_MAX)
    }

    /// How many attempts to prefetch, if the next ones take as long as the last one, and that has ended recently.
    pub(super) fn prefetch_count(&self, settings: &Settings) -> usize {
        let is_recent =
            |it: &LastRun| settings.prefetch > 0 && it.ended_at.elapsed() < PREFETCH_TIME;
        let Some(last_run) = self.last_run.filter(is_recent) else { return 0 };
        let for_each_slot = PREFETCH_HORIZON.as_micros() / last_run.duration.as_micros().max(1);
        settings.prefetch.min(settings.slots.saturating_mul(for_each_slot as usize))
    }

    fn start<A: Actor>(
        &mut self,
        now: Instant,
        mut assignment: Assignment,
        settings: &Settings,
        cx: &Cx<A>,
    ) {
        let (node, queue, attempt) = (cx.node(), settings.source.name(), assignment.attempt);
        let threads = self.threads.get_or_insert_with(|| Threads::new(node.platform().clone()));
        let shared = Shared::new(std::mem::take(&mut assignment.function), Arc::clone(threads));
        let (function, _) = shared.names();
        let Some(handler) = settings.handlers.get(function) else {
            return self.refuse(attempt);
        };
        // Even a job without a trace must leave that of the worker, which never ends.
        let trace = CapturedTrace::of(shared.trace);
        let trace_id = shared.trace.map(|it| display(format!("{:032x}", it.trace_id())));
        let span = trace.in_scope(|| {
            tracing::info_span!("job", node = %node.name(), queue, function, id = %attempt.job, attempt = attempt.number, trace_id)
        });
        let job = Job::new(queue, &assignment, Arc::clone(&shared));
        let (keep_running, stopped) = oneshot::channel();
        let running = Running {
            keep_running: Some(keep_running),
            shared: Arc::clone(&shared),
            span: span.clone(),
            began_at: now,
        };
        let Assignment { args, timeout_ms, .. } = assignment;
        let work = handler(node.clone(), job, args);
        let hold = hold_drain(node);
        let until_stopped = async move {
            let _hold = hold;
            tokio::select! {
                biased;
                _ = stopped => Outcome::Interrupted,
                outcome = timeout(Duration::from_millis(timeout_ms), work) => {
                    outcome.unwrap_or(Outcome::Failed(Failure::Timeout))
                }
            }
        };
        let task =
            cx.task(trace.run(async move { shared.drive(until_stopped).await }.instrument(span)));
        self.running.insert(attempt, running);
        self.by_task.insert(task, attempt);
    }

    /// Gives an attempt back without starting it.
    pub(super) fn refuse(&mut self, attempt: AttemptId) {
        self.refuse_with(attempt, Outcome::NotStarted);
    }

    pub(super) fn refuse_with(&mut self, attempt: AttemptId, outcome: Outcome) {
        self.outcomes.push_back((attempt, outcome));
    }

    /// Whether an attempt is running, or waits for a slot. One that was stopped does not count, since it may block for ever.
    pub(super) fn is_active(&self, attempt: AttemptId) -> bool {
        self.running.get(&attempt).is_some_and(|it| it.keep_running.is_some())
            || self.prefetched.iter().any(|it| it.assignment.attempt == attempt)
    }

    pub(super) fn refuse_prefetched(&mut self) {
        while let Some(prefetched) = self.prefetched.pop_front() {
            self.refuse(prefetched.assignment.attempt);
        }
    }

    pub(super) fn stop(&mut self, attempt: AttemptId) {
        if let Some(running) = self.running.get_mut(&attempt) {
            if !running.shared.state.lock().outlasts_cancellation {
                running.keep_running = None;
            }
        } else if let Some(index) =
            self.prefetched.iter().position(|it| it.assignment.attempt == attempt)
        {
            self.prefetched.remove(index);
            self.refuse(attempt);
        }
    }

    pub(super) fn stop_all(&mut self) {
        for running in self.running.values_mut() {
            running.keep_running = None;
        }
    }

    pub(super) fn on_ended(
        &mut self,
        now: Instant,
        TaskDone { task, result }: TaskDone<Outcome>,
        settings: &Settings,
        node: &Node,
    ) {
        let Some(attempt) = self.by_task.remove(&task) else { return };
        self.without_slot.remove(&attempt);
        let Some(Running { shared, span, began_at, .. }) = self.running.remove(&attempt) else {
            return;
        };
        self.last_run = Some(LastRun { duration: now - began_at, ended_at: now });
        let wish = shared.state.lock().wish.take();
        let result = result.map(|outcome| wish.map_or(outcome, Wish::into_outcome));
        let outcome = result.unwrap_or_else(|panic| {
            Outcome::Failed(Failure::Panic(truncated(&panic.message().unwrap_or_default())))
        });
        // The caller of a pool gets the failure itself.
        if let Source::Queue(queue) = &settings.source
            && let Some(error) = problems::error_of(&outcome)
        {
            let _entered = span.enter();
            problems::report_failure(node, queue, shared.names().0, attempt.job, &error);
        }
        self.outcomes.push_back((attempt, outcome));
    }

    pub(super) fn ids(&self) -> Vec<AttemptId> {
        let ended = self.outcomes.iter().map(|(attempt, _)| *attempt);
        let prefetched = self.prefetched.iter().map(|it| it.assignment.attempt);
        self.running.keys().copied().chain(prefetched).chain(ended).collect()
    }

    pub(super) fn running_len(&self) -> usize {
        self.running.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.prefetched.is_empty() && self.running.is_empty() && self.outcomes.is_empty()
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
        let take = |(id, running): (&AttemptId, &Running)| {
            Some((*id, running.shared.state.lock().progress.take()?))
        };
        self.running.iter().filter_map(take).collect()
    }
}
