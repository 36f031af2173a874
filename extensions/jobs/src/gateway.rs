//! The gateway, which passes the calls of workers outside the cluster on to dispatchers.
//!
//! ```text
//!   worker ──▶ relay, on the outer node ──▶ dispatcher
//!                │ owned by                     │ monitors
//!                └─ the child, on the inner node ◀┘
//! ```
//!
//! Invariant: only the requests of workers cross, and only for the listed queues and pools. They contain no pids.

use std::collections::{BTreeMap, BTreeSet};

use starlings_runtime::{
    AnyPid, CallError, ChildSpec, Cx, Down, ExitReason, Node, Origin, Pid, Reply, Result, TaskDone,
    actor, spec,
};

use crate::endpoint::{Endpoint, Source};
use crate::error::JobError;
use crate::proto::wire::{Body, Refusal, Request, Response, WorkerId};

/// The local name of the relay on the outer node.
pub(crate) const NAME: &str = "starlings.gateway";

/// The most workers of one gateway. Each may have four calls under way.
const WORKERS_MAX: usize = 16_384;

/// The declaration of a gateway, through which workers outside the cluster take jobs.
///
/// The gateway uses a second node in the same process, the *outer* node, which has its own cookie and transport. Remote workers
/// connect to that node, and so never learn the cluster's cookie or hold a replica. They can read and complete the jobs of the
/// listed queues, and can disturb each other, so use one gateway for each group of workers that trust each other.
#[derive(Debug, Clone)]
#[must_use]
#[doc(alias("remote worker", "WAN"))]
pub struct Gateway {
    outer: Node,
    allowed: BTreeSet<Source>,
}

impl Gateway {
    /// Declares a gateway on an outer node. The program shuts that node down after the cluster's node.
    pub const fn on(outer: Node) -> Self {
        Self { outer, allowed: BTreeSet::new() }
    }

    /// Lets remote workers take the jobs of these queues.
    pub fn queues(mut self, names: impl IntoIterator<Item: Into<String>>) -> Self {
        self.allowed.extend(names.into_iter().map(|name| Source::Queue(name.into())));
        self
    }

    /// Lets remote workers take the calls of these pools.
    pub fn pools(mut self, names: impl IntoIterator<Item: Into<String>>) -> Self {
        self.allowed.extend(names.into_iter().map(|name| Source::Pool(name.into())));
        self
    }

    /// Returns the child spec, for a supervisor on the cluster's node.
    ///
    /// The child fails to start if it lists no queue or pool, if a name is invalid, or if the outer node is the cluster's own
    /// node or already has a gateway.
    #[must_use]
    pub fn into_child(self) -> ChildSpec {
        let id = format!("gateway/{}", self.outer.name());
        spec::<Owner>(self).id(id)
    }
}

/// The child on the inner node. It and the relay exit together.
#[derive(Debug)]
struct Owner {
    outer: Node,
    relay: Pid<Relay>,
}

#[actor(crate = starlings_runtime)]
impl Owner {
    async fn init(gateway: Gateway, cx: &mut Cx<Self>) -> Result<Self> {
        let Gateway { outer, allowed } = gateway;
        for source in &allowed {
            JobError::check_name(source.name()).map_err(ExitReason::error)?;
        }
        if allowed.is_empty() {
            return Err(ExitReason::error("a gateway needs at least one queue or pool"));
        } else if outer.instance() == cx.node().instance() {
            return Err(ExitReason::error("a gateway needs a second node with its own cookie"));
        }
        let relay = outer.spawn::<Relay>((cx.node().clone(), cx.pid().into(), allowed));
        let relay = relay.await.map_err(ExitReason::error)?;
        let owner = Self { outer, relay };
        owner.outer.register(NAME, &owner.relay).map_err(ExitReason::error)?;
        cx.task(owner.outer.monitor(&owner.relay));
        Ok(owner)
    }

    #[info]
    fn relay_exited(&self, done: TaskDone<Down>) -> Result<()> {
        Err(ExitReason::error(format_args!(
            "the outer node has stopped the gateway: {}",
            done.result?.reason
        )))
    }

    async fn terminate(&mut self, _reason: &ExitReason) {
        self.outer.kill(&self.relay);
        self.outer.monitor(&self.relay).await;
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.outer.kill(&self.relay);
    }
}

#[derive(Debug)]
pub(crate) struct Relay {
    inner: Node,
    owner: AnyPid,
    allowed: BTreeSet<Source>,
    /// By the worker's pid.
    sessions: BTreeMap<AnyPid, Session>,
    calls: usize,
}

#[derive(Debug)]
struct Session {
    worker: WorkerId,
    number: u64,
    endpoint: Endpoint,
}

#[derive(Debug)]
struct Relayed;

#[actor(name = "starlings.gateway", spawnable = false, capacity = 65_536, crate = starlings_runtime)]
impl Relay {
    fn init(inner: Node, owner: AnyPid, allowed: BTreeSet<Source>) -> Self {
        Self { inner, owner, allowed, sessions: BTreeMap::new(), calls: 0 }
    }

    #[call]
    fn relay(
        &mut self,
        from: Origin,
        source: Source,
        request: Request,
        reply: Reply<Response>,
        cx: &mut Cx<Self>,
    ) {
        let Some(from) = from.instance().filter(|_| self.calls < 4 * WORKERS_MAX) else {
            return reply.fail(CallError::Overloaded);
        };
        let pid = cx.node().bind(&AnyPid::unbound(from.clone(), request.worker.serial));
        let worker = WorkerId {
            node: from.node.to_string(),
            incarnation: from.incarnation.0,
            serial: pid.serial(),
            is_remote: true,
        };
        let request = Request { worker, ..request };
        let call = match self.endpoint_for(pid, &source, &request, cx) {
            // Sent from the actor, so that the notice of a lost worker cannot overtake it.
            Ok(endpoint) => endpoint.send(self.owner.clone(), request),
            Err(refusal) => return reply.send(Err(refusal)),
        };
        self.calls += 1;
        cx.task(async move {
            reply.send(call.await.unwrap_or(Err(Refusal::Detached)));
            Relayed
        });
    }

    #[info]
    fn relayed(&mut self, _done: TaskDone<Relayed>) {
        self.calls -= 1;
    }

    #[info]
    fn down(&mut self, down: Down) {
        if let Some(Session { worker, number, endpoint }) = self.sessions.remove(&down.pid) {
            endpoint.note_lost(worker, number, down.reason != ExitReason::NoConnection);
        }
    }
}

impl Relay {
    fn endpoint_for(
        &mut self,
        pid: AnyPid,
        source: &Source,
        request: &Request,
        cx: &Cx<Self>,
    ) -> Result<Endpoint, Refusal> {
        if !self.allowed.contains(source) {
            let why = format!("the gateway does not list this {}", source.kind());
            return Err(Refusal::Denied(why));
        }
        let known = self.sessions.get(&pid);
        if !matches!(request.body, Body::Attach(_)) {
            return known.map(|session| session.endpoint.clone()).ok_or(Refusal::Detached);
        }
        let endpoint = Endpoint::find(&self.inner, source).ok_or(Refusal::Detached)?;
        match known {
            Some(earlier) if earlier.number >= request.session => return Err(Refusal::Detached),
            // If the new request is lost, or goes to another dispatcher, nothing else would end the earlier session.
            Some(earlier) => {
                earlier.endpoint.note_lost(earlier.worker.clone(), earlier.number, false);
            }
            None if self.sessions.len() >= WORKERS_MAX => {
                return Err(Refusal::Denied(format!("the gateway has {WORKERS_MAX} workers")));
            }
            None => _ = cx.monitor(&pid),
        }
        let worker = request.worker.clone();
        self.sessions
            .insert(pid, Session { worker, number: request.session, endpoint: endpoint.clone() });
        Ok(endpoint)
    }
}
