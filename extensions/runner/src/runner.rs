//! The definition of a service, and the two ways to start it: as a process, and on a given builder.

use std::{error::Error, fmt, process::ExitCode};

use futures_util::future::{FutureExt as _, LocalBoxFuture, TryFutureExt as _};
use starlings_core::{nodes::NodeBuilder, prelude::*, supervision::SupervisorSpec};

use crate::process::{self, Process};
use crate::{Fallible, Stop, service, settings::GRACE_DEFAULT, waiting};

/// Runs a service: a node with its settings from the environment, a supervision tree, and the program's own future.
///
/// It is a thin layer over [`NodeBuilder`] and [`Supervisor`] that makes the safe choices. It stores values with their
/// names, starts the tree only when the node works, serves the probes, and shuts the node down gracefully however the
/// program ends. [`Settings`] describes how the environment is read.
///
/// # Examples
///
/// ```no_run
/// use starlings::prelude::*;
/// use starlings_runner::Runner;
///
/// #[tokio::main]
/// async fn main() -> std::process::ExitCode {
///     let runner = Runner::new("shop").tree(Supervisor::one_for_one());
///     let service = runner.run(async |_node, stop| {
///         let listener = tokio::net::TcpListener::bind("127.0.0.1:8080").await?;
///         axum::serve(listener, axum::Router::new()).with_graceful_shutdown(stop).await
///     });
///     service.await
/// }
/// ```
#[doc(alias("service", "host", "main", "SIGTERM", "graceful shutdown"))]
#[must_use = "a service does nothing until it is run"]
pub struct Runner {
    pub(crate) name: String,
    configure: Vec<Box<dyn FnOnce(NodeBuilder) -> NodeBuilder>>,
    tree: Box<dyn FnOnce(Node) -> LocalBoxFuture<'static, Fallible<SupervisorSpec>>>,
}

impl Runner {
    /// Defines a service. Its name gives the defaults `NAME@localhost` for the node and `./NAME-data` for the folder, and
    /// names the cluster in discovery through a database.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            configure: Vec::new(),
            tree: Box::new(|_| async { Ok(Supervisor::one_for_one()) }.boxed_local()),
        }
    }

    /// Sets options of the node, such as `provide` or `spawnable`. Repeated calls apply in order.
    ///
    /// The runner's own options are set afterwards, so leave the store, the tables and the drain time to it.
    pub fn configure(mut self, apply: impl FnOnce(NodeBuilder) -> NodeBuilder + 'static) -> Self {
        self.configure.push(Box::new(apply));
        self
    }

    /// Sets the top supervisor. If it exits, for example because it gives up, the service fails.
    pub fn tree(self, tree: SupervisorSpec) -> Self {
        self.tree_with(async |_| Ok(tree))
    }

    /// Like [`Runner::tree`], for children that need the node, or a cache or table that is opened first.
    ///
    /// The function runs once the node has joined its peers and reached its store.
    pub fn tree_with(
        mut self,
        tree: impl AsyncFnOnce(Node) -> Result<SupervisorSpec, Box<dyn Error>> + 'static,
    ) -> Self {
        self.tree = Box::new(|node| Box::pin(async { tree(node).await }));
        self
    }

    /// Runs the service until a signal arrives, `program` returns, or something fails. Return the result from `main`.
    ///
    /// The tree starts once the node has joined its peers and reached its store, however long that takes. With voters,
    /// that needs a quorum and a replica, so start the voters together, and run at most 16 nodes.
    ///
    /// `program` runs once the tree has started. It must await [`Stop`], which makes the node ready, and must return
    /// within a sixth of the grace period after `Stop` has completed.
    ///
    /// The result is a failure, and its cause is logged, if:
    ///
    /// - a setting is refused, the build has `panic = "abort"`, or the node, the probes or the tree do not start;
    /// - the top supervisor exits, or the node is shut down by anything but the runner;
    /// - `program` fails or panics;
    /// - the program uses tables that the settings give no place; writes of the last 100 ms may have been acknowledged;
    /// - `program` or the node is cut off during the shutdown.
    ///
    /// Call this once in a process. It installs a logger for standard error unless one is installed, with the levels of
    /// `RUST_LOG` or else `info`. It handles SIGTERM and SIGINT, or their counterparts on Windows, from then on. A second
    /// signal, or the end of the grace period after a signal or failure, exits the process with status 1, even if this
    /// method has returned.
    pub async fn run<E: Into<Box<dyn Error>>>(
        self,
        program: impl AsyncFnOnce(Node, Stop) -> Result<(), E>,
    ) -> ExitCode {
        process::install_logger();
        let process = Process::default();
        let program =
            |node, stop| async { program(node, stop).await }.map_err(Into::into).boxed_local();
        if let Err(error) = service::run(self, &process, Box::new(program)).await {
            process.fail(&*error);
        }
        if process.has_failed() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
    }

    /// Like [`Runner::run`], for a service that has only its supervision tree, such as a worker for jobs.
    pub async fn run_tree(self) -> ExitCode {
        self.run(async |_, stop| stop.map(Fallible::Ok).await).await
    }

    /// Starts the node and the tree on this builder, for a test such as one in a simulated `World`.
    ///
    /// It uses no environment, signals or probes, so give the builder its voters or store. The node waits and drains as
    /// under [`Runner::run`], and shuts down when its top supervisor exits.
    ///
    /// # Errors
    /// The node or the tree did not start. No part of the node is left running.
    pub async fn start_on(mut self, builder: NodeBuilder) -> Result<Node, Box<dyn Error>> {
        let node = self.apply(builder).drain_within(GRACE_DEFAULT / 2).start().await?;
        let top = self.start_tree(&node).await;
        if top.is_err() {
            node.shutdown().await;
        }
        let (exit, own) = (node.monitor(&top?), node.clone());
        node.task(exit.then(async move |_| own.shutdown().await));
        Ok(node)
    }

    /// Returns a builder with this service's options, and none from the environment. Pass it to `Schemas::of`.
    pub fn into_builder(mut self) -> NodeBuilder {
        self.apply(NodeBuilder::new(&format!("{}@localhost", self.name)))
    }

    /// Applies the program's options, and those that every service needs.
    pub(crate) fn apply(&mut self, builder: NodeBuilder) -> NodeBuilder {
        self.configure.drain(..).fold(builder, |builder, apply| apply(builder)).named_values()
    }

    /// Waits until the node works, and starts the tree.
    pub(crate) async fn start_tree(self, node: &Node) -> Fallible<Pid<Supervisor>> {
        waiting::until_working(node).await?;
        let top = (self.tree)(node.clone()).await?.start(node).await;
        Ok(top.map_err(|why| format!("the supervision tree did not start: {why}"))?)
    }
}

impl fmt::Debug for Runner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Runner").field("name", &self.name).finish_non_exhaustive()
    }
}
