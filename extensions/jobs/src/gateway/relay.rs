//! The actor on the outer node. It trusts nothing in a request: it checks the sizes, and replaces the worker's id.

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::{
    AnyPid, CallError, Cx, Down, ExitReason, Node, Origin, Reply, Result, TaskDone, Timeout, actor,
};

use crate::draining::{DrainHold, hold_drain};
use crate::endpoint::{Endpoint, Source};
use crate::error::JobError;
use crate::pool::VALUE_BYTES_MAX;
use crate::proto::roster::{FUNCTIONS_MAX, LEASE, MESSAGE_BYTES, SLOTS_MAX, WORKERS_MAX};
use crate::proto::wire::{Attach, AttemptId, Body, Refusal, Report, Request, Response, WorkerId};
use crate::worker::REPORTED_MAX;

/// The most calls that are under way. A worker has two, and two more of an earlier session.
const CALLS_MAX: usize = 4 * WORKERS_MAX;

/// The most attempts that a worker can have: those that are running, and those whose outcomes are not acknowledged.
const ATTEMPTS_MAX: usize = 4 * SLOTS_MAX;

#[derive(Debug)]
pub(crate) struct Relay {
    inner: Node,
    owner: AnyPid,
    allowed: OrdSet<Source>,
    /// By the worker's pid.
    sessions: OrdMap<AnyPid, Session>,
    calls: usize,
    is_closing: bool,
    /// The sessions that were disconnected with attempts, until their leases end.
    awaited: OrdMap<AnyPid, Session>,
}

#[derive(Debug)]
struct Session {
    worker: WorkerId,
    number: u64,
    endpoint: Endpoint,
    /// The attempts whose outcomes the dispatcher has not acknowledged. The inner node's drain waits for those of a pool.
    attempts: OrdMap<AttemptId, Option<DrainHold>>,
    /// Runs from the moment at which the worker or the dispatcher was lost.
    lease: Option<Timeout>,
}

/// Tells the relay to pass on no more jobs, and to exit when its workers have reported theirs.
#[derive(Debug)]
pub(super) struct Close;

#[derive(Debug)]
struct LeaseEnded(AnyPid);

#[derive(Debug)]
struct Answered {
    worker: AnyPid,
    reported: Vec<AttemptId>,
    /// The number of the session, if its dispatcher has exited.
    orphaned: Option<u64>,
    /// `None` if the dispatcher could not be reached.
    response: Option<Response>,
    reply: Reply<Response>,
}

#[actor(name = "starlings.gateway", spawnable = false, capacity = 65_536, built_in = true, crate = starlings_runtime)]
impl Relay {
    fn init(inner: Node, owner: AnyPid, allowed: OrdSet<Source>) -> Self {
        Self {
            inner,
            owner,
            allowed,
            sessions: OrdMap::new(),
            calls: 0,
            is_closing: false,
            awaited: OrdMap::new(),
        }
    }

    #[call]
    fn relay(
        &mut self,
        from: Origin,
        source: Source,
        mut request: Request,
        reply: Reply<Response>,
        cx: &mut Cx<Self>,
    ) {
        let Some(from) = from.instance().filter(|_| self.calls < CALLS_MAX) else {
            return reply.fail(CallError::Overloaded);
        };
        let pid = cx.node().bind(&AnyPid::unbound(from.clone(), request.worker.serial));
        request.worker = WorkerId {
            // The workers of different gateways may have the same names.
            node: format!("{} via {}", from.node, cx.node().name()),
            incarnation: from.incarnation.0,
            serial: pid.serial(),
            is_remote: true,
        };
        let endpoint = match self.endpoint_for(&pid, &source, &request, cx) {
            Ok(endpoint) => endpoint,
            Err(refusal) => return reply.send(Err(refusal)),
        };
        let mut reported = Vec::new();
        match &mut request.body {
            Body::Attach(attach) if self.is_closing => attach.slots = 0,
            Body::Report(report) => {
                reported.extend(report.outcomes.iter().map(|(id, _)| *id));
                report.slots.take_if(|_| self.is_closing);
            }
            Body::Attach(_) | Body::Poll | Body::Interrupt => {}
        }
        let number = request.session;
        // Sent from the actor, so that the notice of a lost worker cannot overtake it.
        let call = endpoint.exchange(&self.inner, &source, self.owner.clone(), request);
        self.calls += 1;
        cx.task(async move {
            let (response, orphaned) = match call.await {
                Err(CallError::NoProc | CallError::Down(_)) => {
                    (Some(Err(Refusal::Detached)), Some(number))
                }
                outcome => (outcome.ok(), None),
            };
            Answered { worker: pid, reported, orphaned, response, reply }
        });
    }

    #[info]
    fn answered(&mut self, done: TaskDone<Answered>, cx: &mut Cx<Self>) -> Result<()> {
        let Answered { worker, reported, orphaned, response, reply } = done.result?;
        self.calls -= 1;
        if let Some(session) =
            self.sessions.get_mut(&worker).filter(|it| Some(it.number) == orphaned)
        {
            session.forget_pool_calls();
        }
        let Some(mut response) = response else {
            reply.fail(CallError::Timeout);
            return Ok(());
        };
        if let (Some(session), Ok(orders)) = (self.sessions.get_mut(&worker), &response) {
            session.add_attempts(orders.start.iter().map(|it| it.attempt), &self.inner);
            for attempt in &reported {
                session.attempts.remove(attempt);
            }
            // Only a worker that reports nothing can get here. Attaching again resets the list.
            if session.attempts.len() > ATTEMPTS_MAX {
                session.attempts.clear();
                response = Err(Refusal::Detached);
            }
        }
        reply.send(response);
        self.exit_if_closed(cx);
        Ok(())
    }

    #[info]
    fn down(&mut self, down: Down, cx: &mut Cx<Self>) {
        if let Some(mut session) = self.sessions.remove(&down.pid) {
            let has_exited = down.reason != ExitReason::NoConnection;
            session.endpoint.note_lost(session.worker.clone(), session.number, has_exited);
            if !has_exited && !session.attempts.is_empty() && self.awaited.len() < WORKERS_MAX {
                session.lease = Some(cx.timeout(LEASE, LeaseEnded(down.pid.clone())));
                self.awaited.insert(down.pid, session);
            }
        }
        self.exit_if_closed(cx);
    }

    #[info]
    fn lease_ended(&mut self, ended: LeaseEnded, cx: &mut Cx<Self>) {
        self.awaited.remove(&ended.0);
        if let Some(session) = self.sessions.get_mut(&ended.0) {
            session.forget_pool_calls();
        }
        self.exit_if_closed(cx);
    }

    #[info]
    fn asked_to_close(&mut self, _close: Close, cx: &mut Cx<Self>) {
        self.is_closing = true;
        let withdrawal = Body::Report(Report { slots: Some(0), ..Report::default() });
        let send = |Session { worker, number, endpoint, .. }: &Session| {
            let request =
                Request { worker: worker.clone(), session: *number, body: withdrawal.clone() };
            endpoint.send(self.owner.clone(), request)
        };
        let calls = join_all(self.sessions.values().map(send));
        cx.task(calls.map(|_| Close));
    }

    #[info]
    fn dispatchers_informed(&self, _done: TaskDone<Close>, cx: &mut Cx<Self>) {
        self.exit_if_closed(cx);
    }
}

impl Relay {
    fn exit_if_closed(&self, cx: &Cx<Self>) {
        if self.is_closing
            && self.awaited.is_empty()
            && self.sessions.values().all(|session| session.attempts.is_empty())
        {
            cx.stop(ExitReason::Shutdown);
        }
    }

    fn endpoint_for(
        &mut self,
        pid: &AnyPid,
        source: &Source,
        request: &Request,
        cx: &Cx<Self>,
    ) -> Result<Endpoint, Refusal> {
        if !self.allowed.contains(source) {
            let why = format!("the gateway does not list this {}", source.kind());
            return Err(Refusal::Denied(why));
        }
        check_sizes(&request.body).map_err(|error| Refusal::Denied(error.to_string()))?;
        let known = self.sessions.get(pid);
        let Body::Attach(attach) = &request.body else {
            return known.map(|session| session.endpoint.clone()).ok_or(Refusal::Detached);
        };
        // A pool's call is tied to the dispatcher that gave it. A worker that offers slots looks for the current dispatcher.
        let has_calls =
            |it: &&Session| matches!(it.endpoint, Endpoint::Pool(_)) && !it.attempts.is_empty();
        let tied = known.or_else(|| self.awaited.get(pid)).filter(has_calls);
        let former = tied.filter(|_| attach.slots == 0).map(|it| it.endpoint.clone());
        let Some(endpoint) = former.or_else(|| Endpoint::find(&self.inner, source)) else {
            if let Some(session) = self.sessions.get_mut(pid) {
                session.lease.get_or_insert_with(|| cx.timeout(LEASE, LeaseEnded(pid.clone())));
            }
            return Err(Refusal::Detached);
        };
        match known {
            Some(earlier) if earlier.number >= request.session => return Err(Refusal::Detached),
            // If the new request is lost, or goes to another dispatcher, nothing else would end the earlier session.
            Some(earlier) => {
                earlier.endpoint.note_lost(earlier.worker.clone(), earlier.number, false);
            }
            None if self.sessions.len() >= WORKERS_MAX => {
                return Err(Refusal::Denied(format!(
                    "the gateway has reached its limit of {WORKERS_MAX} workers"
                )));
            }
            None => _ = cx.monitor(pid),
        }
        let mut session = Session {
            worker: request.worker.clone(),
            number: request.session,
            endpoint: endpoint.clone(),
            attempts: OrdMap::new(),
            lease: None,
        };
        session.add_attempts(attach.attempts.iter().copied(), &self.inner);
        // A drain that has begun to wait does not wait for new holds.
        let earlier = self.awaited.remove(pid).or_else(|| self.sessions.remove(pid));
        let continued = earlier
            .into_iter()
            .flat_map(|it| it.attempts)
            .filter(|(id, _)| session.attempts.contains_key(id));
        let continued: Vec<_> = continued.collect();
        session.attempts.extend(continued);
        self.sessions.insert(pid.clone(), session);
        let WorkerId { node, incarnation, .. } = &request.worker;
        self.awaited
            .retain(|_, it| it.worker.node != *node || it.worker.incarnation == *incarnation);
        Ok(endpoint)
    }
}

impl Session {
    /// Nobody waits for the calls of a pool that is gone.
    fn forget_pool_calls(&mut self) {
        self.attempts.retain(|_, hold| hold.is_none());
    }

    fn add_attempts(&mut self, attempts: impl Iterator<Item = AttemptId>, inner: &Node) {
        let is_of_pool = matches!(self.endpoint, Endpoint::Pool(_));
        self.attempts.extend(attempts.map(|it| (it, is_of_pool.then(|| hold_drain(inner)))));
    }
}

/// Refuses what no `Worker` sends.
fn check_sizes(body: &Body) -> Result<(), JobError> {
    match body {
        Body::Poll | Body::Interrupt => Ok(()),
        Body::Attach(Attach { functions, slots, attempts }) => {
            JobError::check_size("functions", functions.len(), FUNCTIONS_MAX)?;
            JobError::check_size("slots", *slots as usize, SLOTS_MAX)?;
            JobError::check_size("attempts", attempts.len(), ATTEMPTS_MAX)?;
            functions.iter().try_for_each(|function| JobError::check_name(function))
        }
        Body::Report(Report { outcomes, progress, slots, prefetch }) => {
            JobError::check_size("prefetched jobs", *prefetch as usize, SLOTS_MAX)?;
            JobError::check_size("slots", slots.unwrap_or(0) as usize, SLOTS_MAX)?;
            JobError::check_size("outcomes", outcomes.len(), REPORTED_MAX)?;
            JobError::check_size("reports of progress", progress.len(), ATTEMPTS_MAX)?;
            let bytes = outcomes.iter().map(|(_, outcome)| outcome.size()).sum();
            JobError::check_size("bytes of outcomes", bytes, MESSAGE_BYTES + VALUE_BYTES_MAX)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_function_name_is_refused() {
        let attach = |name: &str| {
            Body::Attach(Attach {
                functions: vec![name.to_owned()],
                slots: 1,
                attempts: Vec::new(),
            })
        };
        assert!(check_sizes(&attach("f")).is_ok());
        assert!(matches!(check_sizes(&attach(&"f".repeat(129))), Err(JobError::BadName(_))));
    }
}
