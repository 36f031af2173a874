//! The handle of a kind.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use starlings_runtime::{CallError, Node, NodeId, PendingCall, Pid, Remote};

use crate::error::KeyedError;
use crate::host::{Host, HostMethods as _};
use crate::proto::{KindInfo, kind_of};
use crate::routes::Routes;
use crate::service;
use crate::via::ViaKey;

/// The keyed actors of the cluster, as seen from one node.
pub trait KeyedActors {
    /// The actors of a kind. This node need not have declared it, and no other one has to have yet.
    fn keyed<A: Remote>(&self, kind: &str) -> Kind<A>;

    /// The kinds that connected nodes have declared, in the order of their names. Read from a table, without a message.
    fn kinds(&self) -> Vec<KindInfo>;

    /// Has the nodes of a kind even out its slots at once, and not 10 s after the last of them has come or gone.
    /// Gives what each has answered; the slots move after that.
    fn spread(
        &self,
        kind: &str,
    ) -> impl Future<Output = Vec<(NodeId, Result<(), CallError>)>> + Send;

    /// What each node of a kind runs and holds.
    fn kind_stats(
        &self,
        kind: &str,
    ) -> impl Future<Output = Vec<(NodeId, Result<HostStats, CallError>)>> + Send;
}

/// What one node runs and holds of a kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct HostStats {
    /// The number of actors, including those that are starting or stopping, and keys whose actor has just failed to start.
    pub actors: u64,
    /// Values that were handed on for keys that have no actor.
    pub values: u64,
    /// What these weigh.
    pub value_bytes: u64,
    /// Starts that have failed since the kind was declared.
    pub failed_starts: u64,
    /// Values that were dropped since then for `max_idle_bytes`.
    pub dropped_values: u64,
    /// How often a key has found no room since then, for `max_actors`.
    pub refused: u64,
    /// Actors that did not end within their `shutdown` time since then.
    pub overruns: u64,
    /// Actors that have ended by an error or a panic since then.
    pub crashes: u64,
}

/// The actors of a kind, by their keys. Made by [`KeyedActors::keyed`]. Cheap to clone.
pub struct Kind<A> {
    pub(crate) shared: Arc<Shared>,
    actor: PhantomData<fn() -> A>,
}

pub(crate) struct Shared {
    pub(crate) node: Node,
    pub(crate) name: String,
    /// `None` if the name is not valid.
    pub(crate) routes: Option<Arc<Routes>>,
}

impl<A: Remote> Kind<A> {
    /// A key as an address: 1 to 512 bytes. Keys that are the same up to their first slash are on the same node.
    #[must_use]
    pub fn via(&self, key: impl Into<String>) -> ViaKey<A> {
        ViaKey::new(self.clone(), key.into())
    }

    /// Has the actor of a key always run: it is started now, is never idle, and is started again after each end and
    /// on each node that takes over its key.
    ///
    /// The kept keys are in the memory of all nodes of the kind. Two of these, or the only one, have the key when this
    /// returns; its actor may still start.
    ///
    /// # Errors
    /// Any [`KeyedError`] but `Start`, `Call` and `Cast`. After `Unavailable` and `Unconfirmed`, the key may be kept or not.
    pub async fn keep(&self, key: &str) -> Result<(), KeyedError> {
        self.via(key).set_kept(true).await
    }

    /// Takes back [`Kind::keep`]: the actor runs on until it is idle, or moves.
    ///
    /// # Errors
    /// As there.
    pub async fn release(&self, key: &str) -> Result<(), KeyedError> {
        self.via(key).set_kept(false).await
    }
}

impl KeyedActors for Node {
    fn keyed<A: Remote>(&self, kind: &str) -> Kind<A> {
        let routes = kind_of(kind).map(|kind| service::of(self).effects().routes(&kind));
        let shared = Shared { node: self.clone(), name: kind.to_owned(), routes };
        Kind { shared: Arc::new(shared), actor: PhantomData }
    }

    fn kinds(&self) -> Vec<KindInfo> {
        let service = service::of(self);
        service.read(|state| state.report(service.now()))
    }

    async fn spread(&self, kind: &str) -> Vec<(NodeId, Result<(), CallError>)> {
        ask_hosts(self, kind, |host| host.spread().send()).await
    }

    async fn kind_stats(&self, kind: &str) -> Vec<(NodeId, Result<HostStats, CallError>)> {
        let stats = |counts: Vec<u64>| {
            let mut counts = counts.into_iter();
            let mut next = || counts.next().unwrap_or_default();
            HostStats {
                actors: next(),
                values: next(),
                value_bytes: next(),
                failed_starts: next(),
                dropped_values: next(),
                refused: next(),
                overruns: next(),
                crashes: next(),
            }
        };
        let answers = ask_hosts(self, kind, |host| host.counts().send()).await;
        answers.into_iter().map(|(node, counts)| (node, counts.map(stats))).collect()
    }
}

/// Asks all hosts of a kind at once.
async fn ask_hosts<R>(
    node: &Node,
    kind: &str,
    ask: impl Fn(Pid<Host>) -> PendingCall<R>,
) -> Vec<(NodeId, Result<R, CallError>)> {
    let hosts = kind_of(kind).map(|kind| service::of(node).read(|state| state.hosts(&kind)));
    let asked = hosts.into_iter().flatten().map(|host| (host.node().clone(), ask(node.pid(&host))));
    let mut answers = Vec::new();
    for (node, answer) in asked.collect::<Vec<_>>() {
        answers.push((node, answer.await));
    }
    answers
}

impl<A> Clone for Kind<A> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), actor: PhantomData }
    }
}

impl<A> fmt::Debug for Kind<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Kind").field(&self.shared.name).finish()
    }
}
