//! The handle of a kind.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use starlings_runtime::internal::hosting::{
    AddressSpace, Namespace, NodeForHosting, RefForHosting, expected_type,
};
use starlings_runtime::{
    Addressable, CallError, Node, NodeId, PendingCall, Pid, Ref, Referent, Remote,
};

use crate::error::KeyedError;
use crate::host::{Host, HostMethods as _};
use crate::locator::KeyLocator;
use crate::proto::{KindInfo, kind_of};
use crate::service;
use crate::stats::HostStats;
use crate::via::ViaKey;

/// Adds methods to `Node` that reach and inspect the cluster's keyed actors.
pub trait KeyedActors {
    /// Returns a handle to the actors of a keyed actor type (kind). The kind need not be declared on this node, or on
    /// any node yet. `A` is the actor type, or one of its interfaces.
    ///
    /// A hidden node cannot reach keyed actors.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("examples/node/keyed.md"))]
    fn keyed<A: ?Sized + Referent<Actor: Remote>>(&self, kind: &str) -> Kind<A>;

    /// Lists the kinds that connected nodes have declared, sorted by name. This reads local state, and sends no
    /// message.
    fn kinds(&self) -> Vec<KindInfo>;

    /// Rebalances the shards of a kind immediately, instead of 10 s after a node last joined or left.
    ///
    /// Returns the answer of each node that hosts the kind. The shards move afterwards.
    #[doc(alias = "rebalance")]
    fn spread(
        &self,
        kind: &str,
    ) -> impl Future<Output = Vec<(NodeId, Result<(), CallError>)>> + Send;

    /// Returns the statistics of a kind from each node that hosts it. The report `keyed` has these and more, for all
    /// kinds on one node.
    fn kind_stats(
        &self,
        kind: &str,
    ) -> impl Future<Output = Vec<(NodeId, Result<HostStats, CallError>)>> + Send;
}

/// A handle that addresses the actors of one keyed actor type (kind) by key. [`KeyedActors::keyed`] returns it, and it
/// is cheap to clone.
pub struct Kind<A: ?Sized> {
    shared: Arc<Shared>,
    actor: PhantomData<fn() -> A>,
}

struct Shared {
    name: String,
    locator: KeyLocator,
    addresses: AddressSpace,
}

impl<A: ?Sized> Kind<A> {
    /// The name of the keyed actor type.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// The node from which this handle sends.
    #[must_use]
    pub fn node(&self) -> &Node {
        self.shared.locator.node()
    }

    /// The nodes that run actors of this keyed actor type: this one if it does, and those that are connected.
    #[must_use]
    pub fn hosts(&self) -> Vec<NodeId> {
        let Some(kind) = kind_of(self.name()) else { return Vec::new() };
        let hosts = service::of(self.node()).read(|state| state.hosts(&kind));
        hosts.iter().map(|host| host.node().clone()).collect()
    }

    pub(crate) fn locator(&self) -> &KeyLocator {
        &self.shared.locator
    }
}

impl<A: ?Sized + Referent> Kind<A> {
    /// Returns the address of a key's actor, with the actor's methods on it. A key must have 1 to 512 bytes.
    ///
    /// Keys that are equal up to their first slash are in the same shard, and so on the same node. Use that for keys that
    /// belong together, such as `game7/alice` and `game7/bob`, but write `user-1` instead of `user/1`.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("examples/kind/get.md"))]
    #[must_use]
    pub fn get(&self, key: impl AsRef<str>) -> Ref<A>
    where
        A::Actor: Addressable,
    {
        Ref::from_address(self.shared.addresses.address(key.as_ref()))
    }
}

impl<A: Remote> Kind<A> {
    /// Prefer [`Kind::get`], unless the actor is written by hand.
    ///
    /// Like [`Kind::get`], but returns an address whose methods take closures. It also works for an actor that is written by
    /// hand.
    #[must_use]
    pub fn via(&self, key: impl Into<String>) -> ViaKey<A> {
        ViaKey::new(self.clone(), self.shared.addresses.address(&key.into()))
    }

    /// Passivates the actor of a key, to free its memory. Returns `false` if it was not running.
    ///
    /// The actor handles the messages in its mailbox, and exits with the reason `Idle`; this method does not wait for that.
    /// The next message starts a new instance, and a [kept](Kind::keep) key gets one at once. An actor can passivate itself
    /// with [`Cx::passivate`](starlings_runtime::Cx::passivate).
    ///
    /// The actor first sends the deferred replies that its tasks, timers and streams still owe, for at most the
    /// `shutdown` time of its keyed actor type.
    ///
    /// # Errors
    /// `BadKind`, `BadKey`, `Unavailable` or `Mismatch`.
    #[doc(alias("deactivate", "DeactivateOnIdle"))]
    pub async fn passivate(&self, key: &str) -> Result<bool, KeyedError> {
        self.via(key).passivate().await
    }

    /// Keeps the actor of a key running permanently.
    ///
    /// The actor starts now, and has no idle timeout. It is restarted after every exit, and moves with its key to other nodes.
    ///
    /// The set of kept keys is replicated in memory to all nodes that host the kind. When this returns, two of those
    /// nodes have recorded the key, or one if there is only one. The actor may still be starting.
    ///
    /// The key is also recorded in the database that was passed to `store`, or else in the tables, if every node that
    /// hosts the kind passes the same voters to `tables`. It then survives a restart of all nodes, unless the tables
    /// are only in memory. Neither this method nor [`Kind::release`] needs the database or a quorum: without it, the change
    /// is recorded later, and a restart of all nodes before that undoes it.
    ///
    /// No method lists the kept keys.
    ///
    /// Both methods wait for up to 30 s while the key's shard moves, and then for up to 4 s for a second node and the
    /// record. They are safe to repeat.
    ///
    /// # Errors
    /// `BadKind`, `BadKey`, `Full`, `Unavailable`, `Unconfirmed`, or `Mismatch`, which is also the error for a kind of
    /// [residents](crate::Keyed::residents). After `Unavailable` or `Unconfirmed`, it is unknown
    /// whether the key is kept.
    #[doc(alias = "remember entities")]
    pub async fn keep(&self, key: &str) -> Result<(), KeyedError> {
        self.via(key).set_kept(true).await
    }

    /// Undoes [`Kind::keep`]. The actor continues to run until it is passivated or its shard moves.
    ///
    /// If a key is kept on one side of a partition and released on the other, the later call wins, by the two nodes'
    /// clocks. The clocks also decide after a restart of all nodes, until the key's node has reached the tables'
    /// leader. A release is remembered for only ten minutes, so repeat it after a longer partition.
    ///
    /// # Errors
    /// The same as [`Kind::keep`].
    pub async fn release(&self, key: &str) -> Result<(), KeyedError> {
        self.via(key).set_kept(false).await
    }
}

impl KeyedActors for Node {
    fn keyed<A: ?Sized + Referent<Actor: Remote>>(&self, kind: &str) -> Kind<A> {
        let locator = KeyLocator::new(self, kind, expected_type::<A::Actor>());
        let namespace = Namespace::Kind(kind.to_owned());
        let addresses = self.address_space::<A::Actor>(namespace, || Arc::new(locator.clone()));
        let shared = Shared { name: kind.to_owned(), locator, addresses };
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
        let stats = |counts: Vec<u64>| HostStats::decode(&counts);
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

impl<A: ?Sized> Clone for Kind<A> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), actor: PhantomData }
    }
}

impl<A: ?Sized> fmt::Debug for Kind<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Kind").field(&self.shared.name).finish()
    }
}
