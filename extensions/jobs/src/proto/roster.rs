//! The workers of one dispatcher, and the attempts that they run. Queues and pools share it.
//!
//! Invariants:
//! - Each attempt that is assigned or inherited ends exactly once.
//! - An attempt ends only when its worker reports it, is known not to have it, has exited, or has been disconnected for
//!   [`LEASE`], or when its timeout has been exceeded by as much. The dispatcher of the reminders ends leases early.
//! - An attempt that a worker has, but the roster has not, is stopped only after the store has refused to resume it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};

use super::id::JobId;
use super::picking::Offer;
use super::postponement::Cause;
use super::wire::{
    Assignment, Attach, AttemptId, Failure, NAMES_SEPARATOR, Orders, Outcome, Payload, READS_NAMES,
    Refusal, Report, WorkerId,
};
use super::wish::Wish;

/// How long a disconnected worker keeps its attempts.
pub(crate) const LEASE: Duration = Duration::from_secs(15);

/// The most workers of the cluster, and the most that come through gateways.
pub(crate) const WORKERS_MAX: usize = 4096;

/// The most functions and slots that one worker may have.
pub(crate) const FUNCTIONS_MAX: usize = 256;
pub(crate) const SLOTS_MAX: usize = 16_384;

/// A message between a worker and its dispatcher is complete once its arguments or outputs have this many bytes.
pub(crate) const MESSAGE_BYTES: usize = 4 << 20;

#[derive(Debug, Default)]
pub(crate) struct Roster {
    /// Set for a pool. Another dispatcher may have acknowledged an outcome, so a worker that lacks an attempt may have run it.
    is_unfenced: bool,
    workers: OrdMap<WorkerId, Worker>,
    attempts: OrdMap<AttemptId, Attempt>,
    /// The attempts whose outcomes the dispatcher has yet to record, the oldest first.
    ended: VecDeque<Ended>,
    ended_count: u64,
    /// The attempts that the store is to be asked about.
    returned: VecDeque<Returned>,
    /// The attempts that exclude each other, by a coalescing key or, for suspects, by their node. Those that have ended do not
    /// count, and are removed lazily.
    exclusive: OrdMap<String, Vec<AttemptId>>,
    /// The workers that may have orders to fetch.
    with_orders: OrdSet<WorkerId>,
    totals: Totals,
}

#[derive(Debug, Default)]
struct Worker {
    session: u64,
    /// Set while the worker is disconnected.
    lease_ends_at: Option<Duration>,
    polled_at: Duration,
    functions: Arc<OrdSet<String>>,
    slots: usize,
    /// How many jobs it takes beyond its slots.
    prefetch: usize,
    /// Whether its node or its gateway shuts down.
    is_leaving: bool,
    /// The attempts that occupy its slots, including stale ones that are being killed.
    held: OrdSet<AttemptId>,
    reads_names: bool,
    /// What it has not fetched yet.
    orders: Orders,
}

#[derive(Debug)]
struct Attempt {
    worker: WorkerId,
    overdue_at: Duration,
    is_cancelled: bool,
    /// Whether it was lost for a while, during which it could not finish its job.
    is_resumed: bool,
    progress: Option<f32>,
}

/// An attempt that a worker still has, or has completed, although this dispatcher or an earlier one has ended it.
#[derive(Debug)]
pub(crate) struct Returned {
    pub(crate) attempt: AttemptId,
    pub(crate) worker: WorkerId,
    pub(crate) has_succeeded: bool,
}

/// An attempt that has ended, with its outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ended {
    /// The attempt.
    pub attempt: AttemptId,
    pub(crate) outcome: Outcome,
}

impl Ended {
    /// Whether the attempt has succeeded. Its job is then deleted whatever its status is, unless it is a cron job.
    #[must_use]
    pub const fn has_succeeded(&self) -> bool {
        matches!(self.outcome, Outcome::Succeeded(_))
    }
}

/// Counts since the dispatcher started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub(crate) succeeded: u64,
    pub(crate) failed: u64,
    pub(crate) workers_lost: u64,
    /// Outcomes and progress that were stale or invalid.
    pub(crate) ignored: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WorkerSummary {
    pub(crate) id: WorkerId,
    pub(crate) is_connected: bool,
    pub(crate) slots: usize,
    pub(crate) running: usize,
    pub(crate) functions: Arc<OrdSet<String>>,
}

/// Requests of workers.
impl Roster {
    pub(crate) fn unfenced() -> Self {
        Self { is_unfenced: true, ..Self::default() }
    }

    /// Begins a session, and settles the differences between what the worker has and what it should have.
    pub(crate) fn attach(
        &mut self,
        id: &WorkerId,
        session: u64,
        attach: Attach,
    ) -> Result<(), Refusal> {
        let Attach { functions, slots, attempts } = attach;
        self.remove_earlier_incarnations(id);
        let is_full =
            || self.workers.keys().filter(|it| it.is_remote == id.is_remote).count() >= WORKERS_MAX;
        match self.workers.get(id) {
            Some(known) if known.session >= session => return Err(Refusal::Detached),
            None if self.workers.len() >= WORKERS_MAX && is_full() => {
                return Err(Refusal::Denied(format!(
                    "the queue or pool has reached its limit of {WORKERS_MAX} workers: use fewer workers with more slots"
                )));
            }
            Some(_) | None => {}
        }
        let held: OrdSet<_> = attempts.into_iter().collect();
        let mut kill = Vec::new();
        self.returned.retain(|it| it.worker != *id || it.has_succeeded);
        for &attempt in &held {
            match self.attempts.get(&attempt) {
                Some(known) if known.worker == *id && !known.is_cancelled => {}
                None if !self.is_unfenced => self.note_returned(id, attempt, false),
                Some(_) | None => kill.push(attempt),
            }
        }
        self.withdraw_offer(id);
        let earlier = self.workers.remove(id).unwrap_or_default();
        for missing in earlier.held.difference(&held) {
            let lost =
                || Failure::WorkerLost(format!("the worker on {} was disconnected", id.node));
            self.end(
                id,
                *missing,
                if self.is_unfenced { Outcome::Failed(lost()) } else { Outcome::NotStarted },
            );
        }
        let worker = Worker {
            session,
            lease_ends_at: None,
            polled_at: Duration::ZERO,
            reads_names: functions.iter().any(|it| it == READS_NAMES),
            functions: Arc::new(functions.into_iter().filter(|it| it != READS_NAMES).collect()),
            slots: slots as usize,
            prefetch: 0,
            is_leaving: false,
            held,
            orders: Orders { start: Vec::new(), kill },
        };
        self.workers.insert(id.clone(), worker);
        self.with_orders.insert(id.clone());
        Ok(())
    }

    fn remove_earlier_incarnations(&mut self, id: &WorkerId) {
        let first = WorkerId { incarnation: 0, serial: 0, is_remote: false, ..id.clone() };
        let earlier = self.workers.range(first..).map(|(other, _)| other);
        let earlier = earlier
            .take_while(|other| other.node == id.node && other.incarnation < id.incarnation)
            .filter(|other| other.is_remote == id.is_remote);
        for other in earlier.cloned().collect::<Vec<_>>() {
            self.remove(&other, "has restarted");
        }
    }

    pub(crate) fn is_attached(&self, id: &WorkerId, session: u64) -> bool {
        self.workers.get(id).is_some_and(|it| it.session == session && it.lease_ends_at.is_none())
    }

    pub(crate) fn note_poll(&mut self, now: Duration, id: &WorkerId) {
        if let Some(worker) = self.workers.get_mut(id) {
            worker.polled_at = now;
        }
    }

    pub(crate) fn report(&mut self, id: &WorkerId, report: Report) {
        for (attempt, progress) in report.progress {
            match self.attempts.get_mut(&attempt).filter(|it| it.worker == *id) {
                Some(own) if progress.is_finite() => own.progress = Some(progress.clamp(0.0, 1.0)),
                Some(_) | None => self.totals.ignored += 1,
            }
        }
        for (attempt, mut outcome) in report.outcomes {
            if self.attempts.get(&attempt).is_some_and(|it| it.is_resumed)
                && Wish::of(&outcome).is_none()
                && let Outcome::Failed(failure @ (Failure::Error(_) | Failure::Panic(_))) =
                    &mut outcome
            {
                let why = format!("the worker on {} returned late: {}", id.node, failure.text());
                *failure = Failure::WorkerLost(why);
            }
            let was_held = self.release(id, attempt);
            let is_late = was_held && !self.is_unfenced && !self.attempts.contains_key(&attempt);
            if is_late && matches!(outcome, Outcome::Succeeded(_)) {
                self.note_returned(id, attempt, true);
            } else {
                self.totals.ignored += u64::from(!self.end(id, attempt, outcome));
            }
        }
        let Some(worker) = self.workers.get_mut(id) else { return };
        worker.prefetch = report.prefetch as usize;
        match report.slots {
            Some(0) => self.withdraw_offer(id),
            Some(slots) => worker.slots = slots as usize,
            None => {}
        }
    }

    /// Frees the slot of an attempt. Returns `false` if it had none.
    fn release(&mut self, id: &WorkerId, attempt: AttemptId) -> bool {
        self.workers.get_mut(id).is_some_and(|worker| worker.held.remove(&attempt))
    }

    fn note_returned(&mut self, id: &WorkerId, attempt: AttemptId, has_succeeded: bool) {
        self.returned.push_back(Returned { attempt, worker: id.clone(), has_succeeded });
    }

    /// Takes the orders for a worker, if there are any.
    pub(crate) fn take_orders(&mut self, id: &WorkerId) -> Option<Orders> {
        let Orders { start, kill } = &mut self.workers.get_mut(id)?.orders;
        let mut bytes = 0;
        let fits = |it: &&Assignment| {
            let before = bytes;
            bytes += it.args.bytes.len();
            before < MESSAGE_BYTES
        };
        let count = start.iter().take_while(fits).count();
        let suspects = self.exclusive.get(&id.node).into_iter().flatten();
        let suspects = suspects.filter(|id| start.iter().take(count).any(|it| it.attempt == **id));
        kill.extend(suspects.map(|it| it.suspect_mark()));
        let orders = Orders { start: start.drain(..count).collect(), kill: std::mem::take(kill) };
        (count > 0 || !orders.kill.is_empty()).then_some(orders)
    }

    /// Takes the workers that have got orders since the last call.
    pub(crate) fn take_with_orders(&mut self) -> OrdSet<WorkerId> {
        std::mem::take(&mut self.with_orders)
    }
}

/// The loss of workers.
impl Roster {
    /// Starts the lease of a worker whose connection is lost.
    pub(crate) fn disconnect(&mut self, now: Duration, id: &WorkerId) {
        self.withdraw_offer(id);
        let Some(worker) = self.workers.get_mut(id) else { return };
        worker.lease_ends_at.get_or_insert(now + LEASE);
        if worker.held.is_empty() {
            self.workers.remove(id);
        }
    }

    /// Removes a worker that runs nothing any more. Its attempts are lost.
    pub(crate) fn remove(&mut self, id: &WorkerId, what_happened: &str) {
        self.withdraw_offer(id);
        let Some(worker) = self.workers.remove(id) else { return };
        self.totals.workers_lost += u64::from(!worker.held.is_empty());
        for attempt in worker.held {
            let why = format!("the worker on {} {what_happened}", id.node);
            self.end(id, attempt, Outcome::Failed(Failure::WorkerLost(why)));
        }
    }

    /// Gives a worker no more jobs, and takes back those that it has not fetched.
    fn withdraw_offer(&mut self, id: &WorkerId) {
        let Some(worker) = self.workers.get_mut(id) else { return };
        worker.slots = 0;
        let unfetched = std::mem::take(&mut worker.orders.start);
        for Assignment { attempt, .. } in &unfetched {
            worker.held.remove(attempt);
        }
        for Assignment { attempt, .. } in unfetched {
            self.end(id, attempt, Outcome::NotStarted);
        }
    }

    /// Ends the leases of the disconnected workers that `is_gone` selects, before they have run out.
    pub(crate) fn end_leases(&mut self, is_gone: impl Fn(&WorkerId) -> bool) {
        let gone = self.workers.iter().filter(|(id, it)| it.lease_ends_at.is_some() && is_gone(id));
        for id in gone.map(|it| it.0.clone()).collect::<Vec<_>>() {
            self.remove(&id, "was disconnected");
        }
    }

    /// Ends the leases that have run out, and the attempts that their workers should have stopped long ago.
    pub(crate) fn on_elapsed(&mut self, now: Duration) {
        let is_over = |(_, it): &(&WorkerId, &Worker)| it.lease_ends_at.is_some_and(|at| at <= now);
        let lost: Vec<_> = self.workers.iter().filter(is_over).map(|it| it.0.clone()).collect();
        for id in lost {
            self.remove(&id, "was disconnected for longer than its lease");
        }
        let overdue = self.attempts.iter().filter(|(_, it)| it.overdue_at <= now);
        let overdue: Vec<_> =
            overdue.map(|(id, it)| (*id, it.worker.clone(), it.overdue_at)).collect();
        for (attempt, worker, overdue_at) in overdue {
            self.cancel(attempt);
            // If the worker has not polled since the timeout, another job may be what blocks it.
            let has_polled =
                self.workers.get(&worker).is_some_and(|it| it.polled_at + LEASE > overdue_at);
            let why = format!("the worker on {} is blocked beyond the timeout", worker.node);
            let failure = if self.is_unfenced || has_polled {
                Failure::Timeout
            } else {
                Failure::WorkerLost(why)
            };
            self.end(&worker, attempt, Outcome::Failed(failure));
        }
        self.exclusive.retain(|_, holders| holders.iter().any(|it| self.attempts.contains_key(it)));
    }
}

/// Decisions of the dispatcher.
impl Roster {
    pub(crate) fn note_leaving(&mut self, id: &WorkerId) {
        if let Some(worker) = self.workers.get_mut(id) {
            worker.is_leaving = true;
        }
    }

    /// A worker that is leaving is offered only if it has a function that no other worker has.
    pub(crate) fn offers(&self) -> Vec<Offer> {
        let staying =
            || self.workers.values().filter(|it| it.lease_ends_at.is_none() && !it.is_leaving);
        let is_unique =
            |function: &String| staying().all(|other| !other.functions.contains(function));
        let is_wanted = |(_, it): &(_, &Worker)| {
            it.slots > 0 && (!it.is_leaving || it.functions.iter().any(is_unique))
        };
        let offers = |(id, worker): (&WorkerId, &Worker)| {
            let Worker { slots, prefetch, ref held, ref functions, .. } = *worker;
            let offer = |free, is_prefetch| {
                (free > 0).then(|| Offer {
                    worker: id.clone(),
                    functions: Arc::clone(functions),
                    free,
                    is_prefetch,
                })
            };
            let waiting = held.len().saturating_sub(slots);
            [
                offer(slots.saturating_sub(held.len()), false),
                offer(prefetch.saturating_sub(waiting), true),
            ]
        };
        self.workers.iter().filter(is_wanted).flat_map(offers).flatten().collect()
    }

    /// Gives an attempt to a worker. If the worker takes no more jobs, the attempt ends at once.
    pub(crate) fn assign(&mut self, now: Duration, id: &WorkerId, mut assignment: Assignment) {
        let attempt = assignment.attempt;
        self.add_attempt(now, id, attempt, assignment.timeout_ms);
        let Some(worker) = self.workers.get_mut(id).filter(|worker| worker.slots > 0) else {
            self.end(id, attempt, Outcome::NotStarted);
            return;
        };
        worker.held.insert(attempt);
        if !worker.reads_names
            && let Some(end) = assignment.function.find(NAMES_SEPARATOR)
        {
            assignment.function.truncate(end);
        }
        worker.orders.start.push(assignment);
        self.with_orders.insert(id.clone());
    }

    /// Gives an attempt exclusive use of a key, or returns its postponement if another attempt has that key.
    pub(crate) fn take_exclusive(
        &mut self,
        key: &str,
        attempt: AttemptId,
        cause: Cause,
    ) -> Option<Outcome> {
        let holders = self.exclusive.entry(key.to_owned()).or_default();
        holders.retain(|it| self.attempts.contains_key(it));
        holders.push(attempt);
        (holders.len() > 1).then(|| cause.outcome())
    }

    /// Ends an attempt that no worker gets.
    pub(crate) fn refuse(&mut self, attempt: AttemptId, outcome: Outcome) {
        self.ended.push_back(Ended { attempt, outcome });
        self.ended_count += 1;
    }

    /// Takes over an attempt that an earlier dispatcher has assigned. The worker has a whole lease to attach.
    pub(crate) fn inherit(
        &mut self,
        now: Duration,
        id: &WorkerId,
        attempt: AttemptId,
        timeout_ms: u64,
    ) {
        self.add_attempt(now, id, attempt, timeout_ms);
        let disconnected = || Worker { lease_ends_at: Some(now + LEASE), ..Worker::default() };
        self.workers.entry(id.clone()).or_insert_with(disconnected).held.insert(attempt);
    }

    fn add_attempt(&mut self, now: Duration, id: &WorkerId, attempt: AttemptId, timeout_ms: u64) {
        let overdue_at = (now + LEASE).saturating_add(Duration::from_millis(timeout_ms));
        let worker = id.clone();
        self.attempts.insert(
            attempt,
            Attempt { worker, overdue_at, is_cancelled: false, is_resumed: false, progress: None },
        );
    }

    /// Takes returned attempts, but only once the outcomes by which they may have been lost are taken.
    pub(crate) fn take_returned(&mut self, count_max: usize) -> Vec<Returned> {
        let count = if self.ended.is_empty() { count_max.min(self.returned.len()) } else { 0 };
        self.returned.drain(..count).collect()
    }

    /// Completes a returned attempt, which must have been inherited if the store has resumed it. Otherwise it is stale.
    pub(crate) fn settle(&mut self, Returned { attempt, worker: id, has_succeeded }: Returned) {
        if has_succeeded {
            self.release(&id, attempt);
            let outcome = Outcome::Succeeded(Payload::default());
            self.totals.ignored += u64::from(!self.end(&id, attempt, outcome));
        } else if let Some(resumed) = self.attempts.get_mut(&attempt) {
            resumed.is_resumed = true;
        } else if let Some(worker) = self.workers.get_mut(&id) {
            worker.orders.kill.push(attempt);
            self.with_orders.insert(id);
        }
    }

    pub(crate) fn cancel_job(&mut self, job: JobId) {
        for attempt in self.attempts_of(job).map(|(id, _)| *id).collect::<Vec<_>>() {
            self.cancel(attempt);
        }
    }

    /// Has the worker stop an attempt.
    pub(crate) fn cancel(&mut self, attempt: AttemptId) {
        let Some(own) = self.attempts.get_mut(&attempt).filter(|it| !it.is_cancelled) else {
            return;
        };
        own.is_cancelled = true;
        let id = own.worker.clone();
        let Some(worker) = self.workers.get_mut(&id) else { return };
        if worker.orders.start.extract_if(.., |it| it.attempt == attempt).count() > 0 {
            worker.held.remove(&attempt);
            self.end(&id, attempt, Outcome::NotStarted);
        } else {
            worker.orders.kill.push(attempt);
            self.with_orders.insert(id);
        }
    }

    /// Returns `false` if the attempt has already ended, or belongs to another worker.
    fn end(&mut self, id: &WorkerId, attempt: AttemptId, outcome: Outcome) -> bool {
        let is_own = self.attempts.get(&attempt).is_some_and(|it| it.worker == *id);
        if is_own {
            self.attempts.remove(&attempt);
            self.totals.succeeded += u64::from(matches!(outcome, Outcome::Succeeded(_)));
            self.totals.failed += u64::from(matches!(outcome, Outcome::Failed(_)));
            self.ended.push_back(Ended { attempt, outcome });
            self.ended_count += 1;
        }
        is_own
    }

    pub(crate) fn take_ended(&mut self, count_max: usize) -> Vec<Ended> {
        self.ended.drain(..count_max.min(self.ended.len())).collect()
    }
}

/// Questions.
impl Roster {
    /// How many attempts have ended so far.
    pub(crate) const fn ended_count(&self) -> u64 {
        self.ended_count
    }

    /// How many of them have been taken.
    pub(crate) fn taken_count(&self) -> u64 {
        self.ended_count - self.ended.len() as u64
    }

    /// The number of attempts that are running, or whose outcomes have not been taken.
    pub(crate) fn unrecorded_len(&self) -> usize {
        self.attempts.len() + self.ended.len()
    }

    pub(crate) fn has_returned(&self) -> bool {
        !self.returned.is_empty()
    }

    /// Whether a connected worker has attempts, and takes no more jobs because it shuts down.
    pub(crate) fn has_draining_worker(&self) -> bool {
        self.workers
            .values()
            .any(|it| it.lease_ends_at.is_none() && it.slots == 0 && !it.held.is_empty())
    }

    pub(crate) fn idle_workers(&self) -> Vec<WorkerId> {
        self.workers.iter().filter(|(_, it)| it.held.is_empty()).map(|(id, _)| id.clone()).collect()
    }

    pub(crate) fn knows(&self, id: &WorkerId) -> bool {
        self.workers.contains_key(id)
    }

    pub(crate) fn has_slots(&self, id: &WorkerId) -> bool {
        self.workers.get(id).is_some_and(|worker| worker.slots > 0)
    }

    pub(crate) fn progress(&self, job: JobId) -> Option<f32> {
        self.attempts_of(job).find_map(|(_, it)| it.progress)
    }

    fn attempts_of(&self, job: JobId) -> impl Iterator<Item = (&AttemptId, &Attempt)> {
        let first = AttemptId { job, number: 0, token: 0 };
        self.attempts.range(first..).take_while(move |(id, _)| id.job == job)
    }

    pub(crate) fn knows_function(&self, function: &str) -> bool {
        self.workers.values().any(|worker| worker.functions.contains(function))
    }

    pub(crate) const fn totals(&self) -> Totals {
        self.totals
    }

    pub(crate) fn summaries(&self) -> Vec<WorkerSummary> {
        let summary = |(id, worker): (&WorkerId, &Worker)| WorkerSummary {
            id: id.clone(),
            is_connected: worker.lease_ends_at.is_none(),
            slots: worker.slots,
            running: worker.held.len(),
            functions: Arc::clone(&worker.functions),
        };
        self.workers.iter().map(summary).collect()
    }
}

#[cfg(test)]
mod tests;
