//! From a builder to a running node.

#[cfg(feature = "tables")]
use std::sync::Arc;

use starlings_runtime::internal::builder::NodeParts;
use starlings_runtime::internal::services::{NodeForServices, Platform};
use starlings_runtime::{BoxFuture, Incarnation, Node, NodeInstance};
#[cfg(all(feature = "tables", feature = "net"))]
use starlings_tables::{TableError, internal::facade::TablesConfigForFacade as _};
#[cfg(feature = "tables")]
use starlings_tables::{TablesConfig, store::Store};
#[cfg(feature = "cache")]
use {starlings_runtime::ChildSpec, starlings_runtime::internal::ordered::OrdMap};

use super::{Extension, NodeBuilder, Resource, SpawnRule, StartNodeError};
use crate::node_ext::listen_address;
#[cfg(feature = "net")]
use {
    crate::net::{NetConfig, discovery},
    crate::{labels, variables::refuse_near_misses},
    starlings_runtime::NodeId,
    starlings_runtime::internal::builder::HiddenNode,
};

/// The extension trait that provides `Node::builder` and `Node::local`. The prelude imports it.
pub trait StartNode {
    /// Creates a builder for a node with this name, which has the form `name@host`.
    ///
    /// Each process needs its own name. Processes with the same name do not join each other, so each that is ready runs its own
    /// singletons. A common peer accepts only the one that started later, and the earlier one then shuts down. When discovery
    /// reveals the later process, the earlier one logs an error and reports the problem `DuplicateNodeName`. If it is not ready
    /// yet, it waits for as long as the later one answers.
    ///
    /// # Examples
    ///
    /// ```
    /// # use starlings::prelude::*;
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let node = Node::builder("shop@localhost").start().await?;
    /// assert_eq!(node.name().as_str(), "shop@localhost");
    /// # Ok(()) }
    /// ```
    fn builder(name: &str) -> NodeBuilder;

    /// Starts a node without a network, for a test, a library or a program whose actors are all local.
    ///
    /// Each call starts a separate node with a random name. Its actors keep running if the returned value is dropped.
    ///
    /// # Errors
    /// `Service` if one of the node's own services does not start.
    ///
    /// # Examples
    ///
    /// ```
    /// use starlings::prelude::*;
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let node = Node::local().await?;
    /// # Ok(()) }
    /// ```
    #[must_use = "the node starts when this is awaited"]
    fn local() -> BoxFuture<'static, Result<Node, StartNodeError>> {
        Box::pin(async {
            // Nodes with one name could mistake each other's pids for their own.
            let name = format!("local-{:08x}@localhost", Platform::current().random() >> 32);
            NodeBuilder::new(&name).start().await
        })
    }
}

impl StartNode for Node {
    fn builder(name: &str) -> NodeBuilder {
        NodeBuilder::new(name)
    }
}

/// The settings of the optional parts.
#[cfg(feature = "reports")]
pub(crate) struct PartsConfig {
    #[cfg(feature = "net")]
    pub(crate) net: Option<NetConfig>,
    #[cfg(feature = "cache")]
    pub(crate) caches: OrdMap<String, ChildSpec>,
    #[cfg(feature = "tables")]
    pub(crate) tables: Option<TablesConfig>,
    #[cfg(feature = "tables")]
    pub(crate) store: Option<Arc<dyn Store>>,
}

impl NodeBuilder {
    /// Starts the node with its services and, if it has a cookie, its transport. Returns when the node has joined its peers.
    ///
    /// The node has then tried the peers that it knows of, and has received their names, groups and declared caches, as after
    /// `node.ready()`. An address at which nobody listens causes no delay, and a silent one delays the start by about 5 s.
    /// The start fails if more peers reject the node than accept it, as they do if its cookie is wrong.
    /// Spawns from other nodes wait for the same moment. To start without waiting, use [`starting`](Self::starting).
    ///
    /// Call this within a tokio runtime, which then runs all of the node's actors.
    ///
    /// # Errors
    /// Any [`StartNodeError`]; nothing is left running.
    ///
    /// # Cancel safety
    /// If the future is dropped, a background task shuts down the parts of the node that have already started.
    ///
    /// # Examples
    ///
    /// ```
    /// # use starlings::prelude::*;
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let node = Node::builder("shop@localhost").start().await?;
    /// // Start the program's supervisor here, and wait for a signal.
    /// node.shutdown().await;
    /// # Ok(()) }
    /// ```
    pub fn start(self) -> BoxFuture<'static, Result<Node, StartNodeError>> {
        // Boxed here, so that it is compiled with this crate and not with each program.
        Box::pin(self.run())
    }

    /// Returns the platform of the node. In a simulation, replaces the settings that would reach outside of it.
    #[cfg(feature = "net")]
    fn take_platform(&mut self, name: &NodeId) -> Result<Platform, StartNodeError> {
        if let Some(simulator) = self.net.take_simulator(name)? {
            return Ok(Platform::simulated(simulator));
        }
        // Raft messages would travel in real time, so elections and leases cannot follow a paused clock.
        #[cfg(feature = "tables")]
        if self.net.has_own_threads
            && self.tables.as_ref().is_some_and(|tables| tables.has_voters_besides(name))
        {
            return Ok(Platform::current().ignoring_paused_clock());
        }
        Ok(Platform::current())
    }

    #[cfg(all(feature = "net", feature = "tables"))]
    fn check_tables(&self) -> Result<(), TableError> {
        if self.net.hidden && self.tables.as_ref().is_some_and(TablesConfig::has_voters) {
            let why =
                "a hidden node cannot share tables: remove either `hidden` or the list of voters";
            return Err(TableError::BadList(why.to_owned()));
        }
        Ok(())
    }

    /// Refuses the near misses of the variables that this node reads.
    #[cfg(feature = "net")]
    fn check_variables(&self, platform: &Platform) -> Result<(), String> {
        // A simulation reads no variable, and the runner has checked them all.
        if platform.simulator().is_some() || self.labels.variable.is_some() {
            return Ok(());
        }

        if self.net.has_cookie() {
            return refuse_near_misses(&[labels::VARIABLE, discovery::DISCOVER, discovery::NAMES]);
        }
        refuse_near_misses(&[labels::VARIABLE])
    }

    #[cfg_attr(
        not(feature = "reports"),
        expect(clippy::unused_async, reason = "only starting the services waits")
    )]
    async fn run(mut self) -> Result<Node, StartNodeError> {
        let name = self.name.parse()?;
        #[cfg(feature = "net")]
        let platform = self.take_platform(&name)?;
        #[cfg(not(feature = "net"))]
        let platform = Platform::current();
        #[cfg(all(feature = "net", feature = "tables"))]
        self.check_tables()?;
        #[cfg(feature = "net")]
        self.check_variables(&platform).map_err(StartNodeError::BadVariable)?;
        let labels = self.labels.resolve(&name, &platform).map_err(StartNodeError::BadLabel)?;

        let instance = NodeInstance { node: name, incarnation: new_incarnation(&platform) };
        let mut parts = NodeParts::new(instance);
        parts.labels(labels);
        #[cfg(feature = "reports")]
        starlings_replication::announce(&mut parts);
        self.add_types_to(&mut parts)?;
        for &(name, places) in &self.places {
            let places = places.try_into().map_err(|_| StartNodeError::NoPlaces(name))?;
            parts.limit_spawnable(name, places);
        }
        if let Some(SpawnRule(allows)) = self.allows.take() {
            parts.allow_spawn(allows);
        }
        self.resources.drain(..).for_each(|Resource(add)| add(&mut parts));
        parts.peer_limits(self.peer_limits);
        if let Some(time) = self.drain_time {
            parts.drain_within(time);
        }
        if self.is_starting {
            parts.starting();
        }
        if !self.has_named_values {
            parts.positional_values();
        }
        #[cfg(feature = "net")]
        if self.net.hidden {
            self = self.extension(HiddenNode);
        }
        #[cfg(feature = "reports")]
        let config = PartsConfig {
            #[cfg(feature = "net")]
            net: self.net.into_config()?,
            #[cfg(feature = "cache")]
            caches: self.caches,
            #[cfg(feature = "tables")]
            tables: self.tables,
            #[cfg(feature = "tables")]
            store: self.store,
        };

        let node = parts.start_on(platform);
        node.check_provided()?;
        for Extension(install) in self.extensions {
            install(&node);
        }
        #[cfg(feature = "reports")]
        crate::system::start_or_shut_down(&node, config).await?;
        let address = listen_address(&node);
        tracing::info!(node = %node.name(), address, "node started");
        Ok(node)
    }
}

/// Derives an incarnation from the wall clock in microseconds, so that it increases with each start. If the clock was
/// set back, peers reject the new incarnation as older for as long as they have a session with the previous one, and
/// gossip rejects it until the previous one is forgotten.
fn new_incarnation(platform: &Platform) -> Incarnation {
    Incarnation(u64::try_from(platform.wall_clock().as_micros()).unwrap_or(u64::MAX))
}
