//! How a worker or a gateway finds a dispatcher, and calls it. Each dispatcher is a member of a process group.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_registry::Registry as _;
use starlings_runtime::{AnyPid, Node, PendingCall, Pid};

use crate::pool::{PoolDispatcher, PoolDispatcherMethods as _};
use crate::proto::wire::{Request, Response, WorkerId};
use crate::queue::{Dispatcher, DispatcherMethods as _};

/// How long a worker waits for any answer. It exceeds the time for which a dispatcher holds a poll.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A queue or a pool, by its name. It is sent to gateways.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Source {
    Queue(String),
    Pool(String),
}

impl Source {
    pub(crate) fn name(&self) -> &str {
        let (Self::Queue(name) | Self::Pool(name)) = self;
        name
    }

    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Queue(_) => "queue",
            Self::Pool(_) => "pool",
        }
    }

    /// The name of its process group. It is also the local name of a `Queue` child, and the cluster name of a `Pool` child.
    pub(crate) fn registered_name(&self) -> String {
        format!("starlings.{}/{}", self.kind(), self.name())
    }
}

#[derive(Debug, Clone)]
pub(crate) enum Endpoint {
    Queue(Pid<Dispatcher>),
    Pool(Pid<PoolDispatcher>),
}

impl Endpoint {
    /// During a takeover, the group has several members. One is chosen at random, and only the current one accepts workers.
    pub(crate) fn find(node: &Node, source: &Source) -> Option<Self> {
        let members = node.groups().members(&source.registered_name());
        let member =
            members.get((node.platform().random() as usize).checked_rem(members.len())?)?;
        Some(match source {
            Source::Queue(_) => Self::Queue(node.pid(member)),
            Source::Pool(_) => Self::Pool(node.pid(member)),
        })
    }

    /// Sends a request at once. The dispatcher monitors `link`, which is the worker or its gateway.
    pub(crate) fn send(&self, link: AnyPid, request: Request) -> PendingCall<Response> {
        match self {
            Self::Queue(pid) => pid.exchange(link, request).timeout(CALL_TIMEOUT).send(),
            Self::Pool(pid) => pid.exchange(link, request).timeout(CALL_TIMEOUT).send(),
        }
    }

    /// Tells the dispatcher that a gateway has lost a worker. If this is lost with a connection, so is the gateway.
    pub(crate) fn note_lost(&self, worker: WorkerId, session: u64, has_exited: bool) {
        let _ = match self {
            Self::Queue(pid) => pid.worker_lost(worker, session, has_exited),
            Self::Pool(pid) => pid.worker_lost(worker, session, has_exited),
        };
    }
}
