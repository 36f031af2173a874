//! How a worker or a gateway finds a dispatcher, and calls it. Each dispatcher is a member of a process group,
//! and that of a queue has its epoch as metadata, in big-endian bytes.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_registry::{Metadata, Registry as _};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{AnyPid, BoxFuture, CallError, Node, PendingCall, Pid};
use tokio::time::timeout;

use crate::pool::{PoolDispatcher, PoolDispatcherMethods as _};
use crate::proto::wire::{Refusal, Request, Response, WorkerId};
use crate::queue::{CHECK_INTERVAL, Dispatcher, DispatcherMethods as _};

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
    /// During a takeover, the group has several members, and only the current one accepts workers. The latest epoch is chosen,
    /// and among equals one at random.
    pub(crate) fn find(node: &Node, source: &Source) -> Option<Self> {
        let members = node.groups().snapshot(&source.registered_name());
        let rank =
            |(_, epoch): &(_, Metadata)| (epoch.as_bytes().to_vec(), node.platform().random());
        let (member, _) = members.with_metadata().max_by_key(rank)?;
        Some(match source {
            Source::Queue(_) => Self::Queue(node.pid(&member)),
            Source::Pool(_) => Self::Pool(node.pid(&member)),
        })
    }

    /// Like `send`, but ends the session if a later dispatcher appears, since one whose threads are blocked answers nothing.
    pub(crate) fn exchange(
        &self,
        node: &Node,
        source: &Source,
        link: AnyPid,
        request: Request,
    ) -> BoxFuture<'static, Result<Response, CallError>> {
        let mut call = self.send(link, request);
        let Self::Queue(pid) = self else { return Box::pin(call) };
        let (node, source, pid) = (node.clone(), source.clone(), pid.clone());
        Box::pin(async move {
            loop {
                if let Ok(response) = timeout(CHECK_INTERVAL, &mut call).await {
                    return response;
                }
                let members = node.groups().snapshot(&source.registered_name());
                let own = members.metadata(pid.any()).unwrap_or(Metadata::EMPTY);
                if members.with_metadata().any(|(_, epoch)| epoch.as_bytes() > own.as_bytes()) {
                    return Ok(Err(Refusal::Detached));
                }
            }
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
