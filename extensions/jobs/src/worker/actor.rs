//! The actor of a worker. It only ever calls its dispatcher, with one poll and at most one report under way.
//!
//! Any failed call ends the session. The worker then attaches again with the list of its attempts, so no single message has to
//! be reliable.

use std::time::Duration;

use starlings_runtime::internal::jobs::NodeForJobs;
use starlings_runtime::internal::services::{NodeForServices, Phase, RetryPolicy};
use starlings_runtime::{
    AnyPid, BoxFuture, CallError, Cx, Down, Escaped, ExitReason, Node, NodeId, Origin, Pid, Result,
    TaskDone, actor,
};
use starlings_tables::Tables;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout};

use super::Settings;
use super::attempts::Attempts;
use super::keeper::{Finishing, SlotsTaken};
use crate::attached::{Leaving, Stop, intercept_stop};
use crate::draining::within_drain;
use crate::endpoint::{CALL_TIMEOUT, Endpoint, Source};
use crate::gateway::{self, Relay, RelayMethods as _};
use crate::proto::postponement::Cause;
use crate::proto::roster::LEASE;
use crate::proto::wire::{
    Attach, AttemptId, Body, Failure, Orders, Outcome, Refusal, Report, Request, Response, WorkerId,
};

/// How long a worker that has interrupted its jobs tries to report them.
pub(crate) const REPORT_TIME: Duration = Duration::from_secs(3);

/// How long a worker is without a dispatcher before it warns.
const WARNING_DELAY: Duration = Duration::from_secs(15);

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct WorkerActor {
    settings: Settings,
    gateway: Option<NodeId>,
    id: WorkerId,
    attempts: Attempts,
    session_number: u64,
    connection: Connection,
    /// The route of the latest session.
    last_route: Option<Route>,
    /// Set when the node or the worker begins to shut down.
    is_draining: bool,
    /// Whether it only finishes its calls with the dispatcher that gave them, while another actor takes the pool's new calls.
    is_finishing: bool,
    stop_reason: Option<ExitReason>,
    /// When the jobs' time is up, counted from the start of the node's shutdown.
    interrupt_at: Option<Instant>,
    suspect: Option<(AttemptId, OwnedMutexGuard<SuspectLock>)>,
}

/// A node runs one [suspect](crate::proto::lifecycle::is_suspect) at a time. A dispatcher sees to that only within its queue.
#[derive(Debug, Default)]
struct SuspectLock;

#[derive(Debug)]
enum Connection {
    Detached { since: Instant, failures: u32, has_warned: bool },
    Attached(Session),
}

#[derive(Debug)]
struct Session {
    route: Route,
    /// Whether a report is under way.
    is_reporting: bool,
    is_progress_due: bool,
    /// The number of slots that the dispatcher was last told of.
    known_slots: u32,
    /// The same for the number of jobs to prefetch.
    known_prefetch: u32,
}

/// Where the calls of a session go.
#[derive(Debug, Clone)]
enum Route {
    Direct(Endpoint),
    Gateway(Pid<Relay>),
}

/// The end of a call, with the number of its session.
#[derive(Debug)]
struct Answered {
    session: u64,
    result: Result<Answer, Lost>,
}

#[derive(Debug)]
enum Answer {
    Attached { route: Route, slots: u32 },
    Orders(Orders),
    Acknowledged(usize),
}

/// Why a session has ended, or has not begun.
#[derive(Debug)]
enum Lost {
    Unreachable(String),
    Denied(String),
    /// The dispatcher does not know the session, has moved, or has exited.
    Ended(String),
}

#[derive(Debug)]
enum Timer {
    Attach,
    Progress,
    Interrupt,
    GiveUp,
}

#[actor(built_in = true, crate = starlings_runtime)]
impl WorkerActor {
    fn init(settings: Settings, cx: &mut Cx<Self>) -> Result<Self> {
        settings.check_on(cx.node())?;
        let gateway = settings.gateway.as_deref().map(|name| name.trim().parse()).transpose();
        let gateway =
            gateway.map_err(|why| ExitReason::error(format_args!("bad gateway: {why}")))?;
        let node = cx.node().clone();
        let me = AnyPid::from(cx.pid());
        let id = WorkerId {
            node: node.name().to_string(),
            incarnation: node.instance().incarnation.0,
            serial: me.serial(),
            is_remote: false,
        };
        // The handlers that a drain waits for may need a pool, so its workers continue until they are stopped.
        if matches!(settings.source, Source::Queue(_)) {
            cx.task(async move {
                node.state_waiters().until(|| node.is_past_requests(Phase::Refuse)).await;
                Leaving
            });
        }
        cx.send_after(PROGRESS_INTERVAL, Timer::Progress);
        intercept_stop(cx);
        if let Some(keeper) = &settings.keeper {
            cx.monitor(keeper);
        }
        let worker = Self {
            settings,
            gateway,
            id,
            attempts: Attempts::default(),
            session_number: 1,
            connection: Connection::detached(),
            last_route: None,
            is_draining: false,
            is_finishing: false,
            stop_reason: None,
            interrupt_at: None,
            suspect: None,
        };
        worker.attach(cx);
        Ok(worker)
    }

    #[info]
    fn answered(&mut self, done: TaskDone<Answered>, cx: &mut Cx<Self>) -> Result<()> {
        let Answered { session, result } = done.result?;
        if session != self.session_number {
            return Ok(());
        }
        match result {
            Ok(Answer::Attached { route, slots }) => {
                self.last_route = Some(route.clone());
                let session = Session {
                    route,
                    is_reporting: false,
                    is_progress_due: false,
                    known_slots: slots,
                    known_prefetch: 0,
                };
                self.connection = Connection::Attached(session);
                self.call(Body::Poll, Answer::Orders, cx);
            }
            Ok(Answer::Orders(orders)) => {
                self.obey(orders, cx);
                self.call(Body::Poll, Answer::Orders, cx);
            }
            Ok(Answer::Acknowledged(count)) => {
                self.attempts.acknowledge(count);
                if let Connection::Attached(session) = &mut self.connection {
                    session.is_reporting = false;
                }
            }
            Err(lost) => self.detach(&lost, cx),
        }
        self.report(cx);
        Ok(())
    }

    #[info]
    fn attempt_ended(&mut self, mut done: TaskDone<Outcome>, cx: &mut Cx<Self>) {
        let now = Instant::now();
        // The shutdown may have caused the error, so the job is charged only what a kill would have cost it.
        if cx.node().is_leaving()
            && matches!(self.settings.source, Source::Queue(_))
            && matches!(done.result, Err(_) | Ok(Outcome::Failed(Failure::Error(_))))
        {
            let why = format!("the attempt failed while {} shut down", cx.node().name());
            done.result = Ok(Outcome::Failed(Failure::WorkerLost(why)));
        }
        self.attempts.on_ended(now, done, &self.settings, cx.node());
        self.attempts.fill_slots(now, &self.settings, cx);
        self.inform_keeper(cx);
        self.report(cx);
    }

    #[info]
    fn slots_taken(&mut self, taken: SlotsTaken, cx: &mut Cx<Self>) {
        self.settings.slots_taken = taken.0;
        self.report(cx);
    }

    #[info]
    fn keeper_exited(&self, _down: Down, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Shutdown);
    }

    #[info]
    fn redialled(&self, _done: TaskDone<()>) {}

    #[info]
    fn elapsed(&mut self, timer: Timer, cx: &mut Cx<Self>) {
        match timer {
            Timer::Attach => self.attach(cx),
            Timer::Progress => {
                cx.send_after(PROGRESS_INTERVAL, Timer::Progress);
                self.attempts.release_slots(Instant::now(), &self.settings);
                self.attempts.fill_slots(Instant::now(), &self.settings, cx);
                if let Connection::Attached(session) = &mut self.connection {
                    session.is_progress_due = true;
                    self.report(cx);
                } else {
                    self.redial(cx);
                }
            }
            Timer::Interrupt => {
                self.attempts.stop_all();
                cx.send_after(within_drain(cx.node(), REPORT_TIME), Timer::GiveUp);
            }
            Timer::GiveUp => {
                let (node, source) = (cx.node().name(), Escaped(self.settings.source.name()));
                let result = match self.settings.source {
                    Source::Queue(_) => "they will run again",
                    Source::Pool(_) => "their callers get an error",
                };
                // The queue had no dispatcher. To avoid this, list the `Queue` before the `Worker`, and stop the nodes
                // that have only workers first.
                tracing::warn!(%node, %source, count = self.attempts.ids().len(),
                    "a worker is stopping before it could report the outcomes of its last jobs; {result}");
                cx.stop(self.stop_reason.clone().unwrap_or(ExitReason::Shutdown));
            }
        }
    }

    #[info]
    fn node_leaves(&mut self, _done: TaskDone<Leaving>, cx: &mut Cx<Self>) {
        self.interrupt_at = Instant::now().checked_add(self.settings.shutdown);
        self.drain();
        self.report(cx);
    }

    #[info]
    fn asked_to_stop(&mut self, stop: Stop, cx: &mut Cx<Self>) {
        self.drain();
        self.stop_reason = Some(stop.0);
        let time = self.interrupt_at.map_or(self.settings.shutdown, |at| at - Instant::now());
        cx.send_after(time.min(cx.node().work_time_left()), Timer::Interrupt);
        self.report(cx);
    }
}

impl Connection {
    fn detached() -> Self {
        Self::Detached { since: Instant::now(), failures: 0, has_warned: false }
    }
}

impl WorkerActor {
    fn request(&self, body: Body) -> Request {
        Request { worker: self.id.clone(), session: self.session_number, body }
    }

    fn inform_keeper(&self, cx: &Cx<Self>) {
        if let Some(keeper) = self.settings.keeper.as_ref().filter(|_| self.is_finishing) {
            cx.node().notify(
                keeper,
                Finishing { actor: cx.pid().into(), running: self.attempts.running_len() },
            );
        }
    }

    fn drain(&mut self) {
        self.is_draining = true;
        self.attempts.refuse_prefetched();
    }

    /// How many slots the worker offers.
    fn slots(&self) -> u32 {
        if self.is_draining {
            0
        } else {
            self.attempts.running_max(&self.settings).saturating_sub(self.settings.slots_taken)
                as u32
        }
    }

    fn attach(&self, cx: &Cx<Self>) {
        let slots = self.slots();
        let request = self.request(Body::Attach(Attach {
            functions: self.settings.functions(),
            slots,
            attempts: self.attempts.ids(),
        }));
        let session = self.session_number;
        let (node, me) = (cx.node().clone(), AnyPid::from(cx.pid()));
        let (source, gateway) = (self.settings.source.clone(), self.gateway.clone());
        // A gateway may have restarted. It finds the dispatcher that gave the calls.
        let fixed = self.last_route.clone().filter(|_| self.is_finishing && gateway.is_none());
        cx.task(async move {
            let attach = async {
                let route = match fixed {
                    Some(route) => route,
                    None => Route::find(&node, &source, gateway.as_ref()).await?,
                };
                orders_of(route.send(&node, me, &source, request).await)?;
                Ok(Answer::Attached { route, slots })
            };
            Answered { session, result: attach.await }
        });
    }

    /// After a long outage, the node's own delay between attempts to reconnect exceeds the lease of the running jobs.
    fn redial(&self, cx: &Cx<Self>) {
        if let Some(route) = self.last_route.as_ref().filter(|_| !self.attempts.is_empty()) {
            let (node, peer) = (cx.node().clone(), route.node().clone());
            cx.task(
                async move { drop(timeout(PROGRESS_INTERVAL, node.connect(&peer, None)).await) },
            );
        }
    }

    fn detach(&mut self, lost: &Lost, cx: &Cx<Self>) {
        // The other call of the session may still return, and must be ignored.
        self.session_number += 1;
        if matches!(self.connection, Connection::Attached(_)) {
            self.connection = Connection::detached();
            // The pool has moved, or may move before the next session. Its next dispatcher would stop these calls.
            if self.settings.keeper.is_some() && !self.attempts.is_empty() {
                self.is_finishing = true;
                self.inform_keeper(cx);
                self.drain();
                self.stop_reason.get_or_insert(ExitReason::Normal);
            }
        }
        let Connection::Detached { since, failures, has_warned } = &mut self.connection else {
            return;
        };
        // Only the dispatcher that gave the calls waits for the outcomes. A gateway also refuses while it finds no dispatcher.
        let is_turned_away =
            *failures > 0 && self.gateway.is_none() && matches!(lost, Lost::Ended(_));
        if self.is_finishing && (is_turned_away || since.elapsed() >= LEASE) {
            // A call that blocks a thread cannot be stopped at once, and keeps its slot until it has ended.
            self.attempts.stop_all();
            if self.attempts.running_len() == 0 {
                return cx.stop(ExitReason::Normal);
            }
        }
        let (Lost::Unreachable(why) | Lost::Denied(why) | Lost::Ended(why)) = lost;
        let is_serious = matches!(lost, Lost::Denied(_)) || since.elapsed() >= WARNING_DELAY;
        if is_serious && !*has_warned && !self.is_finishing {
            *has_warned = true;
            let (node, source) = (cx.node().name(), Escaped(self.settings.source.name()));
            tracing::warn!(%node, %source, why = %Escaped(why), "a worker cannot attach to its queue or pool, and keeps trying");
        }
        let policy =
            if self.gateway.is_some() { RetryPolicy::REGISTER } else { RetryPolicy::CONNECT };
        cx.send_after(policy.pause(*failures), Timer::Attach);
        *failures = failures.saturating_add(1);
    }

    fn call(
        &self,
        body: Body,
        answer: impl FnOnce(Orders) -> Answer + Send + 'static,
        cx: &Cx<Self>,
    ) {
        let Connection::Attached(Session { route, .. }) = &self.connection else { return };
        let call =
            route.send(cx.node(), cx.pid().into(), &self.settings.source, self.request(body));
        let session = self.session_number;
        cx.task(async move { Answered { session, result: orders_of(call.await).map(answer) } });
    }

    fn obey(&mut self, Orders { mut start, kill }: Orders, cx: &Cx<Self>) {
        if let Some(index) = start.iter().position(|it| kill.contains(&it.attempt.suspect_mark())) {
            match cx.node().extension(Mutex::default).try_lock_owned() {
                Ok(guard) => self.suspect = start.get(index).map(|it| (it.attempt, guard)),
                Err(_) => {
                    self.attempts
                        .refuse_with(start.remove(index).attempt, Cause::Suspect.outcome());
                }
            }
        }
        if self.is_draining {
            for assignment in start {
                self.attempts.refuse(assignment.attempt);
            }
        } else {
            self.attempts.accept(start, &self.settings, cx);
        }
        for attempt in kill {
            self.attempts.stop(attempt);
        }
    }

    /// Sends what the dispatcher does not know yet, unless a report is under way. Exits if a stop has nothing left to wait for.
    fn report(&mut self, cx: &Cx<Self>) {
        self.suspect.take_if(|(attempt, _)| !self.attempts.is_active(*attempt));
        let slots = self.slots();
        let prefetch =
            if slots == 0 { 0 } else { self.attempts.prefetch_count(&self.settings) as u32 };
        if let Connection::Attached(session) = &mut self.connection {
            if session.is_reporting {
                return;
            }
            let outcomes = self.attempts.next_outcomes();
            let is_progress_due = std::mem::take(&mut session.is_progress_due);
            let progress = if is_progress_due { self.attempts.take_progress() } else { Vec::new() };
            let is_offer_new = (session.known_slots, session.known_prefetch) != (slots, prefetch);
            if !outcomes.is_empty() || !progress.is_empty() || is_offer_new {
                session.is_reporting = true;
                session.known_prefetch = prefetch;
                let slots =
                    (std::mem::replace(&mut session.known_slots, slots) != slots).then_some(slots);
                let count = outcomes.len();
                let body = Body::Report(Report { outcomes, progress, slots, prefetch });
                return self.call(body, move |_| Answer::Acknowledged(count), cx);
            }
        }
        if let Some(reason) = self.stop_reason.as_ref().filter(|_| self.attempts.is_empty()) {
            cx.stop(reason.clone());
        }
    }
}

fn why_no_dispatcher(node: &Node, source: &Source) -> String {
    let lacks_replica = || node.find_extension::<Tables>().is_some_and(|it| !it.has_replica());
    let hint = if matches!(source, Source::Queue(_)) && lacks_replica() {
        "; a node without a replica cannot dispatch jobs that are stored in the tables: start the `Queue` or `Reminders` on the voters"
    } else {
        ""
    };
    format!("no connected node dispatches the {}{hint}", source.kind())
}

impl Route {
    async fn find(node: &Node, source: &Source, gateway: Option<&NodeId>) -> Result<Self, Lost> {
        let Some(gateway) = gateway else {
            let nobody = || Lost::Unreachable(why_no_dispatcher(node, source));
            return Endpoint::find(node, source).map(Self::Direct).ok_or_else(nobody);
        };
        let relay = node.on(gateway).named::<Relay>(gateway::NAME).await;
        relay.map(Self::Gateway).map_err(|error| Lost::Unreachable(format!("no gateway: {error}")))
    }

    fn node(&self) -> &NodeId {
        match self {
            Self::Direct(Endpoint::Queue(pid)) => pid.any().node(),
            Self::Direct(Endpoint::Pool(pid)) => pid.any().node(),
            Self::Gateway(relay) => relay.any().node(),
        }
    }

    fn send(
        &self,
        node: &Node,
        me: AnyPid,
        source: &Source,
        request: Request,
    ) -> BoxFuture<'static, Result<Response, CallError>> {
        match self {
            Self::Direct(endpoint) => endpoint.exchange(node, source, me, request),
            Self::Gateway(relay) => {
                let call = relay.relay(Origin::of(node), source.clone(), request);
                Box::pin(call.timeout(CALL_TIMEOUT).send())
            }
        }
    }
}

fn orders_of(answer: Result<Response, CallError>) -> Result<Orders, Lost> {
    match answer {
        Ok(Ok(orders)) => Ok(orders),
        Ok(Err(Refusal::Denied(why))) => Err(Lost::Denied(why)),
        Ok(Err(Refusal::Detached | Refusal::Moved)) => {
            Err(Lost::Ended("no dispatcher has answered".to_owned()))
        }
        Err(error @ (CallError::NoProc | CallError::Down(_))) => {
            Err(Lost::Ended(error.to_string()))
        }
        Err(error) => Err(Lost::Unreachable(error.to_string())),
    }
}
