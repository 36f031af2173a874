//! The inspector, which tells other nodes about this node's actors, supervision tree and counters.
//!
//! Reports replace it, but every node must still answer its calls, because programs make them through the deprecated
//! `inspector`. Its replies are frozen, since their schemas are part of the method keys.

#![expect(deprecated, reason = "this module implements the deprecated types")]

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_runtime::{
    ActorInfo, AnyPid, CallError, ChildSpec, Cx, Node, NodeId, Pid, Reply, actor, spec,
};
use tokio::sync::Semaphore;

use crate::reports::walk::{self, Line, Wait};

/// The local name of each node's inspector.
const INSPECTOR: &str = "starlings.inspector";

/// The local name of the fallback inspector, [`InspectorApart`].
const FALLBACK: &str = "starlings.inspector.apart";

/// How long to wait for the inspector before also trying the fallback. A node that takes longer than 1 s has blocked
/// its threads.
const FALLBACK_AFTER: Duration = Duration::from_secs(1);

/// How long the call `tree` waits for a supervisor. This must be less than the 5 s that its caller waits.
pub(crate) const SUPERVISOR_WAIT_MAX: Duration = Duration::from_secs(3);

/// Most calls of `tree` that are in progress at once, since each holds a tree in memory. Further ones get `Overloaded`.
const WALKS_MAX: usize = 256;

/// The actor that answers questions about its node. Each node has one, which [`inspector`](crate::NodeExt::inspector)
/// returns.
#[derive(Debug)]
#[deprecated(
    since = "0.1.3",
    note = "use `node.report` with the reports `actor`, `tree`, `node` and `sessions`"
)]
pub struct Inspector;

/// A fallback inspector with the same wire interface. It runs on the service thread, so it answers while the program
/// blocks its own threads. It is not used otherwise, because its requests overtake the caller's earlier messages, and
/// it ignores a test's paused clock.
#[derive(Debug)]
pub(crate) struct InspectorApart;

/// One actor in the listing of a supervision tree.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[deprecated(since = "0.1.3", note = "use `node.report` with the report `tree`")]
pub struct TreeNode {
    /// The actor's depth in the tree, which is 0 for a root.
    pub depth: u32,
    /// The actor's child id under its supervisor. For a root, this is its local name or its pid.
    pub id: String,
    /// The actor's pid, or `None` while it is starting or stopped.
    pub pid: Option<AnyPid>,
    /// The name of the actor's type.
    pub type_name: String,
    /// How many times the actor has been restarted.
    pub restarts: u64,
    /// The number of messages in the actor's mailbox, or `None` if the actor is not running on the inspected node.
    pub mailbox_len: Option<u64>,
}

/// A snapshot of a node's statistics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[deprecated(since = "0.1.3", note = "use `node.report` with the reports `node` and `sessions`")]
pub struct NodeStats {
    /// The number of running actors.
    pub actors: u64,
    /// The number of actors that have been started since the node started.
    pub spawned: u64,
    /// The number of actors that have exited since the node started.
    pub exited: u64,
    /// The number of casts from other nodes that could not be decoded, or arrived at a full mailbox.
    pub refused: u64,
    /// The number of casts from other nodes to actors that did not exist, plus casts to a replaced actor that reached
    /// no successor.
    pub undeliverable: u64,
    /// The connected nodes, except hidden ones.
    pub nodes: Vec<NodeId>,
    /// The address that the node listens on, if any.
    pub address: Option<String>,
}

pub(crate) fn child() -> ChildSpec {
    spec::<Inspector>(()).id("inspector")
}

pub(crate) async fn inspector(node: &Node, of: &NodeId) -> Result<Pid<Inspector>, CallError> {
    let remote = node.on(of);
    let fallback = async {
        tokio::time::sleep(FALLBACK_AFTER).await;
        let found = remote.named::<InspectorApart>(FALLBACK).await.ok()?;
        found.any().note_on_service_thread();
        Some(node.pid(found.any()))
    };
    tokio::select! {
        biased;
        found = remote.named(INSPECTOR) => found,
        Some(found) = fallback => Ok(found),
    }
}

macro_rules! inspector {
    ($name:ident, $local_name:ident, service_thread = $on_service_thread:tt) => {
        #[actor(name = "starlings.inspector", service_thread = $on_service_thread, built_in = true, crate = starlings_runtime)]
        impl $name {
            fn init(cx: &mut Cx<Self>) -> Result<Self, starlings_runtime::RegisterError> {
                cx.node().register($local_name, &cx.pid())?;
                Ok(Self)
            }

            /// Returns a snapshot of an actor on the inspected node, or `None` if the actor does not exist.
            #[call]
            fn info(&self, pid: AnyPid, cx: &mut Cx<Self>) -> Option<ActorInfo> {
                cx.node().actor_info(&pid)
            }

            /// Lists the supervision trees of the node's services and of the program, depth first. A supervisor that
            /// does not answer within 3 s is listed without its children; the report `tree` marks such supervisors.
            #[call]
            fn tree(&self, reply: Reply<Vec<TreeNode>>, cx: &mut Cx<Self>) {
                answer_with_tree(cx.node().clone(), reply);
            }

            /// Returns the node's statistics.
            #[call]
            fn stats(&self, cx: &mut Cx<Self>) -> NodeStats {
                stats(cx.node())
            }
        }
    };
}

inspector!(Inspector, INSPECTOR, service_thread = false);
inspector!(InspectorApart, FALLBACK, service_thread = true);

fn answer_with_tree(node: Node, reply: Reply<Vec<TreeNode>>) {
    let Ok(permit) = Arc::clone(&node.extension(Walks::default).0).try_acquire_owned() else {
        return reply.fail(CallError::Overloaded);
    };
    node.platform().here().spawn(Box::pin(async move {
        let lines = walk::tree(&node, Wait { each: SUPERVISOR_WAIT_MAX, deadline: None }).await;
        drop(permit);
        reply.send(lines.into_iter().map(tree_node).collect());
    }));
}

fn tree_node(line: Line) -> TreeNode {
    let Line { depth, id, pid, type_name, restarts, mailbox_len, .. } = line;
    TreeNode { depth, id, pid, type_name, restarts, mailbox_len }
}

/// The permits for the tree walks that a node's inspector runs concurrently.
struct Walks(Arc<Semaphore>);

impl Default for Walks {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(WALKS_MAX)))
    }
}

fn stats(node: &Node) -> NodeStats {
    let counts = node.counters().read();
    NodeStats {
        actors: node.actors_count() as u64,
        spawned: counts.spawned,
        exited: counts.exited,
        refused: counts.refused,
        undeliverable: counts.undeliverable,
        nodes: node.nodes(),
        address: crate::node_ext::listen_address(node),
    }
}
