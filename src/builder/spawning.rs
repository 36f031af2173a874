//! The builder's options for what other nodes may run on this one, and the resources that such work gets.

use std::fmt;

use starlings_runtime::internal::builder::NodeParts;
use starlings_runtime::{DuplicateType, NodeId, PeerLimits, RemoteFunction, Spawnable};

use super::NodeBuilder;

/// Adds a provided value to a node.
pub(super) struct Resource(pub(super) Box<dyn FnOnce(&mut NodeParts) + Send + Sync>);

impl fmt::Debug for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Resource")
    }
}

/// See [`NodeBuilder::allow_spawn`].
pub(super) struct SpawnRule(pub(super) Box<Allows>);

type Allows = dyn Fn(&NodeId, &str) -> bool + Send + Sync;

impl fmt::Debug for SpawnRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SpawnRule")
    }
}

pub(super) type AddType = fn(&mut NodeParts) -> Result<(), DuplicateType>;

impl NodeBuilder {
    /// Provides a resource of this node, such as a pool or a client, to every `#[local]` parameter of type `T`: those of
    /// `init`, of remote functions and of jobs. Each gets a clone.
    ///
    /// The type must match exactly, so name it for a trait object: `provide::<Arc<dyn Engine>>(..)`. Wrap values of the same
    /// type in types of their own, since a later value replaces an earlier one.
    ///
    /// A node refuses to start if it lacks a value that its spawnable types or functions need.
    #[doc(alias("resource", "dependency injection", "local"))]
    pub fn provide<T: Clone + Send + Sync + 'static>(mut self, value: T) -> Self {
        self.resources.push(Resource(Box::new(|parts| parts.provide(value))));
        self
    }

    /// Lets other nodes spawn `A` on this node.
    ///
    /// # Examples
    ///
    /// ```
    /// # use starlings::prelude::*;
    /// # struct Counter(i64);
    /// # #[actor(name = "shop.counter")]
    /// # impl Counter {
    /// #     fn init(start: i64) -> Self { Self(start) }
    /// #     #[call]
    /// #     fn add(&mut self, amount: i64) -> i64 { self.0 += amount; self.0 }
    /// # }
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let builder = |name| Node::builder(name).listen("127.0.0.1:0").cookie("example cookie");
    /// let a = builder("a@localhost").start().await?;
    /// let b = builder("b@localhost").spawnable::<Counter>().start().await?;
    /// a.connect_to(b.name()).at(b.address().ok_or("b is not listening")?).await?;
    ///
    /// let counter = a.on(b.name()).spawn::<Counter>(40).await?;
    /// assert_eq!(counter.any().node(), b.name());
    /// # Ok(()) }
    /// ```
    pub fn spawnable<A: Spawnable>(mut self) -> Self {
        self.types.push(NodeParts::add_spawnable::<A>);
        self
    }

    /// Like [`NodeBuilder::spawnable`], but this node runs at most `places` actors of the type for the cluster at a time.
    ///
    /// Use it for work that needs much of a machine, such as the steps of a build. The node itself enforces the limit, so it
    /// holds against any number of supervisors, and in a partition. An actor has its place from before its `init` until it has
    /// exited.
    ///
    /// A placement chooses among the nodes that have room. A child that finds none is pending, and gets a place in its turn.
    /// A plain `node.on(..).spawn(..)` fails with `Overloaded` instead, which is safe to retry. Both count even if they come from
    /// this node, whereas `node.spawn` and the children from `spec` and `cx.child` do not.
    ///
    /// With 0 places, the node fails to start with [`StartNodeError::NoPlaces`](super::StartNodeError::NoPlaces).
    ///
    /// The pending children of one node get places in the order in which they were added, and nodes take turns.
    #[doc(alias("capacity", "slots", "concurrency limit"))]
    pub fn spawnable_up_to<A: Spawnable>(mut self, places: usize) -> Self {
        self.places.push((A::NAME, places));
        self.spawnable::<A>()
    }

    /// Lets other nodes run or spawn this function on this node. The function must have the attribute `#[remote]`.
    pub fn function<F: RemoteFunction>(mut self, function: F) -> Self {
        let _ = function;
        self.types.push(NodeParts::add_function::<F>);
        self
    }

    /// Adds the spawnable types and the functions to `parts`. The schema lock uses this too.
    ///
    /// # Errors
    /// Two of them have the same name.
    pub(crate) fn add_types_to(&self, parts: &mut NodeParts) -> Result<(), DuplicateType> {
        self.types.iter().try_for_each(|add| add(parts))
    }

    /// Restricts which peers may spawn which actor types, or run which functions, on this node.
    ///
    /// `allows` receives the peer's name and the name of the type or function, and must not block. A refused request fails
    /// with `NotAllowed`. By default, every peer may use every registered type and function.
    pub fn allow_spawn(
        mut self,
        allows: impl Fn(&NodeId, &str) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.allows = Some(SpawnRule(Box::new(allows)));
        self
    }

    /// Sets how many remote function calls, actors, links and monitors each other node may have on this one.
    pub fn peer_limits(mut self, limits: PeerLimits) -> Self {
        self.peer_limits = limits;
        self
    }
}
