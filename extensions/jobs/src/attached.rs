//! The dispatcher's side of the sessions with workers: the [`Roster`], the calls that wait for answers, and the monitors.
//! Queues and pools share it.

use std::collections::VecDeque;
use std::time::Duration;

use starlings_runtime::internal::jobs::CxForJobs;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{NodeForServices, PidForServices, outlasts};
use starlings_runtime::{Actor, AnyPid, Cx, Down, ExitReason, Node, Reply, Timeout};
use tokio::time::Instant;

use crate::endpoint::{CALL_TIMEOUT, Source};
use crate::proto::roster::{LEASE, Roster};
use crate::proto::wire::{Body, Orders, Refusal, Request, Response, WorkerId};
use crate::reports::{Listing, Summary};

/// The interval at which leases are checked, and the reports are updated.
const TICK: Duration = Duration::from_millis(500);

/// How long a poll waits for orders. It is shorter than a lease, so a worker that is not blocked polls between the timeout of
/// an attempt and the time at which the roster gives that attempt up.
const POLL_TIME: Duration = Duration::from_secs(10);
const _: () = assert!(outlasts(LEASE, POLL_TIME));
const _: () = assert!(outlasts(CALL_TIMEOUT, POLL_TIME));

#[derive(Debug)]
pub(crate) struct Tick;

#[derive(Debug)]
pub(crate) struct Workers {
    pub(crate) roster: Roster,
    started_at: Instant,
    polls: OrdMap<WorkerId, Poll>,
    unconfirmed: VecDeque<Unconfirmed>,
    /// The monitored actors, each with the sessions that end with it.
    links: OrdMap<AnyPid, OrdMap<WorkerId, u64>>,
    pub(crate) listing: Listing,
    _next_tick: Timeout,
}

#[derive(Debug)]
struct Poll {
    reply: Reply<Response>,
    since: Instant,
}

/// A request that is answered once the first `ended_count` outcomes are recorded.
#[derive(Debug)]
struct Unconfirmed {
    ended_count: u64,
    reply: Reply<Response>,
}

impl Workers {
    pub(crate) fn new<A: Actor>(source: Source, cx: &Cx<A>) -> Self {
        // Workers must be able to report until the very end.
        cx.serve_until_stopped();
        Self {
            roster: if matches!(source, Source::Pool(_)) {
                Roster::unfenced()
            } else {
                Roster::default()
            },
            started_at: Instant::now(),
            polls: OrdMap::new(),
            unconfirmed: VecDeque::new(),
            links: OrdMap::new(),
            listing: Listing::new(cx.node(), source, cx.pid().any()),
            _next_tick: cx.timeout(TICK, Tick),
        }
    }

    /// The time on the roster's clock, which is monotonic.
    pub(crate) fn now(&self) -> Duration {
        self.started_at.elapsed()
    }

    /// Handles a request. Returns whether the dispatcher may have something to do.
    pub(crate) fn on_request<A: Actor>(
        &mut self,
        link: AnyPid,
        Request { worker, session, body }: Request,
        reply: Reply<Response>,
        cx: &Cx<A>,
    ) -> bool {
        match body {
            Body::Attach(attach) => {
                if let Err(refusal) = self.roster.attach(&worker, session, attach) {
                    reply.send(Err(refusal));
                    return true;
                }
                self.refuse_poll(&worker);
                if !self.links.contains_key(&link) {
                    cx.monitor(&link);
                }
                if link.is_on_leaving_node() {
                    self.roster.note_leaving(&worker);
                }
                self.links.entry(link).or_default().insert(worker, session);
            }
            Body::Poll | Body::Report(_) | Body::Interrupt
                if !self.roster.is_attached(&worker, session) =>
            {
                reply.send(Err(Refusal::Detached));
                return false;
            }
            Body::Poll => {
                self.roster.note_poll(self.now(), &worker);
                self.refuse_poll(&worker);
                self.polls.insert(worker.clone(), Poll { reply, since: Instant::now() });
                self.answer_poll(&worker);
                return false;
            }
            Body::Interrupt => {
                reply.send(Ok(Orders::default()));
                return false;
            }
            Body::Report(report) => {
                let has_outcomes = !report.outcomes.is_empty();
                self.roster.report(&worker, report);
                if !has_outcomes {
                    reply.send(Ok(Orders::default()));
                    return true;
                }
            }
        }
        self.unconfirmed.push_back(Unconfirmed { ended_count: self.roster.ended_count(), reply });
        true
    }

    /// Takes the requests that may be answered once the outcomes that have been taken from the roster are recorded.
    pub(crate) fn take_confirmable(&mut self) -> Vec<Reply<Response>> {
        let taken_count = self.roster.taken_count();
        let next = || self.unconfirmed.pop_front_if(|it| it.ended_count <= taken_count);
        std::iter::from_fn(next).map(|it| it.reply).collect()
    }

    /// Answers the polls of the workers that have got orders.
    pub(crate) fn deliver(&mut self) {
        for worker in self.roster.take_with_orders() {
            self.answer_poll(&worker);
        }
    }

    fn answer_poll(&mut self, worker: &WorkerId) {
        if self.polls.contains_key(worker)
            && let Some(orders) = self.roster.take_orders(worker)
            && let Some(poll) = self.polls.remove(worker)
        {
            poll.reply.send(Ok(orders));
        }
    }

    fn refuse_poll(&mut self, worker: &WorkerId) {
        if let Some(poll) = self.polls.remove(worker) {
            poll.reply.send(Err(Refusal::Detached));
        }
    }

    /// Makes the workers look for another dispatcher. Those that have attempts keep their sessions too.
    pub(crate) fn release(&mut self) {
        for worker in self.roster.idle_workers() {
            self.refuse_poll(&worker);
            self.roster.disconnect(self.now(), &worker);
        }
        for (_, poll) in self.polls.extract_if(.., |worker, _| self.roster.has_slots(worker)) {
            poll.reply.send(Err(Refusal::Moved));
        }
    }

    pub(crate) fn on_down(&mut self, down: &Down) {
        for (worker, session) in self.links.remove(&down.pid).unwrap_or_default() {
            // The exit of a gateway says nothing about its workers.
            let has_exited = !worker.is_remote && down.reason != ExitReason::NoConnection;
            self.on_lost(&worker, session, has_exited);
        }
    }

    pub(crate) fn on_lost(&mut self, worker: &WorkerId, session: u64, has_exited: bool) {
        if !self.roster.is_attached(worker, session) {
            return;
        }
        self.refuse_poll(worker);
        if has_exited {
            self.roster.remove(worker, "has exited");
        } else {
            self.roster.disconnect(self.now(), worker);
        }
    }

    /// `waiting` is the number of calls that wait for a pool.
    pub(crate) fn on_tick<A: Actor>(&mut self, waiting: Option<usize>, cx: &Cx<A>) {
        self.roster.on_elapsed(self.now());
        let is_due = |_: &WorkerId, it: &mut Poll| it.since.elapsed() >= POLL_TIME;
        for (_, poll) in self.polls.extract_if(.., is_due) {
            poll.reply.send(Ok(Orders::default()));
        }
        for sessions in self.links.values_mut() {
            sessions.retain(|worker, session| self.roster.is_attached(worker, *session));
        }
        self.note_leaving_nodes();
        let workers = self.roster.summaries();
        self.listing.update(Summary { workers, totals: self.roster.totals(), waiting });
        self._next_tick = cx.timeout(TICK, Tick);
    }

    /// Prefers other workers to those whose nodes shut down.
    pub(crate) fn note_leaving_nodes(&mut self) {
        let leaving = self.links.iter().filter(|(link, _)| link.is_on_leaving_node());
        for worker in leaving.flat_map(|(_, sessions)| sessions.keys()) {
            self.roster.note_leaving(worker);
        }
    }
}

/// The first request to stop an actor that has called [`intercept_stop`].
#[derive(Debug)]
pub(crate) struct Stop(pub(crate) ExitReason);

/// Lets an actor finish its work when it is asked to stop. It must then stop itself.
pub(crate) fn intercept_stop<A: Actor>(cx: &Cx<A>) {
    let (node, me) = (cx.node().clone(), cx.pid());
    cx.node()
        .at_stop(cx.pid().any(), move |reason| _ = node.notify(me.any(), Stop(reason.clone())));
}

/// Waits until the node begins to shut down.
pub(crate) async fn leaving(node: Node) -> Leaving {
    node.state_waiters().until(|| node.is_leaving()).await;
    Leaving
}

#[derive(Debug)]
pub(crate) struct Leaving;
