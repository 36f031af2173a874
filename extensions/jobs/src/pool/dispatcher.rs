//! The dispatcher of a pool, which holds each call until a worker has answered it.
//!
//! Invariant: a call goes to a second worker only if the first one is known not to have begun it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starlings_runtime::{AnyPid, CallError, Cx, Down, Reply, TaskDone, Timeout, actor};

use crate::attached::{Leaving, Tick, Workers, leaving};
use crate::endpoint::Source;
use crate::error::JobError;
use crate::proto::id::JobId;
use crate::proto::lifecycle::Priority;
use crate::proto::picking::{Lane, Pick, Ready, pick};
use crate::proto::roster::Ended;
use crate::proto::wire::{
    Assignment, AttemptId, Failure, Orders, Outcome, Payload, Request, Response, WorkerId,
};

/// The most calls that a pool holds, waiting or running, and the most bytes of their arguments.
const CALLS_MAX: usize = 65_536;
const CALLS_BYTES_MAX: usize = 64 << 20;

type Answer = Result<Payload, Failure>;

#[derive(Debug)]
pub(crate) struct PoolDispatcher {
    workers: Workers,
    /// Distinguishes the ids of this dispatcher from those of its predecessors.
    salt: u64,
    call_count: u64,
    calls: BTreeMap<JobId, Call>,
    bytes: usize,
    /// The calls that no worker has, by their functions.
    waiting: BTreeMap<String, BTreeSet<JobId>>,
}

#[derive(Debug)]
struct Call {
    /// The latest attempt, or the template for the first one.
    assignment: Assignment,
    reply: Reply<Answer>,
    _expiry: Timeout,
}

#[derive(Debug)]
struct Expired(JobId);

#[actor(name = "starlings.pool", spawnable = false, capacity = 65_536, crate = starlings_runtime)]
impl PoolDispatcher {
    fn init(name: String, cx: &mut Cx<Self>) -> Result<Self, JobError> {
        JobError::check_name(&name)?;
        crate::reports::add_for_pools(cx.node());
        cx.task(leaving(cx.node().clone()));
        Ok(Self {
            workers: Workers::new(Source::Pool(name), cx),
            salt: cx.node().platform().random(),
            call_count: 0,
            calls: BTreeMap::new(),
            bytes: 0,
            waiting: BTreeMap::new(),
        })
    }

    #[call]
    fn run(
        &mut self,
        function: String,
        args: Payload,
        timeout_ms: u64,
        reply: Reply<Answer>,
        cx: &mut Cx<Self>,
    ) {
        // The caller's `Ref` tries again until a standby has taken over.
        if cx.node().is_leaving() {
            return reply.fail(CallError::NoProc);
        }
        if self.calls.len() == CALLS_MAX || self.bytes + args.bytes.len() > CALLS_BYTES_MAX {
            return reply.send(Err(Failure::Overloaded));
        }
        self.call_count += 1;
        self.bytes += args.bytes.len();
        let job = JobId::new(self.salt, self.call_count);
        self.waiting.entry(function.clone()).or_default().insert(job);
        let attempt = AttemptId { job, number: 0 };
        let assignment = Assignment { attempt, function, args, failures: 0, timeout_ms };
        let _expiry = cx.timeout(Duration::from_millis(timeout_ms), Expired(job));
        self.calls.insert(job, Call { assignment, reply, _expiry });
        self.advance();
    }

    #[call]
    fn exchange(
        &mut self,
        link: AnyPid,
        request: Request,
        reply: Reply<Response>,
        cx: &mut Cx<Self>,
    ) {
        if self.workers.on_request(link, request, reply, cx) {
            self.advance();
        }
    }

    #[cast]
    fn worker_lost(&mut self, worker: WorkerId, session: u64, has_exited: bool) {
        self.workers.on_lost(&worker, session, has_exited);
        self.advance();
    }

    #[info]
    fn expired(&mut self, expired: Expired) {
        let job = expired.0;
        let Some(Call { assignment, .. }) = self.calls.get(&job) else { return };
        let Assignment { attempt, function, .. } = assignment.clone();
        let failure = if !self.stop_waiting(&function, job) {
            self.workers.roster.cancel(attempt);
            Failure::Timeout
        } else if self.workers.roster.knows_function(&function) {
            Failure::NoWorker("all workers of the pool were busy until the timeout".to_owned())
        } else {
            Failure::NoWorker(format!("no worker of the pool has the function \"{function}\""))
        };
        self.answer(job, Err(failure));
        self.advance();
    }

    #[info]
    fn down(&mut self, down: Down) {
        self.workers.on_down(&down);
        self.advance();
    }

    #[info]
    fn ticked(&mut self, _tick: Tick, cx: &mut Cx<Self>) {
        self.on_tick(cx);
    }

    #[info]
    fn node_leaves(&mut self, _done: TaskDone<Leaving>, cx: &mut Cx<Self>) {
        self.on_tick(cx);
    }
}

impl PoolDispatcher {
    fn on_tick(&mut self, cx: &Cx<Self>) {
        self.workers.on_tick(Some(self.waiting.values().map(BTreeSet::len).sum()), cx);
        // The waiting calls go to the standby, since this node's drain may end before their turn.
        if cx.node().is_leaving() {
            for job in std::mem::take(&mut self.waiting).into_values().flatten() {
                if let Some(call) = self.remove(job) {
                    call.reply.fail(CallError::NoProc);
                }
            }
        }
        self.advance();
    }

    fn advance(&mut self) {
        for ended in self.workers.roster.take_ended(usize::MAX) {
            self.record(ended);
        }
        for reply in self.workers.take_confirmable() {
            reply.send(Ok(Orders::default()));
        }
        while let picks @ [_, ..] = &self.pick()[..] {
            for pick in picks {
                self.assign(pick);
            }
        }
        self.workers.deliver();
    }

    fn record(&mut self, Ended { attempt: AttemptId { job, .. }, outcome }: Ended) {
        match outcome {
            Outcome::Succeeded(output) => self.answer(job, Ok(output)),
            Outcome::Failed(failure) => self.answer(job, Err(failure)),
            Outcome::Interrupted | Outcome::Postponed => {
                self.answer(job, Err(Failure::WorkerLost("its worker has shut down".to_owned())));
            }
            Outcome::NotStarted => {
                if let Some(Call { assignment, .. }) = self.calls.get(&job) {
                    self.waiting.entry(assignment.function.clone()).or_default().insert(job);
                }
            }
        }
    }

    fn pick(&self) -> Vec<Pick> {
        if self.waiting.is_empty() {
            return Vec::new();
        }
        pick(self.workers.roster.offers(), usize::MAX, |function| {
            let ready =
                |job: &JobId| Ready { priority: Reverse(Priority::Normal), due: 0, job: *job };
            let jobs = self.waiting.get(function).into_iter().flatten();
            vec![Box::new(jobs.map(ready)) as Lane<'_>]
        })
    }

    fn assign(&mut self, Pick { job, worker }: &Pick) {
        let Some(call) = self.calls.get_mut(job) else { return };
        call.assignment.attempt.number += 1;
        let assignment = call.assignment.clone();
        let is_given_up = call.reply.is_given_up();
        self.stop_waiting(&assignment.function, *job);
        if is_given_up {
            self.remove(*job);
        } else {
            self.workers.roster.assign(self.workers.now(), worker, assignment);
        }
    }

    /// Returns `false` if the call was not waiting.
    fn stop_waiting(&mut self, function: &str, job: JobId) -> bool {
        let Some(jobs) = self.waiting.get_mut(function) else { return false };
        let was_waiting = jobs.remove(&job);
        if jobs.is_empty() {
            self.waiting.remove(function);
        }
        was_waiting
    }

    fn answer(&mut self, job: JobId, answer: Answer) {
        if let Some(call) = self.remove(job) {
            call.reply.send(answer);
        }
    }

    fn remove(&mut self, job: JobId) -> Option<Call> {
        let call = self.calls.remove(&job)?;
        self.bytes -= call.assignment.args.bytes.len();
        Some(call)
    }
}
