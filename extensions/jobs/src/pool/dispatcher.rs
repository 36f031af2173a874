//! The dispatcher of a pool, which holds each call until a worker has answered it. It takes calls only while the pool's singleton
//! runs on its node, and outlives that singleton to finish the calls that are running.
//!
//! Invariant: a call goes to a second worker only if the first one is known not to have begun it.
//!
//! After a handover, the dispatcher answers the poll of a busy worker with `Moved`. It is not fenced, so a call counts
//! as lost if a worker has fetched it and does not hold it any more.

use std::cmp::Reverse;
use std::time::Duration;

use starlings_registry::Registry as _;
use starlings_runtime::internal::jobs::CxForJobs;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{
    AnyPid, CallError, Cx, Down, ExitReason, Reply, Result, Timeout, TraceContext, actor,
};

use crate::attached::{Stop, Tick, Workers, intercept_stop};
use crate::draining::{DrainHold, hold_drain};
use crate::endpoint::Source;
use crate::error::JobError;
use crate::job::trace;
use crate::proto::id::JobId;
use crate::proto::lifecycle::Priority;
use crate::proto::picking::{Lane, Pick, Ready, pick};
use crate::proto::roster::Ended;
use crate::proto::wire::{
    Assignment, Attach, AttemptId, Body, Failure, NAMES_SEPARATOR, Orders, Outcome, Payload,
    Refusal, Request, Response, WorkerId,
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
    calls: OrdMap<JobId, Call>,
    bytes: usize,
    /// The calls that no worker has, by their functions.
    waiting: OrdMap<String, OrdSet<JobId>>,
    group: String,
    /// The singleton, while it runs on this node.
    elected: Option<AnyPid>,
    stop_reason: Option<ExitReason>,
}

#[derive(Debug)]
struct Call {
    /// The latest attempt, or the template for the first one.
    assignment: Assignment,
    trace: Option<TraceContext>,
    reply: Reply<Answer>,
    _expiry: Timeout,
    /// Set while a worker has the call.
    hold: Option<DrainHold>,
}

#[derive(Debug)]
struct Expired(JobId);

#[derive(Debug)]
struct Elected(AnyPid);

/// The singleton of a pool. It does nothing but activate the dispatcher of its node, so it can move at any moment.
#[derive(Debug)]
pub(super) struct Elector;

#[actor(built_in = true, crate = starlings_runtime)]
impl Elector {
    fn init(dispatcher: String, cx: &mut Cx<Self>) -> Result<Self> {
        let dispatcher = cx.node().whereis(&dispatcher).ok_or(ExitReason::NoProc)?;
        cx.serve_until_stopped();
        cx.node().notify(&dispatcher, Elected(cx.pid().into()));
        Ok(Self)
    }
}

#[actor(name = "starlings.pool", spawnable = false, capacity = 65_536, built_in = true, crate = starlings_runtime)]
impl PoolDispatcher {
    fn init(name: String, cx: &mut Cx<Self>) -> Result<Self, JobError> {
        JobError::check_name(&name)?;
        let source = Source::Pool(name);
        crate::reports::add_for_pools(cx.node());
        intercept_stop(cx);
        Ok(Self {
            group: source.registered_name(),
            elected: None,
            workers: Workers::new(source, cx),
            salt: cx.node().platform().random(),
            call_count: 0,
            calls: OrdMap::new(),
            bytes: 0,
            waiting: OrdMap::new(),
            stop_reason: None,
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
        if self.elected.is_none() {
            return reply.fail(CallError::NoProc);
        }
        if self.calls.len() == CALLS_MAX || self.bytes + args.bytes.len() > CALLS_BYTES_MAX {
            return reply.send(Err(Failure::Overloaded));
        }
        self.call_count += 1;
        self.bytes += args.bytes.len();
        let job = JobId::new(self.salt, self.call_count);
        self.waiting.entry(function.clone()).or_default().insert(job);
        // A pool never reuses the id of a call, so its attempts need no tokens.
        let attempt = AttemptId { job, number: 0, token: 0 };
        let assignment = Assignment { attempt, function, args, run: 1, failures: 0, timeout_ms };
        let _expiry = cx.timeout(Duration::from_millis(timeout_ms), Expired(job));
        let trace = TraceContext::current();
        self.calls.insert(job, Call { assignment, trace, reply, _expiry, hold: None });
        self.advance(cx);
    }

    #[call]
    fn exchange(
        &mut self,
        link: AnyPid,
        request: Request,
        reply: Reply<Response>,
        cx: &mut Cx<Self>,
    ) {
        let is_finishing =
            |it: &Attach| it.slots == 0 && self.workers.roster.knows(&request.worker);
        if self.elected.is_none() && matches!(&request.body, Body::Attach(it) if !is_finishing(it))
        {
            return reply.send(Err(Refusal::Detached));
        }
        if self.workers.on_request(link, request, reply, cx) || self.elected.is_none() {
            self.advance(cx);
        }
    }

    #[cast]
    fn worker_lost(&mut self, worker: WorkerId, session: u64, has_exited: bool, cx: &mut Cx<Self>) {
        self.workers.on_lost(&worker, session, has_exited);
        self.advance(cx);
    }

    #[info]
    fn expired(&mut self, expired: Expired, cx: &mut Cx<Self>) {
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
        self.advance(cx);
    }

    #[info]
    fn down(&mut self, down: Down, cx: &mut Cx<Self>) {
        if self.elected.take_if(|it| *it == down.pid).is_some() {
            let _ = cx.node().groups().leave(&self.group, &cx.pid());
        }
        self.workers.on_down(&down);
        self.advance(cx);
    }

    #[info]
    fn ticked(&mut self, _tick: Tick, cx: &mut Cx<Self>) {
        self.workers.on_tick(Some(self.waiting.values().map(OrdSet::len).sum()), cx);
        if self.elected.is_none() && self.calls.is_empty() {
            self.workers.listing.clear();
        }
        self.advance(cx);
    }

    #[info]
    fn elected(&mut self, elected: Elected, cx: &mut Cx<Self>) -> Result<()> {
        cx.monitor(&elected.0);
        if self.elected.replace(elected.0).is_none() {
            cx.node().groups().join(&self.group, &cx.pid()).map_err(ExitReason::error)?;
        }
        Ok(())
    }

    #[info]
    fn asked_to_stop(&mut self, stop: Stop, cx: &mut Cx<Self>) {
        self.stop_reason = Some(stop.0);
        self.advance(cx);
    }

    fn terminate(&mut self, _reason: &ExitReason) {
        self.refuse_waiting_calls();
    }
}

impl PoolDispatcher {
    /// Their callers try again, and reach the next instance.
    fn refuse_waiting_calls(&mut self) {
        for job in std::mem::take(&mut self.waiting).into_values().flatten() {
            if let Some(call) = self.remove(job) {
                call.reply.fail(CallError::NoProc);
            }
        }
    }

    fn advance(&mut self, cx: &Cx<Self>) {
        for ended in self.workers.roster.take_ended(usize::MAX) {
            self.record(ended);
        }
        for reply in self.workers.take_confirmable() {
            reply.send(Ok(Orders::default()));
        }
        if self.elected.is_none() {
            self.refuse_waiting_calls();
            self.workers.release();
        }
        if let Some(reason) = &self.stop_reason
            && (self.calls.is_empty() || cx.node().work_time_left().is_zero())
        {
            cx.stop(reason.clone());
        }
        while let picks @ [_, ..] = &self.pick()[..] {
            for pick in picks {
                self.assign(pick, hold_drain(cx.node()));
            }
        }
        self.workers.deliver();
    }

    fn record(&mut self, Ended { attempt: AttemptId { job, .. }, outcome }: Ended) {
        match outcome {
            Outcome::Succeeded(output) => self.answer(job, Ok(output)),
            Outcome::Failed(failure) => self.answer(job, Err(failure)),
            Outcome::Interrupted | Outcome::Postponed(_) => {
                self.answer(job, Err(Failure::WorkerLost("its worker has shut down".to_owned())));
            }
            Outcome::NotStarted => {
                if let Some(Call { assignment, hold, .. }) = self.calls.get_mut(&job) {
                    *hold = None;
                    self.waiting.entry(assignment.function.clone()).or_default().insert(job);
                }
            }
        }
    }

    fn pick(&self) -> Vec<Pick> {
        if self.waiting.is_empty() {
            return Vec::new();
        }
        pick(&self.workers.roster.offers(), usize::MAX, self.call_count, |function| {
            let ready =
                |job: &JobId| Ready { priority: Reverse(Priority::Normal), due: 0, job: *job };
            let jobs = self.waiting.get(function).into_iter().flatten();
            vec![Box::new(jobs.map(ready)) as Lane<'_>]
        })
    }

    fn assign(&mut self, Pick { job, worker }: &Pick, hold: DrainHold) {
        let Some(call) = self.calls.get_mut(job) else { return };
        call.hold = Some(hold);
        call.assignment.attempt.number += 1;
        let (mut assignment, trace) = (call.assignment.clone(), call.trace);
        let is_given_up = call.reply.is_given_up();
        self.stop_waiting(&assignment.function, *job);
        if is_given_up {
            self.remove(*job);
        } else {
            if trace.is_some() {
                assignment.function.push(NAMES_SEPARATOR);
                assignment.function.push_str(&trace::join("", trace));
            }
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
